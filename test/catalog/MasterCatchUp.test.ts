import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as MasterCatchUp from "../../src/catalog/MasterCatchUp.ts"
import type { Heard } from "../../src/cluster/HandoverParts.ts"
import type { Reign } from "../../src/cluster/state/Reign.ts"
import type { MemberId } from "../../src/swim/Member.ts"

const self = { id: "a" as MemberId, bootId: 1 }
const others = ["b", "c", "d", "e", "f"]
const same: Heard = { _tag: "Obeys", mark: "same" }

const reignOf = (given: Partial<Reign> = {}): Reign => ({
  ...self,
  epoch: 5,
  startedAt: 1,
  predecessor: { epoch: 4, bootId: 9 },
  kind: "witnessed",
  witnesses: 2,
  ...given
})

/** A new master among six, that says what it has completed and whom it has asked in full. */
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
  const hear = (id: string, heard: Heard) =>
    Effect.andThen(gathering.heard({ id: id as MemberId, bootId: 1 }, reign, heard), TestClock.adjust(1))
  yield* TestClock.adjust(1)
  return { done, pulled, hear, gathering, obeyed }
})

describe("MasterCatchUp", () => {
  it.effect("is ready when the oldest others were heard, and complete when all were", () =>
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

  it.effect("needs everybody when it was no witness of the master before it, or was that itself", () =>
    Effect.gen(function*() {
      for (const given of [{ kind: "plain" }, { predecessor: { epoch: 4, bootId: self.bootId } }] as const) {
        const { done, hear } = yield* started(reignOf(given))
        for (const id of ["b", "c", "d", "e"]) yield* hear(id, same)
        assert.deepStrictEqual(done, [])
        yield* hear("f", same)
        assert.sameMembers(done, ["ready", "complete"])
      }
    }))

  it.effect("does not wait for who cannot be reached, and a moment only for who does not answer", () =>
    Effect.gen(function*() {
      const { done, hear, pulled } = yield* started(reignOf())
      yield* hear("b", { _tag: "Unreachable" })
      for (const id of ["c", "d", "e"]) yield* hear(id, same)
      assert.deepStrictEqual(done, [])
      yield* TestClock.adjust("100 millis")
      assert.sameMembers(done, ["ready", "complete"])
      assert.deepStrictEqual(pulled, ["f"])
    }))

  it.effect("needs all but one when the former master is not asked, all but two when it is", () =>
    Effect.gen(function*() {
      for (const [given, isComplete] of [[{}, false], [{ kind: "granted" }, true]] as const) {
        const { done, hear } = yield* started(reignOf(given), ["e", "f"])
        for (const id of ["b", "c", "d"]) yield* hear(id, same)
        yield* TestClock.adjust("100 millis")
        assert.strictEqual(done.includes("complete"), isComplete)
        yield* TestClock.adjust("1 second")
        assert.include(done, "complete") // it has waited for long enough
      }
    }))

  it.effect("asks all again when too few have answered, until it has heard enough or another reign begins", () =>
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

  it.effect("gathers anew for a higher reign, and not again for the same", () =>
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
