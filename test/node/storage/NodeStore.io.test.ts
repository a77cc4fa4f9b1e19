import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { fileURLToPath } from "node:url"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as NodeStore from "../../../src/node/storage/NodeStore.ts"
import * as DirectoryLock from "../../../src/os/DirectoryLock.ts"
import * as LockSocket from "../../../src/os/LockSocket.ts"
import { suiteWith } from "../../conformance/Store.ts"

const temporary = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-store-"))),
  (folder) => Effect.sync(() => Fs.rmSync(folder, { recursive: true }))
)

const layerTemporary = Layer.unwrap(Effect.map(temporary, (dir) => NodeStore.layer({ dir: Path.join(dir, "data") })))

suiteWith("NodeStore", layerTemporary)

const bytes = (text: string) => new TextEncoder().encode(text)

const script = `
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeStore from ${
  JSON.stringify(fileURLToPath(new URL("../../../src/node/storage/NodeStore.ts", import.meta.url)))
}
const exit = await Effect.runPromiseExit(Effect.scoped(Effect.andThen(
  Layer.build(NodeStore.layer({ dir: process.argv[1] })),
  Effect.sync(() => console.log("held")).pipe(Effect.andThen(Effect.callback(() => { setInterval(() => {}, 1000) })))
)))
console.log(JSON.stringify(exit))
`

/** Opens the directory in another process, which prints `held` or the error. */
const open = (dir: string) =>
  Effect.acquireRelease(
    Effect.promise(async () => {
      const root = fileURLToPath(new URL("../../..", import.meta.url))
      const child = spawn(process.execPath, ["--input-type=module-typescript", "-e", script, dir], {
        cwd: root,
        stdio: ["ignore", "pipe", "inherit"]
      })
      const [said] = await once(child.stdout, "data") as [Buffer]
      return { child, said: said.toString().trim() }
    }),
    ({ child }) =>
      Effect.promise(async () => {
        if (child.exitCode !== null || child.signalCode !== null) return
        child.kill("SIGKILL")
        await once(child, "exit")
      })
  )

const useStore = <A, E>(dir: string, use: (store: Store.Store["Service"]) => Effect.Effect<A, E>) =>
  Effect.flatMap(Store.Store, use).pipe(Effect.provide(NodeStore.layer({ dir }), { local: true }))

describe("NodeStore on disk", () => {
  it.live("persists files and deletes leftovers from a crash", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      yield* useStore(dir, (store) => store.replace("a/b", bytes("kept")))
      Fs.writeFileSync(Path.join(dir, "a", ".b.1.2.tmp"), "half")
      const found = yield* useStore(dir, (store) => Effect.all([store.read("a/b"), store.list("")]))
      assert.deepStrictEqual(found, [Option.some(bytes("kept")), ["a/b"]])
      assert.deepStrictEqual(Fs.readdirSync(Path.join(dir, "a")), ["b"])
    }).pipe(Effect.scoped))

  it.live("recreates a deleted directory", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      const found = yield* useStore(dir, (store) =>
        Effect.gen(function*() {
          yield* store.replace("a/b/c", bytes("1"))
          Fs.rmSync(Path.join(dir, "a"), { recursive: true })
          yield* store.replace("a/b/c", bytes("2"))
          Fs.rmSync(Path.join(dir, "a"), { recursive: true })
          yield* store.append("a/b/log", bytes("3"))
          return yield* store.list("")
        }))
      assert.deepStrictEqual(found, ["a/b/log"])
    }).pipe(Effect.scoped))

  it.live("reports why a write failed", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      Fs.writeFileSync(Path.join(dir, "file"), "")
      const error = yield* Effect.flip(useStore(Path.join(dir, "file"), () => Effect.void))
      assert.include(error.message, "file")
      const inside = yield* Effect.flip(useStore(dir, (store) => store.replace("file/x", bytes("x"))))
      assert.strictEqual(inside._tag, "StoreError")
    }).pipe(Effect.scoped))

  it.live("rejects a second open and names the lock holder, even within one process", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      const error = yield* useStore(dir, () => Effect.flip(useStore(dir, () => Effect.void)))
      assert.strictEqual(error._tag, "FolderLocked")
      assert.include(error.message, `in use by process ${process.pid}`)
      const other = yield* useStore(dir, () =>
        Effect.andThen(
          DirectoryLock.recordAddress(dir, "127.0.0.1:80"),
          Effect.flip(useStore(dir, () => Effect.void))
        ))
      assert.include(other.message, "`shoal status --server http://127.0.0.1:80`")
      const third = yield* useStore(dir, () => Effect.flip(useStore(dir, () => Effect.void)))
      assert.notInclude(third.message, "http")
    }).pipe(Effect.scoped))

  it.live("takes over the lock from a killed process, but not from a live one", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      const holder = yield* open(dir)
      assert.strictEqual(holder.said, "held")
      const error = yield* Effect.flip(useStore(dir, () => Effect.void))
      assert.include(error.message, `in use by process ${holder.child.pid}`)
      const second = yield* open(dir)
      assert.include(second.said, "FolderLocked")
      assert.include(second.said, String(holder.child.pid))
      holder.child.kill("SIGKILL")
      yield* Effect.promise(() => once(holder.child, "exit"))
      yield* useStore(dir, () => Effect.void)
    }).pipe(Effect.scoped))

  it.live("respects a lock held in another container until its node exits", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      const socket = yield* Effect.promise(() => LockSocket.open(dir))
      if (socket === undefined) return assert.notStrictEqual(process.platform, "linux")
      // A process ID from another container is meaningless here.
      const holder = { pid: 1, started: "1", boot: "", free: false, socket: socket.name }
      Fs.writeFileSync(Path.join(dir, ".lock.3"), JSON.stringify(holder))
      const error = yield* Effect.flip(useStore(dir, () => Effect.void))
      assert.include(error.message, "a node in another container is using it")
      assert.sameMembers(Fs.readdirSync(dir), [".lock.3", socket.name])
      yield* Effect.promise(socket.close)
      yield* useStore(dir, () => Effect.void)
      assert.deepStrictEqual(Fs.readdirSync(dir), [".lock.4"])
    }).pipe(Effect.scoped))

  it.live("rejects a directory from a newer release without modifying it", () =>
    Effect.gen(function*() {
      const later = Store.seal(bytes("{}"))
      later[4] = 2
      for (
        const [file, content] of [["version", bytes("3\n")], ["cluster/reign", later], ["records/a", later]] as const
      ) {
        const dir = yield* temporary
        Fs.mkdirSync(Path.dirname(Path.join(dir, file)), { recursive: true })
        Fs.writeFileSync(Path.join(dir, file), content)
        Fs.writeFileSync(Path.join(dir, ".kept.1.2.tmp"), "")
        const before = Fs.readdirSync(dir, { recursive: true })
        const error = yield* Effect.flip(useStore(dir, () => Effect.void))
        assert.match(
          error.message,
          /it was written by a newer release of Shoal .*run that release, or use another/
        )
        assert.deepStrictEqual(Fs.readdirSync(dir, { recursive: true }), before)
      }
    }).pipe(Effect.scoped))

  it.live("grants a stale lock to exactly one of many contenders", () =>
    Effect.gen(function*() {
      const dir = yield* temporary
      Fs.writeFileSync(
        Path.join(dir, ".lock.7"),
        JSON.stringify({ pid: process.pid, started: "1", boot: "another", free: false })
      )
      let inside = 0
      let most = 0
      const results = yield* Effect.forEach(
        Array.from({ length: 20 }, (_, i) => i),
        () =>
          useStore(dir, () =>
            Effect.sync(() => {
              most = Math.max(most, ++inside)
            }).pipe(
              Effect.andThen(Effect.promise(() => Fs.promises.stat(dir))),
              Effect.ensuring(Effect.sync(() => inside--))
            )).pipe(Effect.exit),
        { concurrency: "unbounded" }
      )
      assert.strictEqual(most, 1)
      assert.isAtLeast(results.filter((exit) => exit._tag === "Success").length, 1)
    }).pipe(Effect.scoped))
})
