import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as AssetIndex from "../../src/functions/AssetIndex.ts"
import * as Project from "./Project.ts"

const pathsOf = (bundled: Bundler.Bundled) => Project.indexOf(bundled).files.map(({ path }) => path).sort()

const site = {
  "package.json": "{}",
  "functions/site.ts": `import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { footer } from "../lib/footer.ts"
const views = join(import.meta.dirname, "views")
const read = (name: string): string => readFileSync(join(views, name + ".html"), "utf8")
export default () => [
  readFileSync(new URL("./page.html", import.meta.url), "utf8"), read("home"), readdirSync(views).length, footer()
]
`,
  "functions/page.html": "page",
  "functions/views/home.html": "home",
  "functions/views/deep/other.html": "other",
  "functions/unrelated.html": "no",
  "lib/footer.ts": `import { readFileSync } from "node:fs"
export const footer = () => readFileSync(\`\${__dirname}/footer #1.txt\`, "utf8")
`,
  "lib/footer #1.txt": "footer"
}

describe("AssetCollector", () => {
  it.live("includes exactly the files that the function reads, at the expected paths", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of(site)
      const bundled = yield* Bundler.bundle(Path.join(folder, "functions/site.ts"))
      assert.isTrue(bundled.isNeeded)
      assert.deepStrictEqual(pathsOf(bundled), [
        "functions/page.html",
        "functions/shoal-function.mjs",
        "functions/views/deep/other.html",
        "functions/views/home.html",
        "lib/footer #1.txt"
      ])
      Fs.rmSync(folder, { recursive: true })
      assert.deepStrictEqual(yield* Project.run(bundled), ["page", "home", 2, "footer"])
    }).pipe(Effect.scoped))

  it.live("omits files that only unused package code reads", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "used.ts": `import { Small } from "dep"\nexport default () => Small.value\n`,
        "node_modules/dep/package.json": `{ "main": "index.js", "type": "module", "sideEffects": false }`,
        "node_modules/dep/index.js": `export * as Small from "./small.js"\nexport * as Large from "./large.js"\n`,
        "node_modules/dep/small.js": `export const value = 42\n`,
        "node_modules/dep/large.js":
          `import { readFileSync } from "node:fs"\nexport const data = () => readFileSync(new URL("./data.txt", import.meta.url))\n`,
        "node_modules/dep/data.txt": "data"
      })
      const bundled = yield* Bundler.bundle(Path.join(folder, "used.ts"))
      assert.isUndefined(bundled.parcel)
    }).pipe(Effect.scoped))

  it.live("produces location-independent parts and reuses package parts after an edit", () =>
    Effect.gen(function*() {
      const files = (page: string) => ({
        ...site,
        "functions/page.html": page,
        "functions/site.ts": `${site["functions/site.ts"]}import "dep"\n`,
        "node_modules/dep/package.json": `{ "version": "1.2.3" }`,
        "node_modules/dep/index.js": `require("fs").readFileSync(require("path").join(__dirname, "data.txt"))`,
        "node_modules/dep/data.txt": "data"
      })
      const [a, b, c] = yield* Effect.forEach(
        ["page", "page", "other"],
        (page) =>
          Effect.flatMap(Project.of(files(page)), (folder) => Bundler.bundle(Path.join(folder, "functions/site.ts")))
      )
      const digests = (bundled: Bundler.Bundled | undefined) => [...bundled?.parcel?.parts.keys() ?? []]
      assert.lengthOf(digests(a), 2)
      assert.deepStrictEqual(a?.parcel?.index, b?.parcel?.index)
      assert.strictEqual(digests(a)[1], digests(c)[1])
      assert.notStrictEqual(digests(a)[0], digests(c)[0])
    }).pipe(Effect.scoped))

  it.live("lets packages find their own files: by __dirname, by createRequire, by require.resolve", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js":
          `import { style } from "old"\nimport { version } from "new"\nexport default async () => [style, version, await import("old/later.js").then((m) => m.default)]\n`,
        "node_modules/old/package.json": `{ "name": "old", "version": "1.0.0" }`,
        "node_modules/old/index.js": `"use strict"
const fs = require("fs"), path = require("path")
exports.style = fs.readFileSync(path.resolve(__dirname, "./assets/style.css"), "utf8")
`,
        "node_modules/old/later.js": `const worker = require.resolve("./worker.js")
module.exports = require("fs").readFileSync(worker, "utf8").includes("from the helper") && __filename.endsWith("later.js")
`,
        "node_modules/old/worker.js": `require("./helper.js")\n`,
        "node_modules/old/helper.js": `console.log("from the helper")\n`,
        "node_modules/old/assets/style.css": "p {}",
        "node_modules/new/package.json":
          `{ "name": "new", "version": "2.0.0", "type": "module", "exports": "./lib/index.js" }`,
        "node_modules/new/lib/index.js": `import { createRequire } from "node:module"
const require = createRequire(import.meta.url)
export const { version } = require("../package.json")
`
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.isFalse(bundled.isNeeded, "only packages ask for files")
      assert.deepStrictEqual(yield* Project.run(bundled), ["p {}", "2.0.0", true])
    }).pipe(Effect.scoped))

  it.live("includes companion files of compiled packages and default paths", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js": `import read from "compiled"\nexport default () => [read(), read.data()]\n`,
        "node_modules/compiled/package.json": `{ "main": "dist/index.js" }`,
        "node_modules/compiled/dist/index.js": `const fs = require("fs")
const path = require("path")
const here = __dirname + "/"
const locate = (name) => here + name
const folder = path.resolve(__dirname, process.env.NOT_SET_HERE || "../data/")
module.exports = () => fs.readFileSync(locate("code.wasm"), "utf8")
module.exports.data = () => fs.readFileSync(path.join(folder, "a.dat"), "utf8")
`,
        "node_modules/compiled/dist/code.wasm": "wasm",
        "node_modules/compiled/dist/other.js": "",
        "node_modules/compiled/data/a.dat": "data"
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.deepStrictEqual(yield* Project.run(bundled), ["wasm", "data"])
      assert.lengthOf(pathsOf(bundled), 3)
    }).pipe(Effect.scoped))

  it.live("ships native and external packages with their dependencies", () =>
    Effect.gen(function*() {
      const native = Buffer.concat([Buffer.from("cffaedfe0c000001", "hex"), Buffer.alloc(100)])
      const files = {
        "index.js": `import addon from "addon"\nimport plain from "plain"\nexport default () => [addon, plain]\n`,
        "node_modules/addon/package.json":
          `{ "dependencies": { "dep": "1" }, "optionalDependencies": { "gone": "1" } }`,
        "node_modules/addon/binding.gyp": "{}",
        "node_modules/addon/index.js":
          `module.exports = require("dep") + require("fs").readdirSync(__dirname + "/build/Release")`,
        "node_modules/addon/build/Release/addon.node": native,
        "node_modules/addon/node_modules/dep/package.json": "{}",
        "node_modules/addon/node_modules/dep/index.js": `module.exports = "inner "`,
        "node_modules/dep/package.json": "{}",
        "node_modules/dep/index.js": `module.exports = "outer "`,
        "node_modules/plain/package.json": `{ "dependencies": { "dep": "1" } }`,
        "node_modules/plain/index.js": `module.exports = require("dep") + "plain"`
      }
      const folder = yield* Project.of(files)
      const bundled = yield* Bundler.bundle(folder)
      assert.isTrue(bundled.isNeeded)
      assert.deepStrictEqual(Project.indexOf(bundled).platforms, ["darwin-arm64"])
      assert.notInclude(pathsOf(bundled), "node_modules/plain/index.js")
      assert.deepStrictEqual(yield* Project.run(bundled), ["inner addon.node", "outer plain"])
      const both = yield* Bundler.bundle(folder, { external: ["plain"] })
      assert.include(pathsOf(both), "node_modules/plain/index.js")
      assert.deepStrictEqual(yield* Project.run(both), ["inner addon.node", "outer plain"])
    }).pipe(Effect.scoped))

  it.live("does not restrict platforms for an optional native accelerator", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js": `import sockets from "sockets"\nexport default () => sockets\n`,
        "node_modules/sockets/package.json": "{}",
        "node_modules/sockets/index.js": `try { module.exports = require("fast") } catch { module.exports = "slow" }`,
        "node_modules/fast/package.json": "{}",
        "node_modules/fast/index.js": `module.exports = require("fs").readdirSync(__dirname + "/prebuilds").join()`,
        "node_modules/fast/prebuilds/mac.node": Buffer.concat([
          Buffer.from("cffaedfe0c000001", "hex"),
          Buffer.alloc(100)
        ])
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.isFalse(bundled.isNeeded)
      assert.isUndefined(Project.indexOf(bundled).platforms)
      assert.strictEqual(yield* Project.run(bundled), "mac.node")
    }).pipe(Effect.scoped))

  it.live("includes standalone add-ons for every platform and resolves them at runtime", () =>
    Effect.gen(function*() {
      const head = (hex: string) => Buffer.concat([Buffer.from(hex, "hex"), Buffer.alloc(100)])
      const folder = yield* Project.of({
        "index.js": `const load = {
  mac: () => require("./native/mac.node"),
  win: () => require("./native/win.node")
}
export default () => { try { return load.mac() } catch (error) { return error.message } }
`,
        "native/mac.node": head("cffaedfe0c000001"),
        "native/win.node": Buffer.concat([
          Buffer.from("4d5a", "hex"),
          Buffer.alloc(58),
          Buffer.from("4000000050450000648600", "hex"),
          Buffer.alloc(100)
        ])
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.deepStrictEqual(Project.indexOf(bundled).platforms, ["darwin-arm64", "win32-x64"])
      assert.deepStrictEqual(pathsOf(bundled), ["native/mac.node", "native/win.node", "shoal-function.mjs"])
      assert.match(String(yield* Project.run(bundled)), /shoal-laid-out-.*native.mac\.node/)
    }).pipe(Effect.scoped))

  it.live("rejects assets over the size limit and names the offending file", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js": `export default () => new URL("./data", import.meta.url)`,
        "data/a": "a"
      })
      for (const name of ["b", "c"]) {
        Fs.writeFileSync(Path.join(folder, "data", name), "")
        Fs.truncateSync(Path.join(folder, "data", name), AssetIndex.maxBytes / 2) // A sparse file.
      }
      const { message } = yield* Effect.flip(Bundler.bundle(folder))
      assert.match(message, /data\/c cannot be included: a function is limited to 256 MiB/)
    }).pipe(Effect.scoped))

  it.live("reports symlinks that are broken, circular or point outside the project", () =>
    Effect.gen(function*() {
      const outside = yield* Project.of({ "secret.txt": "secret" })
      const error = (link: string, target: string) =>
        Effect.gen(function*() {
          const folder = yield* Project.of({
            "package.json": "{}",
            "index.js": `export default () => new URL("./data", import.meta.url)`,
            "data/file.txt": ""
          })
          Fs.symlinkSync(target, Path.join(folder, link))
          return (yield* Effect.flip(Bundler.bundle(folder))).message
        })
      assert.match(
        yield* error("data/out", outside),
        /data\/out is a symlink that points outside .* replace the link with a copy of its target$/
      )
      assert.match(yield* error("data/self", "self"), /data\/self is a circular symlink: remove it$/)
      assert.match(yield* error("data/up", "."), /data\/up is a symlink to a parent directory, .*: remove the link$/)
      assert.match(yield* error("data/gone", "nothing"), /data\/gone is a broken symlink: remove it$/)
    }).pipe(Effect.scoped))
})
