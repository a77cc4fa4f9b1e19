import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as CrashLoop from "../../../src/node/upgrade/CrashLoop.ts"
import * as LocalState from "../../../src/node/upgrade/LocalState.ts"
import * as DirectoryLock from "../../../src/os/DirectoryLock.ts"
import * as ActiveRelease from "../../../src/platform/upgrade/drivers/ActiveRelease.ts"

const put = (file: string, text = ""): string => {
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, text)
  return file
}

/** A machine with 1.0.0 installed, on which 1.1.0 has just taken over. */
const upgraded = Effect.gen(function*() {
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => Fs.mkdtempSync(Path.join(tmpdir(), "shoal-state-"))),
    (made) => Effect.sync(() => Fs.rmSync(made, { recursive: true }))
  )
  const root = Path.join(folder, "a")
  const home = { dataDir: root, installed: { version: "1.0.0", entry: "/opt/shoal.js" } }
  const node = { name: "a.b", dataDir: `${root}/next`, version: "1.1.0", entry: `${root}/programs/1.1.0/shoal.js` }
  put(`${node.dataDir}/records/live`)
  yield* LocalState.takeOver(home, node)
  const start = Effect.gen(function*() {
    const served = yield* Effect.promise(() => ActiveRelease.read(root))
    assert.isDefined(served)
    return (yield* CrashLoop.countStart(root, served)).version
  })
  return { home, node, root, starts: (count: number) => Effect.replicateEffect(start, count) }
})

describe("a release that keeps crashing", () => {
  it.effect("gives way to the release it replaced after three starts", () =>
    Effect.gen(function*() {
      const { home, node, starts } = yield* upgraded
      const latest = { ...node, version: "1.2.0" }
      yield* LocalState.takeOver(home, latest)
      yield* LocalState.settle(home, latest, { final: false })
      assert.deepStrictEqual(yield* starts(5), ["1.2.0", "1.2.0", "1.2.0", "1.1.0", "1.1.0"])
    }))

  it.effect("stays once it is final", () =>
    Effect.gen(function*() {
      const { home, node, starts } = yield* upgraded
      yield* LocalState.settle(home, node, { final: true })
      assert.notInclude(yield* starts(4), "1.0.0")
    }))

  it.effect("is not confused with clean restarts, busy ports, healthy runs or duplicate starts", () =>
    Effect.gen(function*() {
      const { node, root, starts } = yield* upgraded
      const healthy = Effect.all([CrashLoop.onReady(root), TestClock.adjust("30 seconds")], { concurrency: 2 })
      const exits = [Exit.void, Exit.interrupt(), Exit.fail({ reason: "listener" })]
      for (const event of [...exits.map((exit) => CrashLoop.onExit(root, exit)), Effect.asVoid(healthy)]) {
        assert.notInclude(yield* starts(3), "1.0.0")
        yield* event
      }
      assert.notInclude(yield* starts(1), "1.0.0")
      yield* DirectoryLock.acquire(node.dataDir)
      assert.notInclude(yield* starts(4), "1.0.0")
    }))
})

describe("the data directory after an upgrade", () => {
  it.effect("loses only its idle state, once the upgrade is final and the old node has exited", () =>
    Effect.gen(function*() {
      const { home, node, root } = yield* upgraded
      const files = ["records/stale", "next/records/live", "cluster.key"].map((name) => put(`${root}/${name}`))
      const finalize = LocalState.settle(home, node, { final: true })
      yield* LocalState.settle(home, node, { final: false })
      assert.isFalse(yield* Effect.scoped(Effect.andThen(DirectoryLock.acquire(root), finalize)))
      assert.deepStrictEqual(files.map(Fs.existsSync), [true, true, true])
      assert.isTrue(yield* finalize)
      assert.deepStrictEqual(files.map(Fs.existsSync), [false, true, true])
    }))

  it.effect("loses DIR.b only if that is this node's and is no longer in use", () =>
    Effect.gen(function*() {
      const { home, node, root } = yield* upgraded
      const record = put(`${root}.b/records/one`)
      yield* LocalState.settle(home, node, { final: true })
      const launch = { id: "1", replaces: "a.b", home: { ...home, name: "a", args: [] } }
      put(`${root}.b/.launches/1/launch`, JSON.stringify(launch))
      yield* LocalState.settle(home, { ...node, dataDir: `${root}.b` }, { final: true })
      assert.isTrue(Fs.existsSync(record))
      yield* LocalState.settle(home, node, { final: true })
      assert.isFalse(Fs.existsSync(`${root}.b`))
    }))

  it.effect("restarts the old node if a rollback stopped its replacement", () =>
    Effect.gen(function*() {
      const { home, root } = yield* upgraded
      const old = { name: "a", dataDir: root, ...home.installed }
      yield* LocalState.settle(home, old, { final: true })
      assert.deepStrictEqual(yield* Effect.promise(() => ActiveRelease.read(root)), old)
    }))

  it.effect("can be moved", () =>
    Effect.gen(function*() {
      const { root } = yield* upgraded
      Fs.renameSync(root, `${root}2`)
      assert.deepInclude(yield* Effect.promise(() => ActiveRelease.read(`${root}2`)), {
        dataDir: `${root}2/next`,
        entry: `${root}2/programs/1.1.0/shoal.js`
      })
    }))
})
