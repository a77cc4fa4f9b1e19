/** Checks each election strategy's documented guarantees with three members on the `lan` profile. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as Roles from "../../../../src/library/cluster/Roles.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

type Work = (name: string) => Layer.Layer<never, never, Leader.Leader>
type Cluster = TestCluster.TestCluster<never, Leader.InvalidVoters>

interface Way {
  readonly make: (work: Work) => Effect.Effect<Cluster, never, Scope.Scope>
  /** Failover limits in seconds. */
  readonly killed: number
  readonly vanished: number
  readonly left: number
  /** Whether both sides of a partition have a leader. */
  readonly both: boolean
  readonly healed: number
}

const voters = ["a", "b", "c"]

const ways: Readonly<Record<string, Way>> = {
  layer: {
    make: (work) => TestCluster.make({ layer: ({ name }) => Layer.provide(work(name), Leader.layer()) }),
    killed: 8,
    vanished: 8,
    left: 1.5,
    both: false,
    healed: 7
  },
  "layer that prefers availability": {
    make: (work) =>
      TestCluster.make({ layer: ({ name }) => Layer.provide(work(name), Leader.layer({ prefer: "availability" })) }),
    killed: 8,
    vanished: 8,
    left: 1.5,
    both: true,
    healed: 7
  },
  layerVoters: {
    make: (work) =>
      TestCluster.make({ layer: ({ name }) => Layer.provide(work(name), Leader.layerVoters({ voters })) }),
    killed: 5,
    vanished: 5,
    left: 1.5,
    both: false,
    healed: 0
  },
  layerNode: {
    make: (work) => TestCluster.makeNodes({ layer: ({ name }) => Layer.provide(work(name), Leader.layerNode) }),
    killed: 3.5,
    vanished: 3.5,
    left: 0.2,
    both: false,
    healed: 1
  },
  "layerNode on Roles.layer, if it prefers availability": {
    make: (work) =>
      TestCluster.make({
        layer: ({ name }) =>
          work(name).pipe(
            Layer.provide(Leader.layerNodeWith({ prefer: "availability" })),
            Layer.provide(Layer.orDie(Roles.layer))
          )
      }),
    killed: 0.2,
    vanished: 1,
    left: 0.2,
    both: true,
    healed: 1
  }
}

const now = Effect.map(Clock.currentTimeMillis, (millis) => millis / 1000)

/** Starts three members led by `a`. `steps` records the leader's work every 50 ms. */
const begin = Effect.fnUntraced(function*(way: Way) {
  yield* TestClock.setTime(Date.UTC(2030, 0))
  const steps: Array<{ readonly name: string; readonly at: number; readonly fence: number }> = []
  const cluster = yield* way.make((name) =>
    Leader.layerRun("report", ({ fence }) =>
      Effect.forever(
        Effect.andThen(Effect.map(now, (at) => steps.push({ name, at, fence })), Effect.sleep("50 millis"))
      ))
  )
  const start = (name: string) => Effect.tap(Effect.orDie(cluster.start(name)), TestClock.adjust("1 second"))
  const [a, b, c] = [yield* start("a"), yield* start("b"), yield* start("c")]
  yield* TestClock.adjust("15 seconds")
  assert.strictEqual(steps.at(-1)?.name, "a")
  const at = yield* now
  const of = (name: string, from: number) => steps.filter((step) => step.name === name && step.at > from)
  return { a, b, c, cluster, steps, at, of, next: () => (of("b", at)[0]?.at ?? Infinity) - at }
})

for (const [name, way] of Object.entries(ways)) {
  describe(`Leader.${name}`, () => {
    for (const [how, limit] of [["kill", way.killed], ["vanish", way.vanished], ["stop", way.left]] as const) {
      it.effect(`has the next leader within ${limit} s after ${how}`, () =>
        Effect.gen(function*() {
          const { a, next } = yield* begin(way)
          yield* a[how]
          yield* TestClock.adjust("10 seconds")
          assert.isAtMost(next(), limit)
        }))
    }

    it.effect(`has ${way.both ? "a leader on each side" : "no leader without a majority"} in a partition`, () =>
      Effect.gen(function*() {
        const { a, at, b, c, cluster, next, of, steps } = yield* begin(way)
        yield* cluster.partition([a], [b, c])
        yield* TestClock.adjust("30 seconds")
        const lasted = (of("a", at).at(-1)?.at ?? at) - at
        if (way.both) assert.isAtLeast(lasted, 29)
        else assert.isBelow(lasted, next())
        const sides = [of("a", 0).at(-1)?.fence ?? 0, of("b", at)[0]?.fence ?? 0]
        assert.notStrictEqual(sides[0], sides[1])
        yield* cluster.heal
        yield* TestClock.adjust(way.healed * 1000)
        const healed = steps.length
        yield* TestClock.adjust("10 seconds")
        assert.lengthOf(new Set(steps.slice(healed).map(({ name }) => name)), 1)
      }))

    it.effect("lets a paused leader run one more step with a lower fence", () =>
      Effect.gen(function*() {
        const { a, of, steps } = yield* begin(way)
        yield* a.pause
        yield* TestClock.adjust("1 minute")
        const resumed = yield* now
        const highest = Math.max(...steps.map(({ fence }) => fence))
        yield* a.resume
        yield* TestClock.adjust("10 seconds")
        const last = of("a", resumed - 0.001)
        assert.isAtMost(last.length, 1)
        for (const { fence } of last) assert.isBelow(fence, highest)
        assert.strictEqual(steps.at(-1)?.name, "b")
      }))
  })
}
