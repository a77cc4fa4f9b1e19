import { assert, describe, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import { TestClock } from "effect/testing"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as ErrorLog from "../../../src/node/storage/ErrorLog.ts"
import type * as Line from "../../../src/platform/telemetry/logs/Line.ts"
import * as LogStore from "../../../src/platform/telemetry/logs/LogStore.ts"
import { Defects } from "../../simulation/lifecycle/Defects.ts"

const folder = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-error-log-"))),
  (path) => Effect.sync(() => Fs.rmSync(path, { recursive: true }))
)

/** Runs one process of a node. */
const run = <A>(dir: string, run: number, use: (store: LogStore.LogStore["Service"]) => Effect.Effect<A>) => {
  const archive = ErrorLog.make(dir)
  return Effect.provide(Effect.suspend(() => use(LogStore.make({ node: "a", run }, archive))), archive.layer)
}

const search = (store: LogStore.LogStore["Service"], filter: Line.Filter) =>
  Effect.map(Stream.runCollect(store.history(filter, 1e6)), (batches) => ({
    found: batches.flatMap(({ lines }) => lines.map(({ request, text }) => request?.status ?? text)),
    gap: batches[0]?.gap
  }))

const line = (level: Line.Level, text: string, at = 1000): Line.Draft => ({ at, level, text, function: "shop" })
const request = (status: number, callId: string): Line.Draft => ({
  ...line(status >= 500 ? "error" : status >= 400 ? "warn" : "info", ""),
  callId,
  request: { client: "", host: "", method: "GET", path: "/", status, bytes: 0, durationMs: 0 }
})

describe("ErrorLog", () => {
  it.live("finds an error behind 1,400 other lines, and says that those are incomplete", () =>
    Effect.flatMap(folder, (dir) =>
      run(
        dir,
        1,
        Effect.fnUntraced(function*(store) {
          store.write(line("error", "boom"))
          for (let at = 0; at < 1400; at++) store.write(line("info", "noise", 2000))
          assert.deepStrictEqual(yield* search(store, { level: "error", since: 0 }), {
            found: ["boom"],
            gap: undefined
          })
          assert.strictEqual(
            (yield* search(store, { since: 0 })).gap,
            "keeps other lines only since 1970-01-01T00:00:02.000Z"
          )
        })
      )))

  it.live("keeps saving errors after a defect in its loop", () => {
    const defects = new Defects()
    return Effect.flatMap(folder, (dir) =>
      run(
        dir,
        1,
        Effect.fnUntraced(function*(store) {
          store.write(line("error", "boom"))
          assert.deepStrictEqual(yield* defects.failAll, ["error log"])
          while (Fs.globSync("**/*.jsonl", { cwd: dir }).length === 0) yield* Effect.sleep(50)
        })
      )).pipe(Effect.provide(defects.layer))
  })

  it.live("finds each failed request once, before and after a restart that tore a line", () =>
    Effect.gen(function*() {
      const dir = yield* folder
      yield* run(
        dir,
        1,
        Effect.fnUntraced(function*(store) {
          for (const [at, status] of [200, 500, 404].entries()) store.write(request(status, `a${at}`))
          assert.deepStrictEqual((yield* search(store, { status: "" })).found, [200, 500, 404])
          assert.deepStrictEqual((yield* search(store, { status: "5" })).found, [500])
        })
      )
      Fs.appendFileSync(Path.join(dir, "logs/server-errors.jsonl"), "{\"node\":")
      yield* run(dir, 2, (store) => Effect.sync(() => store.write(request(503, "b"))))
      assert.deepStrictEqual((yield* run(dir, 3, (store) => search(store, { status: "5" }))).found, [500, 503])
    }))

  it.effect("saves its lines and resolves the problem once the disk works again, without another line", () =>
    Effect.gen(function*() {
      const dir = yield* folder
      const file = Path.join(dir, "logs/errors.jsonl")
      const untilProblems = (count: number) =>
        Effect.all([TestClock.adjust("1 second"), TestClock.withLive(Effect.sleep(10))]).pipe(
          Effect.andThen(Problems.list),
          Effect.repeat({ until: (problems) => problems.length === count, times: 1000 }),
          Effect.map((problems) => assert.lengthOf(problems, count))
        )
      Fs.mkdirSync(file, { recursive: true })
      yield* run(
        dir,
        1,
        Effect.fnUntraced(function*(store) {
          store.write(line("error", "boom"))
          yield* untilProblems(1)
          Fs.rmdirSync(file)
          yield* untilProblems(0)
          assert.include(Fs.readFileSync(file, "utf8"), "boom")
        })
      )
    }).pipe(Effect.provide(Problems.layer)))

  it.live("limits each class on its own, and says when a search reaches beyond it", () =>
    Effect.flatMap(folder, (dir) =>
      run(
        dir,
        1,
        Effect.fnUntraced(function*(store) {
          store.write(line("error", "boom"))
          for (let batch = 0; batch < 30; batch++) {
            for (let at = 0; at < 30; at++) store.write(line("warn", "x".repeat(8000)))
            assert.deepStrictEqual(yield* search(store, { level: "error", since: 0 }), {
              found: ["boom"],
              gap: undefined
            })
          }
          const sizes = Fs.readdirSync(`${dir}/logs`).map((name) => Fs.statSync(`${dir}/logs/${name}`).size)
          assert.isBelow(sizes.reduce((a, b) => a + b), 4.5 * 2 ** 20)
          assert.match(
            (yield* search(store, { level: "warn", since: 0 })).gap ?? "",
            /^keeps warnings and errors only since/
          )
        })
      )))
})
