import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Launch from "../../../../src/contract/Launch.ts"
import * as NodeAssetCache from "../../../../src/node/storage/NodeAssetCache.ts"
import { AssetCache } from "../../../../src/platform/catalog/AssetCache.ts"
import { WorkDirectories } from "../../../../src/runtime/executor/process/WorkDirectories.ts"
import * as Project from "../../../bundler/Project.ts"

const launch = JSON.stringify({ entry: "main.js", links: { "lib/link": "lib/kept.js" }, directories: ["lib/tmp"] })

/** Builds an index in which each file is a part, named after its content. */
const indexOf = (files: Readonly<Record<string, string>>) => {
  const entries = Object.entries({ ...files, [Launch.fileName]: launch })
  return {
    entry: Launch.fileName,
    parts: entries.map(([, text]) => ({ digest: text, size: text.length })),
    files: entries.map(([path, text], at) => ({ path, slices: [[at, 0, text.length] as const] }))
  }
}

const contentsOf = (root: string) =>
  Fs.readdirSync(root, { recursive: true, encoding: "utf8" }).sort().map((path) => {
    const stats = Fs.lstatSync(Path.join(root, path))
    return [path, stats.mode, stats.isDirectory() ? "" : Fs.readFileSync(Path.join(root, path), "utf8")]
  })

const identityOf = (root: string) => {
  const { ctimeMs, ino } = Fs.statSync(Path.join(root, "lib/kept.js"))
  return { ctimeMs, ino }
}

const one = { "main.js": "1", "lib/kept.js": "kept", "lib/a": "aa", "lib/b": "b", "lib/c": "c", "lib/d/e": "e" }
const two = { "main.js": "2", "lib/kept.js": "kept", "lib/a": "zz", "lib/b/now-a-directory": "b", "lib/d": "file" }

const setUp = Effect.gen(function*() {
  const dir = yield* Project.of({})
  const cache = yield* Effect.provide(AssetCache, NodeAssetCache.layer({ dir }))
  const read = (digest: string) => Effect.succeed(Buffer.from(digest))
  yield* cache.make("one", indexOf(one), read)
  yield* cache.make("two", indexOf(two), read, { name: "one", index: indexOf(one) })
  const directories = yield* Effect.acquireRelease(
    Effect.sync(() => new WorkDirectories()),
    (made) => Effect.promise(() => made.close())
  )
  return { dir, directories, sources: [cache.location("one", ""), cache.location("two", "")] as const }
})

describe("WorkDirectories", () => {
  it.live("undoes everything that an instance did before reusing its files", () =>
    Effect.flatMap(setUp, ({ dir, directories, sources: [source] }) =>
      Effect.promise(async () => {
        const root = await directories.take(source, "app")
        const [clean, identity] = [contentsOf(root), identityOf(root)]
        const at = (path: string) => Path.join(root, path)
        const { atime, mtime } = Fs.statSync(at("lib/a"))
        Fs.writeFileSync(at("lib/a"), "xx")
        Fs.utimesSync(at("lib/a"), atime, mtime)
        Fs.chmodSync(at("lib/b"), 0o777)
        Fs.rmSync(at("lib/c"))
        Project.write(root, { "upload": "private", "lib/tmp/session": "private" })
        Project.write(dir, { "outside/other": "untouched" })
        Fs.rmSync(at("lib/d"), { recursive: true })
        Fs.symlinkSync(Path.join(dir, "outside"), at("lib/d"))
        await directories.release(root)
        assert.isFalse(Fs.existsSync(root))
        const next = await directories.take(source, "app")
        assert.deepStrictEqual(contentsOf(next), clean)
        assert.deepStrictEqual(identityOf(next), identity)
        assert.deepStrictEqual(Fs.readdirSync(Path.join(dir, "outside")), ["other"])
      })).pipe(Effect.scoped))

  it.live("patches a spare for the function's next version, but not for another function", () =>
    Effect.flatMap(setUp, ({ directories, sources: [first, second] }) =>
      Effect.promise(async () => {
        const root = await directories.take(first, "app")
        const identity = identityOf(root)
        await directories.release(root)
        const fresh = await directories.take(second, "other")
        assert.notDeepEqual(identityOf(fresh), identity)
        const patched = await directories.take(second, "app")
        assert.deepStrictEqual(identityOf(patched), identity)
        assert.deepStrictEqual(contentsOf(patched), contentsOf(fresh))
        assert.strictEqual(Fs.readFileSync(Path.join(patched, "lib/a"), "utf8"), "zz")
      })).pipe(Effect.scoped))

  it.live("starts afresh if an instance deleted its directory, and leaves nothing behind", () =>
    Effect.flatMap(setUp, ({ dir, directories, sources: [source] }) =>
      Effect.promise(async () => {
        const root = await directories.take(source, "app")
        const clean = contentsOf(root)
        Fs.rmSync(root, { recursive: true })
        await directories.release(root)
        const next = await directories.take(source, "app")
        assert.deepStrictEqual(contentsOf(next), clean)
        await directories.release(next)
        await directories.close()
        assert.deepStrictEqual(Fs.readdirSync(Path.join(dir, "folders")).sort(), ["one", "two"])
      })).pipe(Effect.scoped))
})
