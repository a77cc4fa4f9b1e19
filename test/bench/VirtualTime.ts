/** Measures the real time that tests with `TestFunctions` take. The first round includes compiling the code. */
import { Effect, Layer, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { Functions, Job, KvNamespace } from "shoal"
import { TestFunctions } from "shoal/testing"
import reminders from "../../examples/reminders/index.ts"
import * as EffectTemplate from "../../src/cli/init/EffectTemplate.ts"
import * as ProjectTemplate from "../../src/cli/init/ProjectTemplate.ts"
import * as Project from "../bundler/Project.ts"
import * as Installed from "../tools/Installed.ts"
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

/** Prints the time of each of 21 tests, which call one function. */
const testFile = `import { TestFunctions } from "shoal/testing"
  for (let test = 0; test < 21; test++) {
    const startedAt = performance.now()
    const functions = await TestFunctions.start(".", { bundle: process.argv[2] === "true" })
    if ((await functions.fetch("f0/ada")).status !== 200) process.exit(1)
    await functions.close()
    console.log(performance.now() - startedAt)
  }`

/** Compares runs with and without `bundle`, for the installed package and a project of 20 functions. */
const bundles = (): ReadonlyArray<Row> =>
  Object.entries({ plain: ProjectTemplate.code, Effect: EffectTemplate.code }).flatMap(([kind, code]) => {
    const cwd = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-bench-"))
    Project.write(cwd, {
      "package.json": `{ "type": "module" }`,
      "shoal.json": JSON.stringify({ name: "p", functions: ["fns/*"], defaults: { kv: ["DATA", "STATS"] } }),
      "test.js": testFile,
      ...Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`fns/f${at}/index.ts`, code]))
    })
    execFileSync("npm", ["install", "--prefer-offline", "--no-audit", Installed.get().tarball], { cwd })
    const measure = (bundle: boolean) =>
      execFileSync(process.execPath, ["test.js", String(bundle)], { cwd, encoding: "utf8" }).trim().split("\n").map(
        Number
      )

    // The first run fills the cache.
    measure(true)
    const added = Array.from({ length: 5 }, () => {
      const without = measure(false)
      return measure(true).map((ms, at) => ms - (without[at] ?? NaN))
    })
    Fs.rmSync(cwd, { recursive: true })
    return [
      row(`added by bundling 20 ${kind} functions: first test`, "ms", added.flatMap((run) => run.slice(0, 1))),
      row(`added by bundling 20 ${kind} functions: further tests`, "ms", added.flatMap((run) => run.slice(1)))
    ]
  })

export const run = async (): Promise<ReadonlyArray<Row>> => [
  row("30 days with an hourly schedule, jobs and expiring keys", "ms", await sample(5, month)),
  row("setting up and closing a test", "ms", await sample(50, setup)),
  ...bundles()
]
