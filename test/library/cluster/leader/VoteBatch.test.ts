import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as VoteBatch from "../../../../src/library/cluster/leader/VoteBatch.ts"
import * as Broadcast from "../../../../src/library/membership/Broadcast.ts"
import { Membership } from "../../../../src/library/membership/Membership.ts"
import { id } from "../../../../src/library/swim/Member.ts"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Three voters, of which `a` campaigns in `count` elections. */
const start = Effect.fnUntraced(function*(count: number, padding = "") {
  const terms = { started: 0, ended: 0 }
  const cluster = yield* TestCluster.make({
    membership: ({ name }) => padding === "" ? {} : { name: name + padding, datagramBudget: 1200 },
    layer: Leader.layerVoters({ voters: ["a", "b", "c"].map((voter) => voter + padding) })
  })
  const [a] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("5 seconds")
  const work = Effect.acquireRelease(Effect.sync(() => terms.started++), () => Effect.sync(() => terms.ended++))
  for (let i = 0; i < count; i++) {
    yield* a.fork(Effect.delay(Leader.run(`import-${i}`, work), i === 0 ? 0 : 130 * (1 + i % 7)))
  }
  yield* TestClock.adjust("4 seconds")
  return { a, cluster, terms }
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

  it.effect("are offered to a candidate on 0.11.0, which opens with JSON", () =>
    Effect.gen(function*() {
      const { a, cluster } = yield* start(0)
      const candidate = yield* cluster.start("d")
      yield* TestClock.adjust("2 seconds")
      const json = (name: string) => Broadcast.define({ name: `shoal/leader/${name}`, schema: Schema.Json })
      const answers: Array<Schema.Json> = []
      yield* candidate.fork(
        Membership.use(({ messages }) =>
          Stream.runForEach(messages(json("answer")), ({ value }) => Effect.sync(() => answers.push(value)))
        )
      )
      yield* TestClock.adjust(1)

      const ask = { election: "import", candidate: 7, at: 1, fence: 0, settings: 0, wish: "look" }
      yield* candidate.run(Membership.use(({ send }) => send(id("a"), json("ask"), ask)))
      yield* TestClock.adjust("1 second")
      const { bootId } = yield* a.run(Membership.use(({ self }) => self))
      assert.lengthOf(answers, 1)
      assert.deepInclude(answers[0], { election: "import", candidate: 7, at: 1, batches: bootId })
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
