import { assert, describe, it } from "@effect/vitest"
import { createHash } from "node:crypto"
import * as AssetPack from "../../src/bundler/AssetPack.ts"
import * as Project from "./Project.ts"

/** Returns pseudorandom text. */
const text = (seed: number, bytes: number): Buffer =>
  Buffer.from(createHash("shake128", { outputLength: bytes >> 1 }).update(String(seed)).digest("hex"))

const pack = (files: Readonly<Record<string, Buffer>>): AssetPack.AssetPack =>
  AssetPack.pack({
    source: "app",
    entry: "main.js",
    files: Object.entries(files).map(([path, bytes]) => ({ path, bytes, executable: false }))
  })

describe("AssetPack", () => {
  const files = {
    "main.js": text(-1, 5_000_000),
    "empty": Buffer.alloc(0),
    "zeros": Buffer.alloc(1_500_000),
    ...Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`lib/${at}.js`, text(at, at * 7919 % 20_000)]))
  }
  const assets = pack(files)

  it("restores every file", () => {
    const restored = Project.filesOf({ assets })
    assert.sameMembers(Object.keys(restored), Object.keys(files))
    for (const [path, bytes] of Object.entries(files)) assert.isTrue(restored[path]?.equals(bytes), path)
  })

  it("changes few parts when a line is inserted or a file is added", () => {
    const main = files["main.js"]
    const insert = (at: number) => ({
      "main.js": Buffer.concat([main.subarray(0, at), Buffer.from("x\n"), main.subarray(at)])
    })
    for (const change of [insert(0), insert(2_345_678), { "lib/0.css": text(0, 500) }]) {
      const added = [...pack({ ...files, ...change }).sizes].filter(([digest]) => !assets.sizes.has(digest))
      assert.isBelow(added.reduce((sum, [, size]) => sum + size, 0), 600_000, Object.keys(change)[0])
    }
  })
})
