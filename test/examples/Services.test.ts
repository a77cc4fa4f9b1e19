/** Runs the three example services through seeded kills, pauses and partitions. SHOAL_SEEDS=300 runs more seeds; replay one with
 * `-t "seed 17$"`. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import process from "node:process"
import { billing, Ledger } from "../../examples/services/billing.ts"
import { Limiter, limiter } from "../../examples/services/limiter.ts"
import { Presence, presence } from "../../examples/services/presence.ts"
import * as Prng from "../../src/library/swim/Prng.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const names = ["a", "b", "c"] as const
const faults = 3

const trial = Effect.fnUntraced(function*(seed: number) {
  const random = Prng.make(seed)
  const runs: Array<{ readonly period: number; readonly fence: number }> = []
  const ledger = Layer.succeed(Ledger, {
    close: (period, fence) => Effect.sync(() => void runs.push({ period: Date.parse(period) / 10_000, fence }))
  })
  const layer = Layer.mergeAll(presence, limiter, Layer.provide(billing(names), ledger))
  const cluster = yield* TestCluster.make({ seed, layer })
  const members = yield* cluster.startAll(names)
  const pass = (seconds: number) => TestClock.adjust(500 + Prng.below(random, seconds * 1000))
  let online: Array<string> = []
  for (let round = 0; round < faults; round++) {
    yield* pass(10)
    const victim = members[Prng.below(random, 3)] ?? members[0]
    const others = members.filter((member) => member !== victim)
    const fault = (["kill", "vanish", "pause"] as const)[Prng.below(random, 4)]
    yield* fault === undefined ? cluster.partition([victim], others) : victim[fault]
    for (const { name, run } of fault === undefined ? members : others) {
      yield* run(Presence.use(({ connect }) => connect(`${name}${round}`)))
      online.push(`${name}${round}`)
    }
    yield* pass(20)
    if (fault === undefined) yield* cluster.heal
    else if (fault === "pause") yield* victim.resume
    else {
      yield* cluster.start(victim.name)
      online = online.filter((user) => !user.startsWith(victim.name))
    }
  }
  // Settles, and stops midway between two runs, which is also clear of the limiter's reset.
  const periods = Math.ceil((yield* Clock.currentTimeMillis) / 10_000) + 2
  yield* TestClock.adjust(periods * 10_000 + 5000 - (yield* Clock.currentTimeMillis))

  let allowed = 0
  for (const { run } of members) {
    const seen = yield* run(Presence.use((service) => Stream.runHead(service.online)))
    assert.deepStrictEqual(Option.getOrThrow(seen), online.toSorted())
    for (let i = 0; i < 3; i++) if (yield* run(Limiter.use((allow) => allow(`user-${seed}`)))) allowed++
  }
  assert.strictEqual(allowed, 5)
  assert.deepStrictEqual(
    [...new Set(runs.map(({ period }) => period))],
    Array.from({ length: periods }, (_, i) => i + 1)
  )
  assert.isAtMost(runs.length, periods + faults)
  assert.deepStrictEqual(runs, runs.toSorted((x, y) => x.fence - y.fence))
})

describe("The example services", () => {
  for (let seed = 1; seed <= Number(process.env["SHOAL_SEEDS"] ?? 2); seed++) {
    it.effect(`recover from faults with seed ${seed}`, () => trial(seed))
  }
})
