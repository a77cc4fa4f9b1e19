import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as CrashLoops from "../../../src/platform/health/CrashLoops.ts"

const messages = Effect.map(Problems.list, (problems) => problems.map(({ message }) => message).join())

const make = Effect.gen(function*() {
  const inUse = new Set(["v1", "canary"])
  const running: Array<string> = []
  const { crashed, started } = yield* CrashLoops.make({
    inUse: Effect.succeed(({ version }) =>
      inUse.has(version) ? { alias: version === "canary" ? "rollout" : undefined } : undefined
    ),
    running: Effect.succeed(running)
  })
  const crash = (version = "v1", hadStarted = true) => crashed({ name: "shop", version, reason: "crashed", hadStarted })
  return { crash, inUse, running, started }
})

describe("CrashLoops", () => {
  it.effect("reports repeated crashes until they stop", () =>
    Effect.gen(function*() {
      const { crash } = yield* make
      for (let i = 0; i < 3; i++) yield* Effect.andThen(TestClock.adjust("3 minutes"), crash())
      assert.strictEqual(yield* messages, "")
      yield* crash()
      assert.match(yield* messages, /shop is in a crash loop/)
      yield* TestClock.adjust("302 seconds")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("blames a canary's crashes on the canary, and ends them with its rollout", () =>
    Effect.gen(function*() {
      const { crash, inUse } = yield* make
      yield* Effect.replicateEffect(crash("canary"), 3)
      assert.match(yield* messages, /of the canary, version canary/)
      assert.notInclude((yield* Problems.list)[0]?.remedy, "rollback")
      inUse.delete("canary")
      yield* TestClock.adjust("2 seconds")
      yield* crash()
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("warns about a single failed start until the version starts", () =>
    Effect.gen(function*() {
      const { crash, started } = yield* make
      yield* Effect.andThen(crash("v1", false), TestClock.adjust("20 minutes"))
      assert.match(yield* messages, /^shop failed to start, and has not run since/)
      assert.isTrue((yield* Problems.list)[0]?.isWarning)
      yield* started("v1")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("does not warn about a failed start of a version that runs elsewhere, or is out of use", () =>
    Effect.gen(function*() {
      const { crash, running } = yield* make
      running.push("v1")
      yield* Effect.all([crash("v1", false), crash("old", false), TestClock.adjust("1 minute")])
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("ends failed starts with the first that succeeds", () =>
    Effect.gen(function*() {
      const { crash, started } = yield* make
      yield* Effect.replicateEffect(Effect.andThen(TestClock.adjust("2 seconds"), crash("v1", false)), 4)
      assert.strictEqual((yield* Problems.list)[0]?.lastedMs, 6000)
      yield* started("v1")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("ends failed starts once they have stopped and another node runs the version", () =>
    Effect.gen(function*() {
      const { crash, running } = yield* make
      yield* Effect.andThen(Effect.replicateEffect(crash("v1", false), 3), TestClock.adjust("1 minute"))
      assert.match(yield* messages, /crash loop/)
      running.push("v1")
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("keeps reporting instances that start and then crash, until one keeps running", () =>
    Effect.gen(function*() {
      const { crash, started } = yield* make
      for (let i = 0; i < 10; i++) {
        yield* Effect.all([crash(), started("v1"), TestClock.adjust("90 seconds")])
        assert.strictEqual((yield* messages) !== "", i >= 2)
      }
      yield* TestClock.adjust("92 seconds")
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))
})
