import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { createHash, hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { vi } from "vitest"
import * as AssetPack from "../../src/bundler/AssetPack.ts"
import * as AssetIndex from "../../src/contract/AssetIndex.ts"
import * as Project from "./Project.ts"

const text = (seed: number, bytes: number): Buffer =>
  Buffer.from(createHash("shake128", { outputLength: bytes >> 1 }).update(String(seed)).digest("hex"))

const unpack = (assets: AssetPack.AssetPack) => {
  const index = Result.getOrThrow(AssetIndex.decode(assets.index, assets.parts.get))
  const parts = (index?.parts ?? []).map(({ digest }) => {
    const bytes = assets.parts.get(digest) ?? new Uint8Array(0)
    assert.strictEqual(hash("sha256", bytes), digest)
    return bytes
  })
  return new Map(
    index?.files.map(({ executable = false, path, slices }) => [path, {
      executable,
      bytes: Buffer.concat(
        slices.map(([at, start, length]) => parts[at]?.subarray(start, start + length) ?? Buffer.of())
      )
    }])
  )
}

describe("a large pack", () => {
  const files = [
    { path: "main.js", bytes: text(-1, 900_000), executable: true },
    { path: "empty", bytes: Buffer.alloc(0), executable: false },
    { path: "x1 日本\n.png", bytes: Buffer.alloc(300_000), executable: false },
    ...Array.from({ length: 12_000 }, (_, at) => ({
      path: `${at % 10 === 0 ? "src" : "node_modules"}/package-${at % 300}/lib/module-${at}.js`,
      bytes: text(at, at * 7919 % 2000),
      executable: at % 7 === 0
    }))
  ]
  const pack = (more: ReadonlyArray<AssetPack.Input> = []) =>
    AssetPack.pack({ source: "app", entry: "main.js", files: [...files, ...more] })
  const assets = pack()

  it("restores every file", () => {
    const restored = unpack(assets)
    assert.strictEqual(restored.size, files.length)
    for (const { bytes, executable, path } of files) {
      assert.isTrue(
        restored.get(path)?.bytes.equals(bytes) === true && restored.get(path)?.executable === executable,
        path
      )
    }
  })

  it("changes little of the data and the file list when a file is added", () => {
    const changed = pack([{ path: "src/a.js", bytes: text(0, 50), executable: false }])
    const added = [...changed.sizes].filter(([digest]) => !assets.sizes.has(digest))
    assert.isBelow(added.reduce((sum, [, size]) => sum + size, changed.index.length), 500_000)
  })

  it("never throws on a damaged file list, and never accepts an unsafe one", () => {
    const list = Buffer.from(AssetIndex.encodeList(
      ["a", "b/c", "b/d.e"].map((path, size) => ({ path, size, executable: size === 1 }))
    ))
    const parts = [list.length, 2, 0, 1].map((size) => ({ digest: "0".repeat(64), size }))
    for (let seed = 0; seed < 5000; seed++) {
      const [at = 0, pick = 0, other = 0, next = 0] = hash("sha256", String(seed), "buffer")
      const damaged = Buffer.from(list)
      damaged[at % list.length] = Buffer.from("./\\\0x 09ab\xff", "latin1")[pick % 11] ?? 0
      if (seed % 2 === 0) damaged[other % list.length] = next
      const index = Result.getOrUndefined(AssetIndex.expand({ entry: "a", parts, listParts: 1 }, [damaged]))
      for (const { path, slices } of index?.files ?? []) {
        assert.isTrue(AssetIndex.isPath(path), `seed ${seed}`)
        for (const [part, start, length] of slices) {
          assert.isTrue(part > 0 && start + length <= (parts[part]?.size ?? -1), `seed ${seed}`)
        }
      }
    }
  })

  it.live("reads files from disk on demand, and notices a change that keeps the size and modification time", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({ "main.js": "one", "data.bin": Buffer.alloc(34_000_000, 7) })
      vi.stubEnv("XDG_CACHE_HOME", Path.join(folder, "cache"))
      // Only files that have not changed for a while are cached.
      vi.spyOn(performance, "now").mockReturnValue(1e9)
      yield* Effect.addFinalizer(() => Effect.sync(() => vi.unstubAllEnvs().restoreAllMocks()))
      const main = Path.join(folder, "main.js")
      const inputs = ["main.js", "data.bin"].map((path) => ({ path, source: Path.join(folder, path) }))
      const packFolder = () => AssetPack.pack({ source: folder, entry: "main.js", files: inputs })
      Fs.utimesSync(main, 1, 1)
      const first = packFolder()
      assert.lengthOf(Fs.readdirSync(Path.join(folder, "cache/shoal/hashes")), 1)
      assert.deepStrictEqual(packFolder().index, first.index)
      Fs.writeFileSync(main, "two")
      Fs.utimesSync(main, 1, 1)
      assert.throws(() => unpack(first), /main\.js changed during the deploy/)
      assert.strictEqual(unpack(packFolder()).get("main.js")?.bytes.toString(), "two")
      Fs.truncateSync(Path.join(folder, "data.bin"), AssetIndex.maxBytes)
      assert.throws(packFolder, /is limited to 100000 files and 1024 MiB/)
    }).pipe(Effect.scoped))
})
