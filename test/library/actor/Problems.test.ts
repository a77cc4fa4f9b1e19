import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger } from "effect"
import * as Problems from "../../../src/library/actor/Problems.ts"

const full = { check: "disk", message: "the disk is full", remedy: "Free up space." }

describe("Problems", () => {
  it.effect("logs a problem once, and lists it until the work succeeds", () => {
    const logged: Array<unknown> = []
    const attempt = Problems.track<string>("write", () => full)
    return Effect.gen(function*() {
      yield* Effect.flip(attempt(Effect.fail("ENOSPC")))
      yield* Effect.flip(attempt(Effect.fail("ENOSPC")))
      assert.deepStrictEqual(yield* Problems.list, [{ ...full, subject: "write" }])
      yield* attempt(Effect.void)
      yield* attempt(Effect.void)
      assert.deepStrictEqual(yield* Problems.list, [])
      assert.deepStrictEqual(logged, [["problem detected"], ["problem resolved"]])
    }).pipe(Effect.provide([Problems.layer, Logger.layer([Logger.make(({ message }) => logged.push(message))])]))
  })

  it.effect("keeps the newest problems when there are too many", () =>
    Effect.gen(function*() {
      for (let i = 0; i < 300; i++) yield* Problems.report(`${i}`, { ...full, message: `${i}` })
      const listed = yield* Problems.list
      assert.deepStrictEqual([listed.length, listed.at(-1)?.message], [256, "299"])
    }).pipe(Effect.provide([Problems.layer, Logger.layer([])])))
})
