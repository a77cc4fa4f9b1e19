import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entries from "../../src/build/Entries.ts"
import * as Published from "../../src/build/Published.ts"

const root = Path.resolve(import.meta.dirname, "../..")

interface Manifest {
  readonly [field: string]: unknown
  readonly bin: { readonly shoal: string }
  readonly exports: { readonly ".": { readonly types: string; readonly default: string } }
}
const clone: Manifest = JSON.parse(Fs.readFileSync(Path.join(root, "package.json"), "utf8"))
const published = (builtIn: "." | "dist"): Manifest => JSON.parse(Published.manifestText(root, builtIn))

describe("The published manifest", () => {
  it("preserves the fields that npm reads before preparing a git install", () => {
    const read = [
      "name",
      "version",
      "type",
      "engines",
      "bin",
      "dependencies",
      "peerDependencies",
      "peerDependenciesMeta",
      "optionalDependencies"
    ]
    for (const field of read) assert.deepStrictEqual(published("dist")[field], clone[field], field)
  })

  it("points to built files and has no lifecycle scripts", () => {
    assert.deepStrictEqual(published(".").exports["."], { types: "./index.d.ts", default: "./index.js" })
    assert.deepStrictEqual(published("dist").exports["."], { types: "./dist/index.d.ts", default: "./dist/index.js" })
    assert.strictEqual(published(".").bin.shoal, "./cli/shoal.js")
    assert.strictEqual(published("dist").bin.shoal, `./${Entries.launcher}`)
    for (const builtIn of [".", "dist"] as const) {
      for (const field of ["scripts", "devDependencies", "private"]) {
        assert.isUndefined(published(builtIn)[field], field)
      }
    }
  })
})
