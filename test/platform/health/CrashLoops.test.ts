import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Problems from "../../../src/library/cluster/Problems.ts"
import * as CrashLoops from "../../../src/platform/health/CrashLoops.ts"

describe("CrashLoops", () => {
  it.effect("reports repeated crashes until they stop or another version is live", () =>
    Effect.gen(function*() {
      let live = "v1"
      const crash = (yield* CrashLoops.make(() => Effect.sync(() => live)))({ name: "shop", reason: "crashed" })
      const messages = Effect.map(Problems.list, (problems) => problems.map(({ message }) => message).join())
      for (let i = 0; i < 3; i++) yield* Effect.andThen(TestClock.adjust("3 minutes"), crash)
      assert.strictEqual(yield* messages, "")

      yield* crash
      assert.match(yield* messages, /shop is in a crash loop/)
      yield* TestClock.adjust("301 seconds")
      assert.strictEqual(yield* messages, "")

      yield* Effect.replicateEffect(crash, 3)
      assert.match(yield* messages, /shop is in a crash loop/)
      live = "v2"
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))
})
