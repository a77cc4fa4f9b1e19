import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Reign } from "../../../src/library/cluster/election/Reign.ts"
import type { AnnounceOutcome } from "../../../src/library/cluster/handover/HandoverParts.ts"
import type { MemberId } from "../../../src/library/swim/Member.ts"
import * as MasterCatchUp from "../../../src/platform/catalog/MasterCatchUp.ts"

const self = { id: "a" as MemberId, bootId: 1 }
const others = ["b", "c", "d", "e", "f"]
const same: AnnounceOutcome = { _tag: "Obeys", mark: "same" }

const reignOf = (given: Partial<Reign> = {}): Reign => ({
  ...self,
  epoch: 5,
  startedAt: 1,
  predecessor: { epoch: 4, bootId: 9 },
  kind: "witnessed",
  witnesses: 2,
  ...given
})

/** Starts a new master in a six-node cluster and records its progress and pulls. */
const started = Effect.fnUntraced(function*(reign: Reign, silent: ReadonlyArray<string> = []) {
  const done: Array<string> = []
  const pulled: Array<string> = []
  const obeyed = { reign }
  const gathering = MasterCatchUp.make({
    others: Effect.succeed(others),
    reign: Effect.sync(() => obeyed.reign),
    own: Effect.void,
    isSame: (mark) => mark === "same",
    pull: (id) => {
      pulled.push(id)
      return silent.includes(id) ? Effect.delay(Effect.fail("silent"), "1 second") : Effect.void
    },
    copies: 3,
    scope: yield* Effect.scope
  })
  yield* Effect.forkScoped(Effect.andThen(gathering.complete(reign), Effect.sync(() => done.push("complete"))))
  yield* Effect.forkScoped(Effect.andThen(gathering.ready(reign), Effect.sync(() => done.push("ready"))))
  const hear = (id: string, heard: AnnounceOutcome) =>
    Effect.andThen(gathering.heard({ id: id as MemberId, bootId: 1 }, reign, heard), TestClock.adjust(1))
  yield* TestClock.adjust(1)
  return { done, pulled, hear, gathering, obeyed }
})

describe("MasterCatchUp", () => {
  it.effect("is ready after the oldest peers respond, and complete after all do", () =>
    Effect.gen(function*() {
      const { done, hear, pulled } = yield* started(reignOf())
      yield* hear("b", same)
      yield* hear("f", same)
      assert.deepStrictEqual(done, [])
      yield* hear("c", { _tag: "Obeys", mark: "other" })
      assert.deepStrictEqual(done, ["ready"])
      for (const id of ["d", "e"]) yield* hear(id, same)
      assert.deepStrictEqual(done, ["ready", "complete"])
      assert.deepStrictEqual(pulled, ["c"])
    }))

  it.effect("waits for all peers unless it witnessed another master fail", () =>
    Effect.gen(function*() {
      for (const given of [{ kind: "plain" }, { predecessor: { epoch: 4, bootId: self.bootId } }] as const) {
        const { done, hear } = yield* started(reignOf(given))
        for (const id of ["b", "c", "d", "e"]) yield* hear(id, same)
        assert.deepStrictEqual(done, [])
        yield* hear("f", same)
        assert.sameMembers(done, ["ready", "complete"])
      }
    }))

  it.effect("skips unreachable peers and waits only briefly for silent ones", () =>
    Effect.gen(function*() {
      const { done, hear, pulled } = yield* started(reignOf())
      yield* hear("b", { _tag: "Unreachable" })
      for (const id of ["c", "d", "e"]) yield* hear(id, same)
      assert.deepStrictEqual(done, [])
      yield* TestClock.adjust("100 millis")
      assert.sameMembers(done, ["ready", "complete"])
      assert.deepStrictEqual(pulled, ["f"])
    }))

  it.effect("may skip one peer, or two if the previous master is queried", () =>
    Effect.gen(function*() {
      for (const [given, isComplete] of [[{}, false], [{ kind: "granted" }, true]] as const) {
        const { done, hear } = yield* started(reignOf(given), ["e", "f"])
        for (const id of ["b", "c", "d"]) yield* hear(id, same)
        yield* TestClock.adjust("100 millis")
        assert.strictEqual(done.includes("complete"), isComplete)
        yield* TestClock.adjust("1 second")
        assert.include(done, "complete") // The timeout has passed.
      }
    }))

  it.effect("retries all peers until enough respond or the reign ends", () =>
    Effect.gen(function*() {
      const silent = ["e", "f"]
      const { hear, pulled } = yield* started(reignOf(), silent)
      for (const id of ["b", "c", "d"]) yield* hear(id, same)
      yield* TestClock.adjust("2 seconds")
      assert.sameMembers(pulled.splice(0), ["e", "f"])
      yield* TestClock.adjust("1 second")
      assert.sameMembers(pulled.splice(0), others)
      silent.pop()
      yield* TestClock.adjust("10 seconds")
      assert.sameMembers(pulled.splice(0), others)

      const other = yield* started(reignOf(), ["e", "f"])
      for (const id of ["b", "c", "d"]) yield* other.hear(id, same)
      yield* TestClock.adjust("4 seconds")
      assert.isAbove(other.pulled.splice(0).length, others.length)
      other.obeyed.reign = reignOf({ epoch: 6, id: "b" as MemberId, bootId: 1 })
      yield* TestClock.adjust("2 seconds")
      other.pulled.length = 0
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(other.pulled, [])
    }))

  it.effect("runs once per reign", () =>
    Effect.gen(function*() {
      const { done, gathering, hear } = yield* started(reignOf())
      for (const id of others) yield* hear(id, same)
      yield* gathering.ready(reignOf())
      const next = reignOf({ epoch: 6 })
      yield* Effect.forkScoped(Effect.andThen(gathering.complete(next), Effect.sync(() => done.push("next"))))
      yield* TestClock.adjust(1)
      assert.notInclude(done, "next")
      for (const id of others) yield* gathering.heard({ id: id as MemberId, bootId: 1 }, next, same)
      yield* TestClock.adjust(1)
      assert.include(done, "next")
    }))
})
