/** Takes snapshots of apps that keep writing, and judges each by restoring and opening it. */
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { createInterface } from "node:readline"
import { DatabaseSync } from "node:sqlite"
import * as VolumePause from "../../../src/node/volumes/VolumePause.ts"
import * as ProcessStat from "../../../src/os/process/ProcessStat.ts"
import * as Signal from "../../../src/os/process/Signal.ts"
import * as VolumeUsers from "../../../src/runtime/executor/process/VolumeUsers.ts"
import * as VolumeDisk from "./VolumeDisk.ts"

const paused = { _tag: "paused", maxMs: 10_000 } as const

/** Runs a script until the scope closes, and waits for its first output. */
const run = Effect.fnUntraced(function*(cwd: string, script: string) {
  const child = yield* Effect.acquireRelease(
    Effect.sync(() =>
      spawn(process.execPath, ["--no-warnings", "-e", script], { cwd, detached: true, stdio: ["ignore", "pipe", 2] })
    ),
    (child) => Effect.sync(() => child.kill("SIGKILL"))
  )
  yield* Effect.promise(() => once(child.stdout ?? child, "data"))
  return child
})

const start = Effect.fnUntraced(function*(script: string) {
  const disk = yield* VolumeDisk.make()
  const app = yield* run(disk.data, script)
  const pid = app.pid ?? assert.fail("the app did not start")
  return { ...disk, app, pid, untrack: VolumeUsers.add(disk.root, pid) }
})

const query = (file: string, sql: string) => {
  using database = new DatabaseSync(file)
  assert.deepEqual({ ...database.prepare("pragma integrity_check").get() }, { integrity_check: "ok" })
  return Object.values(database.prepare(sql).get() ?? {})
}

const fill = (
  table: string,
  rows: number
) => `create table ${table} (v, padding); with recursive n(i) as (select 1 union all select i + 1 from n where i < ${rows})
  insert into ${table} select 0, randomblob(1000) from n;`

it.live.each(
  [
    ["unix", "pragma journal_mode = delete", 500],
    ["unix-dotfile", "pragma locking_mode = exclusive; pragma journal_mode = wal", 500],
    ["unix", "pragma journal_mode = wal; pragma wal_autocheckpoint = 20", 500],
    ["unix", "pragma journal_mode = wal; pragma wal_autocheckpoint = 20", 20_000]
  ] as const
)(
  "saves a database and a file at one moment, and fails no write (%s, %s, %i rows)",
  ([vfs, pragmas, rows]) =>
    Effect.gen(function*() {
      const { app, pass, restore } = yield* start(`
      const db = new (require("node:sqlite").DatabaseSync)("file:app.db?vfs=${vfs}")
      db.exec(\`${pragmas}; pragma synchronous = off; ${fill("t", rows)}\`)
      setInterval(() => {
        db.exec("update t set v = v + 1 where rowid in (1, 2 + " + Math.floor(Math.random() * ${rows - 1}) + ")")
        require("node:fs").appendFileSync("count", "x")
        process.stdout.write(".")
      }, 1)`)
      for (let round = 0; round < 4; round++) {
        yield* pass({ _tag: "settled" })
        const { index, isAtomic } = yield* pass(paused)
        const copy = yield* restore(`round-${round}`, { index })
        assert.deepStrictEqual([isAtomic, Fs.readdirSync(copy).filter((name) => name.includes("-"))], [true, []])
        const [first, total] = query(`${copy}/app.db`, "select (select v from t where rowid = 1), sum(v) from t")
        assert.strictEqual(total, 2 * Number(first))
        assert.include([0, 1], Number(first) - Fs.statSync(`${copy}/count`).size)
      }
      assert.isNull(app.exitCode)
    }).pipe(Effect.scoped)
)

it.live("saves a transaction that spans two databases in both or in neither", () =>
  Effect.gen(function*() {
    const { pass, restore } = yield* start(`
      const db = new (require("node:sqlite").DatabaseSync)("a.db")
      db.exec(\`attach 'b.db' as b; ${fill("main.t", 50)} ${fill("b.t", 50)}\`)
      process.stdout.write(".")
      for (;;) db.exec("begin; update main.t set v = v + 1; update b.t set v = v + 1; commit")`)
    for (let round = 0; round < 12; round++) {
      const copy = yield* restore(`round-${round}`, yield* pass(paused))
      const [a, b] = ["a", "b"].map((name) => query(`${copy}/${name}.db`, "select sum(v) from t"))
      assert.deepStrictEqual(a, b)
    }
  }).pipe(Effect.scoped))

const appender = `const fs = require("node:fs"), file = fs.openSync("log", "w")
  fs.writeSync(file, Buffer.alloc(30e6, 1)); process.stdout.write(".")
  for (;;) fs.writeSync(file, "x", 0)`

it.live("does not call a snapshot atomic if the pause is too short, or if a writer is not paused", () =>
  Effect.gen(function*() {
    const { pass, pid, untrack } = yield* start(appender)
    assert.isFalse((yield* pass({ _tag: "paused", maxMs: 1 })).isAtomic)
    assert.notStrictEqual(ProcessStat.read(pid).state, "T")
    assert.isFalse((yield* pass({ _tag: "running" })).isAtomic)
    assert.isTrue((yield* pass(paused)).isAtomic)
    untrack()
    assert.isFalse((yield* pass(paused)).isAtomic)
  }).pipe(Effect.scoped))

it.live("notices writes through a memory map, which change no timestamp", () =>
  Effect.gen(function*() {
    const { data, pass, restore, root } = yield* VolumeDisk.make()
    Fs.writeFileSync(`${data}/map`, "0")
    const script = `import mmap, os, sys
m = mmap.mmap(os.open("map", os.O_RDWR), 1)
for line in sys.stdin: m[0] = ord(line[0]); print(flush=True)`
    const app = spawn("python3", ["-c", script], { cwd: data, detached: true })
    yield* Effect.addFinalizer(() => Effect.sync(() => app.kill("SIGKILL")))
    VolumeUsers.add(root, app.pid ?? 0)
    for (const text of ["1", "2"]) {
      app.stdin.write(`${text}\n`)
      yield* Effect.andThen(Effect.promise(() => once(app.stdout, "data")), Effect.sleep(50))
      assert.strictEqual(Fs.readFileSync(`${yield* restore(text, yield* pass(paused))}/map`, "utf8"), text)
    }
  }).pipe(Effect.scoped))

it.live.each([["SIGKILL", 600_000], ["SIGSTOP", 1000]] as const)(
  "resumes the app after its node gets %s during a pause",
  ([signal, maxMs]) =>
    Effect.gen(function*() {
      const { data, pid, root } = yield* start("setInterval(() => process.stdout.write('.'), 10)")
      const module = new URL("../../../src/node/volumes/VolumePause.ts", import.meta.url)
      yield* run(
        data,
        `import("${module}").then((_) => _.pause("${root}", ${maxMs})).then(() => {
          require("node:fs").writeFileSync("state", require("node:fs").readFileSync("/proc/${pid}/stat"))
          require("node:fs").writeSync(1, ".")
          process.kill(process.pid, "${signal}")
        })`
      )
      assert.match(Fs.readFileSync(`${data}/state`, "utf8"), /\) T /)
      yield* Effect.promise(() => expect.poll(() => ProcessStat.read(pid).state).toMatch(/[RS]/))
    }).pipe(Effect.scoped)
)

/** Starts a Python program that uses the volume, and waits for its first line. */
const startPython = Effect.fnUntraced(function*(script: string, cgroup?: string) {
  const { data, root } = yield* VolumeDisk.make()
  const app = spawn("python3", ["-uc", `import os, signal, sys, time\n${script}`], { cwd: data, detached: true })
  const pid = app.pid ?? assert.fail("the app did not start")
  yield* Effect.addFinalizer(() => Effect.sync(() => Signal.sendToGroup(pid, "SIGKILL")))
  const lines = createInterface(app.stdout)[Symbol.asyncIterator]()
  const readLine = Effect.promise(async () => String((await lines.next()).value))
  const first = yield* readLine
  VolumeUsers.add(root, pid, cgroup)
  return { app, data, first, pid, readLine, root }
})

it.live("stops a child only after its parent, which might be a shell with job control", () =>
  Effect.gen(function*() {
    // The parent cannot stop during `posix_spawn`, which lasts until the pipe has a writer.
    const { data, first, pid, root } = yield* startPython(`os.mkfifo("pipe")
if os.fork() == 0: print(os.getpid()); time.sleep(600)
os.posix_spawn("/bin/true", ["true"], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 0, "pipe", os.O_RDONLY, 0)])
time.sleep(600)`)
    yield* Effect.promise(() => expect.poll(() => ProcessStat.read(pid).state).toBe("D"))
    const pausing = VolumePause.pause(root, 600_000)
    const isStopPending = () => /^ShdPnd:.*40000$/m.test(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))
    yield* Effect.promise(() => expect.poll(isStopPending).toBe(true))
    assert.notStrictEqual(ProcessStat.read(Number(first)).state, "T")
    Fs.closeSync(Fs.openSync(`${data}/pipe`, "w"))
    const { isNoticeable, resume } = yield* Effect.promise(() => pausing)
    assert.deepStrictEqual([ProcessStat.read(Number(first)).state, isNoticeable, resume()], ["T", true, true])
  }).pipe(Effect.scoped))

const cgroups = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].find((each) => Fs.existsSync(`${each}/cgroup.controllers`))

const canFreeze = (): boolean => {
  try {
    Fs.accessSync(`${cgroups}/cgroup.procs`, Fs.constants.W_OK)
    return true
  } catch {
    return false
  }
}

/** Starts a parent in its own cgroup. It answers each line of input, and exits if it hears of its child. */
const startInCgroup = Effect.gen(function*() {
  const cgroup = yield* Effect.acquireRelease(
    Effect.sync(() => Fs.mkdtempSync(`${cgroups}/shoal-pause-`)),
    (path) => Effect.promise(() => expect.poll(() => Fs.rmdirSync(path)).toBeUndefined())
  )
  const script = `with open("${cgroup}/cgroup.procs", "w") as file: file.write("0")
if os.fork() == 0: os.close(1); time.sleep(600)
signal.signal(signal.SIGCHLD, lambda *_: os._exit(1))
print()
for line in sys.stdin: print("alive")`
  const { app, readLine, root } = yield* startPython(script, cgroup)
  return { cgroup, root, ask: Effect.andThen(Effect.sync(() => app.stdin.write("\n")), readLine) }
})

it.live.runIf(canFreeze())(
  "freezes an app that has its own cgroup, so that no parent is told",
  () =>
    Effect.gen(function*() {
      const { ask, cgroup, root } = yield* startInCgroup
      const { isNoticeable, resume } = yield* Effect.promise(() => VolumePause.pause(root, 600_000))
      const events = Fs.readFileSync(`${cgroup}/cgroup.events`, "utf8")
      assert.deepStrictEqual([resume(), yield* ask, isNoticeable], [true, "alive", false])
      assert.include(events, "frozen 1")
    }).pipe(Effect.scoped)
)

it.live.runIf(canFreeze())("thaws the app after its node crashes during a pause", () =>
  Effect.gen(function*() {
    const { ask, root } = yield* startInCgroup
    const module = new URL("../../../src/node/volumes/VolumePause.ts", import.meta.url)
    yield* run(
      root,
      `import("${module}").then((_) => _.pause("${root}", 600000)).then(() => {
        require("node:fs").writeSync(1, ".")
        process.kill(process.pid, "SIGKILL")
      })`
    )
    assert.strictEqual(yield* ask, "alive")
  }).pipe(Effect.scoped))

it.live("ignores a record that names another process with the same ID", () =>
  Effect.gen(function*() {
    const { pid, root, untrack } = yield* start("setInterval(() => process.stdout.write('.'), 10)")
    untrack()
    Fs.writeFileSync(`${VolumeUsers.directoryOf(root)}/${pid}-${process.pid}-1`, "")
    const { resume } = yield* Effect.promise(() => VolumePause.pause(root, 10_000))
    assert.notStrictEqual(ProcessStat.read(pid).state, "T")
    resume()
  }).pipe(Effect.scoped))
