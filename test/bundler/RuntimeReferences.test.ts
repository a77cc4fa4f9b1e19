import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as AssetIndex from "../../src/functions/AssetIndex.ts"
import * as Project from "./Project.ts"

const pathsOf = (bundled: Bundler.Bundled) => Project.indexOf(bundled).files.map(({ path }) => path).sort()

describe("RuntimeReferences", () => {
  it.live("includes only the files referenced relative to the working directory", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": "{}",
        "src/app.js": `import fs, { readFileSync } from "node:fs"
import { readFile } from "node:fs/promises"
import { join, resolve } from "node:path"
import { serveStatic } from "static"
import "dotenv/config"
const settings = process.env.SETTINGS ?? "settings.json"
export default async () => [
  readFileSync("./data.txt", "utf8"),
  fs.readFileSync(settings, "utf8"),
  await readFile(join(process.cwd(), "texts", "a.txt"), "utf8"),
  serveStatic("public")("index.html"),
  process.argv[2] === "test",
  globalThis.loaded,
  resolve("written.txt") === join(process.cwd(), "written.txt")
]
`,
        "src/settings.json": "settings",
        ".env": "A=a",
        "data.txt": "data",
        "texts/a.txt": "a",
        "public/index.html": "index",
        "test/a.txt": "no",
        "node_modules/dotenv/package.json": "{}",
        "node_modules/dotenv/config.js":
          `globalThis.loaded = require("fs").readFileSync(require("path").resolve(process.cwd(), ".env"), "utf8")`,
        "node_modules/static/package.json": "{}",
        "node_modules/static/index.js": `const { statSync, readFileSync } = require("fs")
exports.serveStatic = (root) => (name) => {
  const path = require("path").resolve(root, name)
  return statSync(path).isFile() && readFileSync(path, "utf8")
}
`
      })
      const bundled = yield* Bundler.bundle(Path.join(folder, "src/app.js"))
      assert.deepStrictEqual(pathsOf(bundled), [
        ".env",
        "data.txt",
        "public/index.html",
        "src/settings.json",
        "src/shoal-function.mjs",
        "texts/a.txt"
      ])
      assert.deepStrictEqual(yield* Project.run(bundled), ["data", "settings", "a", "index", false, "A=a", true])
    }).pipe(Effect.scoped))

  it.live("ignores paths outside the project", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "own/package.json": "{}",
        "own/app.js": `export default () => ["./data.txt", "../other/a.txt"]`,
        "own/data.txt": "data",
        "other/a.txt": "no"
      })
      const bundled = yield* Bundler.bundle(Path.join(folder, "own/app.js"))
      assert.deepStrictEqual(pathsOf(bundled), ["data.txt", "shoal-function.mjs"])
    }).pipe(Effect.scoped))

  it.live("skips guessed paths that are too large or link outside the project", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": "{}",
        "index.js": `export default () => ["./uploads", "links/", "./small.txt"]`,
        "small.txt": "",
        "uploads/film": "",
        "links/file": ""
      })
      Fs.truncateSync(Path.join(folder, "uploads/film"), AssetIndex.maxBytes + 1) // A sparse file.
      Fs.symlinkSync("/", Path.join(folder, "links/out"))
      const bundled = yield* Bundler.bundle(folder)
      assert.deepStrictEqual(pathsOf(bundled), ["shoal-function.mjs", "small.txt"])
      assert.isFalse(bundled.isNeeded, "nodes of release 0.1.0 run it as before")
    }).pipe(Effect.scoped))

  it.live("includes view engines, transports, drivers and external packages", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js": `import web from "web"
import orm from "orm"
web.set("view engine", "engine")
export default () => [web.render("page.other"), web.load({ target: "transport" }.target), orm("driver"), web.load("told")]
`,
        "node_modules/web/package.json": "{}",
        "node_modules/web/index.js": `const settings = {}
exports.set = (name, value) => settings[name] = value
exports.load = (name) => require(name)
exports.render = (name) => exports.load(settings["view engine"]) + exports.load(name.split(".")[1])
`,
        "node_modules/orm/package.json":
          `{ "peerDependenciesMeta": { "driver": { "optional": true }, "gone": { "optional": true } } }`,
        "node_modules/orm/index.js": `module.exports = (name) => require(name)`,
        ...Object.fromEntries(
          ["engine", "other", "transport", "driver", "told", "unused"].flatMap((name) => [
            [`node_modules/${name}/package.json`, "{}"],
            [`node_modules/${name}/index.js`, `module.exports = "${name} "`]
          ])
        )
      })
      const bundled = yield* Bundler.bundle(folder, { external: ["told"] })
      assert.notInclude(pathsOf(bundled).join(), "unused")
      assert.deepStrictEqual(yield* Project.run(bundled), ["engine other ", "transport ", "driver ", "told "])
    }).pipe(Effect.scoped))

  it.live("includes a module's own directory if it is used as a whole", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "index.js": `import assets from "assets"
import { readFileSync } from "node:fs"
const serve = { static: (root) => (name) => readFileSync(root + "/" + name, "utf8") }
export default () => [readFileSync(assets() + "/style.css", "utf8"), serve.static(import.meta.dirname)("page.html")]
`,
        "page.html": "page",
        "node_modules/assets/package.json": "{}",
        "node_modules/assets/index.js": `module.exports = () => require("path").resolve(__dirname)`,
        "node_modules/assets/style.css": "p {}"
      })
      assert.deepStrictEqual(yield* Project.run(yield* Bundler.bundle(folder)), ["p {}", "page"])
    }).pipe(Effect.scoped))
})
