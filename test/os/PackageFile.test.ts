import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as PackageFile from "../../src/os/PackageFile.ts"

/** Creates a directory with an application bundle and an installed copy of the package. */
const withBundle = <A>(installed: Readonly<Record<string, string>>, use: (folder: string) => A): A => {
  const folder = Fs.realpathSync(Fs.mkdtempSync(Path.join(tmpdir(), "shoal-own-file-")))
  try {
    for (const [name, text] of Object.entries({ "bundle.mjs": "", ...installed })) {
      Fs.mkdirSync(Path.dirname(Path.join(folder, name)), { recursive: true })
      Fs.writeFileSync(Path.join(folder, name), text)
    }
    return use(folder)
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}

const besideBundle = (folder: string) => () => new URL("./Main.js", pathToFileURL(Path.join(folder, "bundle.mjs")))
const manifest = (main: unknown) =>
  JSON.stringify({ name: "shoal", exports: { ".": main, "./package.json": "./package.json" } })

describe("PackageFile.find", () => {
  it("prefers the file next to its source", () => {
    withBundle({ "Main.js": "" }, (folder) => {
      const beside = besideBundle(folder)
      assert.strictEqual(PackageFile.find("node/Main", beside).href, beside().href)
    })
  })

  it("falls back to the installed package when bundled, for each package layout", () => {
    for (
      const [main, file] of [
        [{ types: "./index.d.ts", default: "./index.js" }, "node/Main.js"],
        [{ types: "./dist/index.d.ts", default: "./dist/index.js" }, "dist/node/Main.js"],
        ["./src/index.ts", "src/node/Main.ts"]
      ] as const
    ) {
      const package_ = { "node_modules/shoal/package.json": manifest(main), [`node_modules/shoal/${file}`]: "" }
      withBundle(package_, (folder) => {
        const found = PackageFile.find("node/Main", besideBundle(folder))
        assert.strictEqual(found.href, pathToFileURL(Path.join(folder, "node_modules/shoal", file)).href)
      })
    }
  })

  it("explains the fix when the package is not installed", () => {
    withBundle({}, (folder) => {
      assert.throws(
        () => PackageFile.find("node/Main", besideBundle(folder)),
        /node\/Main\.js.*was bundled; leave shoal out of the bundle \(esbuild: --external:shoal/
      )
    })
  })
})
