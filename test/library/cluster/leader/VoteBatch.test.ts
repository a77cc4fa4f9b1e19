import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as VoteBatch from "../../../../src/library/cluster/leader/VoteBatch.ts"
import { Membership } from "../../../../src/library/membership/Membership.ts"
import { id } from "../../../../src/library/swim/Member.ts"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Like release 0.2.0, a member on this layer neither reads batches nor offers to. */
const withoutBatches = Layer.effect(
  Membership,
  Membership.useSync((real) =>
    Membership.of({
      ...real,
      messages: (kind) => kind.name === "shoal/leader/asks" ? Stream.never : real.messages(kind),
      send: (to, kind, value) => {
        const copy = { ...value }
        Reflect.deleteProperty(Object(copy), "batches")
        return real.send(to, kind, copy)
      }
    })
  )
)

/** Three voters, of which `a` campaigns in `count` elections. */
const start = Effect.fnUntraced(function*(count: number, padding = "") {
  const old = new Set<string>()
  const terms = { started: 0, ended: 0 }
  const cluster = yield* TestCluster.make({
    membership: ({ name }) => padding === "" ? {} : { name: name + padding, datagramBudget: 1200 },
    layer: ({ name }) => {
      const leader = Leader.layerVoters({ voters: ["a", "b", "c"].map((voter) => voter + padding) })
      return old.has(name) ? Layer.provide(leader, withoutBatches) : leader
    }
  })
  const [a] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("5 seconds")
  const work = Effect.acquireRelease(Effect.sync(() => terms.started++), () => Effect.sync(() => terms.ended++))
  for (let i = 0; i < count; i++) {
    yield* a.fork(Effect.delay(Leader.run(`import-${i}`, work), i === 0 ? 0 : 130 * (1 + i % 7)))
  }
  yield* TestClock.adjust("4 seconds")
  return { a, cluster, old, terms }
})

describe("Batched leases", () => {
  it.effect("hold 300 elections with at most five times the datagrams of one", () =>
    Effect.gen(function*() {
      const measure = Effect.fnUntraced(function*(count: number) {
        const { a, terms } = yield* start(count)
        const statistics = a.run(Membership.use((member) => member.statistics))
        const before = yield* statistics
        yield* TestClock.adjust("5 seconds")
        assert.deepStrictEqual(terms, { started: count, ended: 0 })
        return (yield* statistics).datagramsOut - before.datagramsOut
      }, Effect.scoped)
      assert.isAtMost(yield* measure(300), 5 * (yield* measure(1)))
    }))

  it.effect("are split when long names and small datagrams leave less room", () =>
    Effect.gen(function*() {
      const { terms } = yield* start(80, "x".repeat(127))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(terms, { started: 80, ended: 0 })
    }))

  it.effect("keep their terms while voters are rolled back to a release without batches", () =>
    Effect.gen(function*() {
      const { cluster, old, terms } = yield* start(2)
      for (const name of ["b", "c"]) {
        old.add(name)
        yield* cluster.start(name)
        yield* TestClock.adjust("10 seconds")
      }
      assert.deepStrictEqual(terms, { started: 2, ended: 0 })
    }))
})

describe("VoteBatch", () => {
  it("round-trips any batch, and decodes damaged bytes to safe integers or not at all", () => {
    for (let seed = 1; seed <= 300; seed++) {
      const random = Prng.make(seed)
      const below = (limit: number) => Prng.below(random, limit)
      const whole = () => Math.floor((below(2 ** 21) * 2 ** 32 + below(2 ** 30)) / 2 ** below(53))
      const rows = Array.from({ length: 1 + below(8) }, () => ({ candidate: whole(), at: whole(), fence: whole() }))
      const wish = () => (["look", "hold"] as const)[below(3)] ?? ("release" as const)
      const asks = { settings: whole(), entries: rows.map((row) => ({ ...row, election: whole(), wish: wish() })) }
      assert.deepStrictEqual(VoteBatch.decodeAsks(VoteBatch.encodeAsks(asks)), asks, `seed ${seed}`)
      const holder = () => below(2) === 0 ? {} : { holder: id(`zürich-${below(3)}`) }
      const entries = rows.map((row) => ({ ...row, ...holder(), granted: below(2) === 0, left: whole() }))
      const bytes = VoteBatch.encodeAnswers({ settings: 7, entries })
      assert.deepStrictEqual(VoteBatch.decodeAnswers(bytes), { settings: 7, entries }, `seed ${seed}`)
      assert.isUndefined(VoteBatch.decodeAnswers(bytes.subarray(0, -1)), `seed ${seed}`)
      const damaged = bytes.map((byte) => below(20) === 0 ? below(256) : byte)
      for (const decode of [VoteBatch.decodeAsks, VoteBatch.decodeAnswers]) {
        for (const { at, candidate, fence } of decode(damaged)?.entries ?? []) {
          assert.isTrue([at, candidate, fence].every(Number.isSafeInteger), `seed ${seed}`)
        }
      }
    }
  })
})
