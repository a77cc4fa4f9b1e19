import { assert, describe, it } from "@effect/vitest"
import { Effect, Logger } from "effect"
import * as Problems from "../../../src/library/cluster/Problems.ts"
import * as ProblemCheck from "../../../src/platform/health/doctor/ProblemCheck.ts"

const full = { check: "disk", message: "the disk is full", remedy: "Free up space." }

describe("Problems", () => {
  it.effect("logs a problem once, and lists it until the work succeeds", () => {
    const logged: Array<unknown> = []
    const attempt = Problems.track<string>("write", () => full)
    return Effect.gen(function*() {
      yield* Effect.flip(attempt(Effect.fail("ENOSPC")))
      yield* Effect.flip(attempt(Effect.fail("ENOSPC")))
      assert.deepStrictEqual(yield* Problems.list, [full])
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

  it("replaces a passing finding with the problems of every node", () => {
    const passing = (check: string) => ({ check, isWell: true, text: "fine", remedy: null })
    const nodes = [{ id: "a", problems: [full] }, { id: "old" }, { id: "b", problems: [{ ...full, isWarning: true }] }]
    assert.deepStrictEqual(ProblemCheck.merge([passing("disk"), passing("clock")], nodes), [
      passing("clock"),
      { check: "disk", isWell: false, text: "a: the disk is full; b: the disk is full", remedy: "Free up space." }
    ])
  })
})
