/** Measures the real time that tests with `TestFunctions` take. The first round includes compiling the code. */
import { Effect, Layer, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import assert from "node:assert/strict"
import { Functions, Job, KvNamespace } from "shoal"
import { TestFunctions } from "shoal/testing"
import reminders from "../../examples/reminders/index.ts"
import { type Row, row } from "./Row.ts"

const Counts = KvNamespace.counters("DATA")
const Count = Job.make("count", { payload: Schema.Int })
const handler = Functions.run(Layer.merge(
  Functions.layerScheduled(({ time }) => Count.enqueue(time.epochMilliseconds, { delay: "10 minutes" })),
  Count.toLayer((time) => Counts.increment(String(time), 1, { timeToLive: "1 day" }))
))

const month = Effect.gen(function*() {
  yield* TestClock.adjust("30 days")
  assert.equal(yield* Stream.runCount(Counts.keys()), 24)
}).pipe(Effect.provide(TestFunctions.layer({ app: { handler, kv: ["DATA"], schedule: "0 * * * *" } })))

const setup = Effect.provide(Effect.void, TestFunctions.layer({ app: { handler: reminders, kv: ["DATA"] } }))

const sample = async <E>(count: number, test: Effect.Effect<void, E>): Promise<ReadonlyArray<number>> => {
  const samples: Array<number> = []
  while (samples.length < count) {
    const startedAt = performance.now()
    await Effect.runPromise(Effect.provide(test, TestClock.layer()))
    samples.push(performance.now() - startedAt)
  }
  return samples
}

export const run = async (): Promise<ReadonlyArray<Row>> => [
  row("30 days with an hourly schedule, jobs and expiring keys", "ms", await sample(5, month)),
  row("setting up and closing a test", "ms", await sample(50, setup))
]
