import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as PackageFile from "../../src/os/PackageFile.ts"

/** A folder with a bundle, and the package beside it as npm installs it. */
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

describe("a file that runs on its own", () => {
  it("is the one beside its source", () => {
    withBundle({ "Main.js": "" }, (folder) => {
      const beside = besideBundle(folder)
      assert.strictEqual(PackageFile.find("node/Main", beside).href, beside().href)
    })
  })

  it("is that of the installed package when the code was bundled, in each shape of the package", () => {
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

  it("is said to be missing, with the remedy, when no package is installed there", () => {
    withBundle({}, (folder) => {
      assert.throws(
        () => PackageFile.find("node/Main", besideBundle(folder)),
        /node\/Main\.js.*is not there: leave shoal out of the bundle \(esbuild: --external:shoal/
      )
    })
  })
})
