import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as AssetIndex from "../../src/contract/AssetIndex.ts"

const digest = "0123456789abcdef".repeat(4)
const index: AssetIndex.Index = {
  entry: "a/code.mjs",
  parts: [{ digest, size: 10 }],
  files: [
    { path: "a/code.mjs", slices: [[0, 0, 4]] },
    { path: "bin/日本 \"x\".sh", slices: [[0, 4, 6]], executable: true },
    { path: "empty", slices: [] }
  ],
  platforms: ["linux-x64-glibc"]
}

describe("AssetIndex", () => {
  it("round-trips an index and recognizes ordinary bundles", () => {
    assert.deepStrictEqual(Result.getOrThrow(AssetIndex.decode(AssetIndex.encode(index))), index)
    assert.isUndefined(Result.getOrThrow(AssetIndex.decode(new TextEncoder().encode("export default () => 1"))))
    assert.isUndefined(Result.getOrThrow(AssetIndex.decode(new Uint8Array(0))))
  })

  it("throws an explanatory error when run without its assets", async () => {
    const url = `data:text/javascript;base64,${Buffer.from(AssetIndex.encode(index)).toString("base64")}`
    const error = await import(url).then(() => undefined, (cause: unknown) => cause)
    assert.match(String(error), /files beside its code, which need a node of a later release than 0\.1\.0/)
  })

  const bad: ReadonlyArray<readonly [string, Partial<AssetIndex.Index>, RegExp]> = [
    ["paths that leave the folder", { files: [{ path: "../x", slices: [] }] }, /relative path/],
    ["absolute paths", { files: [{ path: "/x", slices: [] }] }, /relative path/],
    ["paths with a backslash", { files: [{ path: "a\\..\\x", slices: [] }] }, /relative path/],
    ["an entry that is not there", { entry: "x" }, /entry point is missing/],
    ["a path twice", { files: [...index.files, ...index.files] }, /duplicate path/],
    [
      "a file that is a folder too",
      { files: [...index.files, { path: "a", slices: [] }] },
      /a is both a file and a directory/
    ],
    ["bytes beyond a part", { files: [{ path: "a/code.mjs", slices: [[0, 8, 3]] }] }, /outside the uploaded/],
    ["bytes of no part", { files: [{ path: "a/code.mjs", slices: [[1, 0, 1]] }] }, /outside the uploaded/],
    ["parts that are too large", { parts: [{ digest, size: AssetIndex.maxPartBytes + 1 }] }, /part is larger than/],
    [
      "too many bytes",
      { parts: Array.from({ length: 65 }, () => ({ digest, size: AssetIndex.maxPartBytes })) },
      /the limit is/
    ],
    [
      "files that are larger together than their parts",
      {
        parts: [{ digest, size: AssetIndex.maxPartBytes }],
        files: [{
          path: "a/code.mjs",
          slices: Array.from({ length: 65 }, () => [0, 0, AssetIndex.maxPartBytes] as const)
        }]
      },
      /the limit is/
    ],
    [
      "an index that is too long to be read at once",
      { platforms: ["x".repeat(AssetIndex.maxIndexBytes)] },
      /the limit is/
    ]
  ]
  for (const [what, change, message] of bad) {
    it(`refuses ${what}`, () => {
      const encoded = AssetIndex.encode({ ...index, entry: "a/code.mjs" })
      const head = Buffer.from(encoded).toString().split("{\"entry\"")[0] ?? ""
      const text = JSON.stringify({ ...index, ...change })
      const result = AssetIndex.decode(new TextEncoder().encode(head + text))
      assert.match(Result.isFailure(result) ? result.failure : "", message)
    })
  }

  it.prop("never throws on arbitrary data after the header", [Schema.String], ([text]) => {
    const head = Buffer.from(AssetIndex.encode(index)).toString().split("{\"entry\"")[0] ?? ""
    assert.isTrue(Result.isFailure(AssetIndex.decode(new TextEncoder().encode(head + text))))
  })
})
