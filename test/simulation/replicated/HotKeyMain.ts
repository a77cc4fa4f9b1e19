/** Measures how many updates to one key complete per second of virtual time, from three members other than the master.
 *
 * Usage: npm run sim -- hot-key [--rate 1500] [--round-trip 20] [--seconds 5] [--seed 1] [--old 0.11.0] */
import { Clock, Context, Effect, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import process from "node:process"
import { parseArgs } from "node:util"
import type { Handover } from "../../../src/index.ts"
import * as Previous from "./Previous.ts"
import { current } from "./Trial.ts"

const { values } = parseArgs({
  options: {
    rate: { type: "string", default: "1500" },
    "round-trip": { type: "string", default: "20" },
    seconds: { type: "string", default: "5" },
    seed: { type: "string", default: "1" },
    old: { type: "string" }
  }
})
const library = values.old === undefined ? current : await Previous.load(values.old)
const seconds = Number(values.seconds)
const latency = Number(values["round-trip"]) / 2
const goal = 1000

class Counts extends Context.Service<Counts, Handover.SharedMap<number>>()("Counts") {}

const completed: Array<{ readonly result: number; readonly took: number }> = []
const increment = Effect.gen(function*() {
  const began = yield* Clock.currentTimeMillis
  const result = yield* (yield* Counts).update("key", (count) => Option.some(Option.getOrElse(count, () => 0) + 1))
  completed.push({ result: Option.getOrThrow(result), took: (yield* Clock.currentTimeMillis) - began })
})

await Effect.gen(function*() {
  const cluster = yield* library.TestCluster.make({
    seed: Number(values.seed),
    seeds: ["a"],
    network: { latency: [latency, latency] },
    layer: Layer.provideMerge(library.Handover.layerMap(Counts, { schema: Schema.Int }), library.Roles.layer)
  })
  const master = yield* cluster.start("a")
  yield* TestClock.adjust("1 second")
  const writers = yield* cluster.startAll(["b", "c", "d"])
  yield* TestClock.adjust("5 seconds")
  // Calls begin at a fixed rate, whether or not the earlier ones have completed.
  const interval = 1000 * writers.length / Number(values.rate)
  const load = Effect.forever(Effect.andThen(Effect.forkChild(increment), Effect.sleep(interval)))
  yield* Effect.forEach(writers, ({ fork }) => fork(load))
  yield* TestClock.adjust(seconds * 1000)
  yield* Effect.forEach([...writers, master], ({ kill }) => kill)
}).pipe(Effect.scoped, Effect.provide([TestClock.layer(), Logger.layer([])]), Effect.runPromise)

const rate = Math.round(completed.length / seconds)
const times = completed.map(({ took }) => took).sort((a, b) => a - b)
const percentile = (share: number) => Math.round(times[Math.ceil(share * times.length) - 1] ?? Number.NaN)
const repeats = completed.length - new Set(completed.map(({ result }) => result)).size
console.log(`${rate} of ${values.rate} updates per second, goal ${rate >= goal ? "met" : "missed"}`)
console.log(`median ${percentile(0.5)} ms, p99 ${percentile(0.99)} ms, ${repeats} repeated results`)
process.exit(repeats > 0 ? 1 : 0)
