import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import type { Reign } from "../../../../src/library/cluster/election/Reign.ts"
import * as HandoverParts from "../../../../src/library/cluster/handover/HandoverParts.ts"
import type { MemberId } from "../../../../src/library/swim/Member.ts"

const from = { id: "b" as MemberId, bootId: 1 }
const reign: Reign = { ...from, epoch: 2, startedAt: 1, predecessor: undefined, kind: "witnessed", witnesses: 2 }

const partOf = (given: Partial<HandoverParts.Part>): HandoverParts.Part => ({
  name: "catalog",
  mark: Effect.succeed("x"),
  heard: () => Effect.void,
  calm: Effect.void,
  close: Effect.succeed("x"),
  load: () => Effect.void,
  ...given
})

describe("HandoverParts", () => {
  it.effect("distinguishes an unreachable member from one that has not accepted the reign", () =>
    Effect.gen(function*() {
      const told: Array<HandoverParts.AnnounceOutcome> = []
      const part = partOf({ heard: (_from, _reign, heard) => Effect.sync(() => void told.push(heard)) })
      const parts = new Map([[part.name, part]])
      for (const answer of [{ marks: { catalog: "y" } }, { marks: { other: "y" } }, {}, undefined]) {
        yield* HandoverParts.heard(parts, from, reign, answer)
      }
      assert.deepStrictEqual(told, [
        { _tag: "Obeys", mark: "y" },
        { _tag: "Answers" },
        { _tag: "Answers" },
        { _tag: "Unreachable" }
      ])
    }))

  it.effect("waits a limited time for a gap between writes", () =>
    Effect.gen(function*() {
      const [calm, busy] = [partOf({}), partOf({ name: "busy", calm: Effect.never })]
      yield* HandoverParts.awaitIdle(new Map([[calm.name, calm]]))
      const waiting = yield* Effect.forkChild(HandoverParts.awaitIdle(new Map([[calm.name, calm], [busy.name, busy]])))
      yield* TestClock.adjust("199 millis")
      assert.isUndefined(waiting.pollUnsafe())
      yield* TestClock.adjust("1 millis")
      yield* Fiber.join(waiting)
    }))
})
