import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as JobLink from "../../../../src/contract/protocol/JobLink.ts"
import * as WorkflowJob from "../../../../src/contract/protocol/WorkflowJob.ts"
import * as Problems from "../../../../src/library/actor/Problems.ts"
import { alwaysCurrent, Trust } from "../../../../src/library/cluster/Trust.ts"
import * as JobDatabase from "../../../../src/platform/jobs/database/JobDatabase.ts"
import * as EmbeddedStore from "../../../../src/platform/jobs/store/EmbeddedStore.ts"
import * as JobPeers from "../../../../src/platform/jobs/store/JobPeers.ts"
import type { Service } from "../../../../src/platform/jobs/store/JobStore.ts"
import { job, reach, suite, take } from "../store/Conformance.ts"

const temporaryFile = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-jobs-"))),
  (dir) => Effect.sync(() => Fs.rmSync(dir, { recursive: true }))
).pipe(Effect.map((dir) => Path.join(dir, "jobs", "jobs.db")))

const open = Effect.fnUntraced(function*(file: string) {
  const disk = yield* JobDatabase.make({ file, self: "n1" })
  return (yield* EmbeddedStore.make({ disk, peers: JobPeers.none("n1") }).pipe(
    Effect.provideService(Trust, alwaysCurrent)
  )).store
})

const withStore = <A, E>(file: string, use: (store: Service) => Effect.Effect<A, E>) =>
  Effect.scoped(Effect.flatMap(open(file), use))

describe("the embedded store on SQLite", () => {
  suite(Effect.flatMap(temporaryFile, open))

  it.live("creates nothing until the first job", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      assert.isEmpty(yield* withStore(file, (store) => store.list({ limit: 1 })))
      assert.isFalse(Fs.existsSync(Path.dirname(file)))
    }))

  it.live("counts attempts that were lost with the process", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      const crash = (store: Service) => Scope.provide(take(store), Scope.makeUnsafe())
      yield* withStore(file, (store) => Effect.andThen(store.enqueue(job("poison")), crash(store)))
      assert.deepStrictEqual(yield* withStore(file, crash), { id: "poison", attempts: 2, element: { id: "poison" } })
      const store = yield* open(file)
      yield* Effect.forkScoped(Effect.scoped(take(store)))
      assert.include((yield* reach(store, "poison", "dead")).error, "node stopped")
    }))

  it.live("still tells a workflow's jobs from the others after a restart", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      const element = JobLink.encodeRequest({ url: WorkflowJob.path, headers: [], body: "" })
      yield* withStore(
        file,
        Effect.fnUntraced(function*(store) {
          for (const id of ["fired", "timer"]) yield* store.enqueue({ ...job(id), element })
          yield* store.enqueue(job("own"))
          yield* Effect.scoped(take(store))
          yield* reach(store, "fired", "succeeded")
        })
      )

      const store = yield* open(file)
      assert.deepStrictEqual((yield* store.list({ limit: 9, hidesWorkflows: true })).map(({ id }) => id), ["own"])
      assert.deepInclude((yield* store.counts("node"))[0], {
        waiting: 2,
        hidden: { waiting: 1, running: 0, succeeded: 1, cancelled: 0 }
      })
    }))

  it.live("frees disk space when jobs expire", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      const store = yield* open(file)
      const size = () => Fs.statSync(file).size + Fs.statSync(`${file}-wal`).size
      for (const id of "abcd") {
        yield* store.enqueue({ ...job(id), element: "x".repeat(1_000_000) })
        yield* store.cancel(id)
      }
      assert.isAbove(size(), 4_000_000)
      yield* store.cleanup({ timeToLive: Duration.zero, failedTimeToLive: undefined })
      assert.isBelow(size(), 100_000)
    }))

  it.live("sets a corrupt database aside", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      Fs.mkdirSync(Path.dirname(file))
      Fs.writeFileSync(file, "not a database".repeat(500))
      assert.isFalse((yield* withStore(file, (store) => store.enqueue(job("new")))).duplicate)
      assert.lengthOf(Fs.readdirSync(Path.dirname(file)).filter((name) => name.includes("corrupt")), 1)
    }))

  it.live.each([
    { table: "elements", page: "leaf", dead: true },
    { table: "jobs", page: "leaf", dead: false },
    { table: "jobs_waiting", page: "leaf", dead: false }
  ])("keeps the readable jobs if a $page page of $table is damaged", ({ dead, page, table }) =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      const add = (store: Service, i: number) => store.enqueue({ ...job(`job-${i}`), element: "x".repeat(500) })
      const ids = Array.from({ length: 200 }, (_, i) => i)
      yield* withStore(file, (store) => Effect.forEach(ids, (i) => add(store, i), { concurrency: "unbounded" }))
      const database = new (process.getBuiltinModule("node:sqlite").DatabaseSync)(file)
      const pages = database.prepare("SELECT pageno, ncell FROM dbstat WHERE name = ? AND pagetype = ?").all(
        table,
        page
      )
      database.close()
      const { ncell, pageno } = pages[pages.length >> 1] ?? {}
      const offset = (Number(pageno) - 1) * 4096
      Fs.writeFileSync(file, Fs.readFileSync(file).fill(0, offset, offset + 4096))

      const store = yield* open(file)
      const intact = table === "jobs_waiting" ? 200 : 200 - Number(ncell)
      const taken = yield* Effect.replicateEffect(Effect.scoped(take(store)), intact, { concurrency: 16 })
      assert.strictEqual(new Set(taken.map(({ id }) => id)).size, intact)
      assert.lengthOf(yield* store.list({ limit: 200, states: ["dead"] }), dead ? 200 - intact : 0)
      const [problem] = yield* Problems.list
      assert.include(problem?.message, "the job database was damaged")
      assert.isNotTrue(problem?.isWarning)
    }).pipe(Effect.provide(Problems.layer)))

  it.live("refuses a database from a newer release, and leaves it in place", () =>
    Effect.gen(function*() {
      const file = yield* temporaryFile
      yield* withStore(file, (store) => store.enqueue(job("old")))
      const bytes = Fs.readFileSync(file)
      bytes.writeUInt32BE(2, 60) // user_version
      Fs.writeFileSync(file, bytes)
      const { message } = yield* Effect.flip(withStore(file, (store) => store.enqueue(job("new"))))
      assert.include(message, "newer release")
      assert.isTrue(Fs.readFileSync(file).equals(bytes))
    }))
})
