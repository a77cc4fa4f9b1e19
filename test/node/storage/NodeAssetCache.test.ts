import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { onTestFinished, vi } from "vitest"
import type * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import * as CacheDirectory from "../../../src/node/storage/CacheDirectory.ts"
import * as NodeAssetCache from "../../../src/node/storage/NodeAssetCache.ts"
import { AssetCache } from "../../../src/platform/catalog/AssetCache.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const parts: Readonly<Record<string, Uint8Array>> = { one: Buffer.from("hello world"), two: Buffer.from("!") }
const index: AssetIndex.Index = {
  entry: "a.mjs",
  parts: [{ digest: "one", size: 11 }, { digest: "two", size: 1 }],
  files: [
    { path: "a.mjs", slices: [[0, 0, 5]] },
    { path: "deep/er/日本 b", slices: [[0, 6, 5], [1, 0, 1]], executable: true },
    { path: "deep/empty", slices: [] }
  ]
}
const read = (digest: string) => Effect.succeed(parts[digest] ?? Buffer.alloc(0))

const scratch = Effect.acquireRelease(
  Effect.sync(() => Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-folders-"))),
  (folder) => Effect.sync(() => Fs.rmSync(folder, { recursive: true }))
)

describe("NodeAssetCache", () => {
  it.live("unpacks read-only files, detects changes and removes them", () =>
    Effect.gen(function*() {
      const dir = yield* scratch
      yield* Effect.gen(function*() {
        const folders = yield* AssetCache
        yield* folders.make("x", index, read)
        const at = (path: string) => folders.location("x", path)
        assert.strictEqual(Fs.readFileSync(at("a.mjs"), "utf8"), "hello")
        assert.strictEqual(Fs.readFileSync(at("deep/er/日本 b"), "utf8"), "world!")
        assert.strictEqual(Fs.statSync(at("deep/empty")).size, 0)
        assert.strictEqual(Fs.statSync(at("a.mjs")).mode & 0o777, 0o400)
        assert.strictEqual(Fs.statSync(at("deep/er/日本 b")).mode & 0o777, 0o500)
        assert.isTrue(yield* folders.isWhole("x", index, read))
        Fs.rmSync(at("deep/empty"))
        assert.isFalse(yield* folders.isWhole("x", index, read))
        yield* folders.remove("x")
        assert.deepStrictEqual(Fs.readdirSync(Path.join(dir, "folders")), [])
      }).pipe(Effect.provide(NodeAssetCache.layer({ dir })))
    }).pipe(Effect.scoped))

  for (const count of [3, 1000]) {
    it.live(`links ${count} unchanged files to another version, and writes those that it lacks`, () =>
      Effect.gen(function*() {
        const folders = yield* Effect.provide(AssetCache, NodeAssetCache.layer({ dir: yield* scratch }))
        const files = Array.from({ length: count }, (_, at) => ({ path: `lib/${at}`, slices: [[0, 0, 5]] as const }))
        const first = { ...index, files }
        const second = { ...index, files: files.with(1, { path: "lib/1", slices: [[0, 6, 5]] as never }) }
        yield* folders.make("x", first, read)
        Fs.rmSync(folders.location("x", "lib/2"))
        yield* folders.make("y", second, read, { name: "x", index: first })
        assert.isTrue(yield* folders.isWhole("y", second, read))
        const links = ["lib/0", "lib/1", "lib/2"].map((path) => Fs.statSync(folders.location("y", path)).nlink)
        assert.deepStrictEqual(links, [2, 1, 1])
      }).pipe(Effect.scoped))
  }

  it.live("cleans up after a failed unpack and after a previous process", () =>
    Effect.gen(function*() {
      const dir = yield* scratch
      Fs.mkdirSync(Path.join(dir, "folders/old"), { recursive: true })
      Fs.writeFileSync(Path.join(dir, "folders/old/file"), "half")
      yield* Effect.gen(function*() {
        const folders = yield* AssetCache
        assert.isFalse(Fs.existsSync(Path.join(dir, "folders")))
        const failing = (digest: string) => digest === "two" ? Effect.fail("gone" as const) : read(digest)
        assert.strictEqual(yield* Effect.flip(folders.make("x", index, failing)), "gone")
        assert.deepStrictEqual(Fs.readdirSync(Path.join(dir, "folders")), [])
      }).pipe(Effect.provide(NodeAssetCache.layer({ dir })))
    }).pipe(Effect.scoped))
})

describe("with a hidden data directory", () => {
  const makeHome = Effect.map(scratch, (folder) => {
    const home = Fs.realpathSync(folder)
    vi.stubEnv("HOME", home)
    onTestFinished(() => void vi.unstubAllEnvs())
    Fs.mkdirSync(`${home}/.shoal/a`, { recursive: true })
    return { home, dir: `${home}/.shoal/a` }
  })

  it.live("the cache is in the home directory, and is cleared at both start and stop", () =>
    Effect.gen(function*() {
      const { dir, home } = yield* makeHome
      const leftovers = [
        `${dir}/folders/.work-abcdef`,
        `${CacheDirectory.locate({ dataDir: dir })}/folders/work-abcdef`
      ]
      for (const path of leftovers) Fs.mkdirSync(path, { recursive: true })
      yield* Effect.gen(function*() {
        const folders = yield* AssetCache
        assert.deepStrictEqual(leftovers.filter(Fs.existsSync), [])
        yield* folders.make("x", index, read)
        assert.match(Path.relative(home, folders.location("x", "a.mjs")), /^shoal-cache-\w+\/folders\/x\/a\.mjs$/)
        yield* Effect.promise(() => waitUntil("the old files are gone", () => Fs.readdirSync(dir).length === 0))
      }).pipe(Effect.provide(NodeAssetCache.layer({ dir })))
      assert.deepStrictEqual(Fs.readdirSync(home), [".shoal"])
    }).pipe(Effect.scoped))

  it.live("only the real path counts", () =>
    Effect.gen(function*() {
      const { dir, home } = yield* makeHome
      Fs.mkdirSync(`${home}/data`)
      Fs.symlinkSync(`${home}/data`, `${home}/.link`)
      Fs.symlinkSync(dir, `${home}/link`)
      assert.strictEqual(CacheDirectory.locate({ dataDir: `${home}/.link` }), `${home}/data`)
      assert.strictEqual(CacheDirectory.locate({ dataDir: `${home}/link` }), CacheDirectory.locate({ dataDir: dir }))
    }).pipe(Effect.scoped))

  it.live.each(["missing", "hidden", "granted", "holding a symlink"])(
    "a home directory that is %s is not used",
    (kind) =>
      Effect.gen(function*() {
        const { dir, home } = yield* makeHome
        if (kind === "holding a symlink") {
          const usual = CacheDirectory.locate({ dataDir: dir })
          Fs.rmdirSync(usual)
          Fs.symlinkSync(home, usual)
        } else if (kind !== "granted") vi.stubEnv("HOME", kind === "hidden" ? dir : `${home}/missing`)
        const grants = kind === "granted" ? [{ function: "shop", path: home }] : []
        const path = CacheDirectory.locate({ dataDir: dir, grants })
        Fs.rmdirSync(path)
        assert.notInclude(path, home)
        assert.notInclude(path, "/.")
      }).pipe(Effect.scoped)
  )
})
