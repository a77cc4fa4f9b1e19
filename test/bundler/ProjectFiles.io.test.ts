import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as AssetIndex from "../../src/contract/AssetIndex.ts"
import * as Project from "./Project.ts"

const { pathsOf } = Project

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

describe("ProjectFiles", () => {
  it.live("includes exactly the files that the function reads, at the expected paths", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of(site)
      const bundled = yield* Bundler.bundle(Path.join(folder, "functions/site.ts"))
      assert.strictEqual(bundled.runtime, "process")
      assert.deepStrictEqual(pathsOf(bundled), [
        "functions/page.html",
        "functions/site.ts",
        "functions/views/deep/other.html",
        "functions/views/home.html",
        "lib/footer #1.txt",
        "lib/footer.ts",
        "package.json"
      ])
      const worker = yield* Bundler.bundle(Path.join(folder, "functions/site.ts"), { runtime: "worker" })
      assert.isTrue(bundled.worksInWorker)
      Fs.rmSync(folder, { recursive: true })
      for (const each of [bundled, worker]) {
        assert.deepStrictEqual(yield* Project.run(each), ["page", "home", 2, "footer"])
      }
    }).pipe(Effect.scoped))

  it.live("emits decorator metadata for imported classes and interfaces", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
        "index.ts": `import { injectable, Clock as Time, Store, types } from "./lib"
@injectable class Shop { constructor(store: Store, time: Time) {} }
export const source = () => require("fs").readFileSync(__dirname + "/lib.ts")
export default () => types`,
        "lib.ts": `export interface Store {}
export class Clock {}
export const types: Array<string> = []
export const injectable = () => {}
Reflect.metadata = (_, all) => () => void types.push(...all.map(({ name }) => name))`
      })
      for (const runtime of ["worker", "process"] as const) {
        assert.deepStrictEqual(yield* Project.run(yield* Bundler.bundle(folder, { runtime })), ["Object", "Clock"])
      }
    }).pipe(Effect.scoped))

  it.live("runs code that was written for a bundler", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": `{ "type": "commonjs" }`,
        "tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true, "paths": { "@/*": ["./lib/*"] } } }`,
        "index.ts": `import "node:fs"
import { Color, type Shape } from "./lib/color"
import { named } from "@/named.js"
import { plain } from "./lib/plain"
import old, { late } from "old"
import * as all from "old"
import deep from "old/deep"
import page from "./page.html"
import raw from "./page.html" with { type: "bytes" }
import { port } from "./config.json"
@named class Order {}
export default () =>
  [Color.Red, Order.label, plain, old, late, all.late, deep, page, raw.length, port, __filename.slice(-8), require("./lib/legacy")]`,
        "lib/color.ts": `export enum Color { Red = "red" }\nexport interface Shape {}`,
        "lib/named.ts": `export const named = (target: any) => { target.label = target.name }`,
        "lib/plain.js": `export const plain = "plain"`,
        "lib/legacy.ts": `import type { Shape } from "./color"\nconst text: string = "legacy"\nmodule.exports = text`,
        "page.html": "\ufeffpage",
        "config.json": `\ufeff{ "port": 1 }`,
        "node_modules/old/package.json": "{}",
        "node_modules/old/index.js": `Object.assign(exports, { __esModule: true, default: "old", late: "late" })`,
        "node_modules/old/deep.js": `module.exports = "deep"`
      })
      assert.deepStrictEqual(
        yield* Project.run(yield* Bundler.bundle(folder)),
        ["red", "Order", "plain", "old", "late", "late", "deep", "page", 7, 1, "index.ts", "legacy"]
      )
    }).pipe(Effect.scoped))

  it.live("runs CommonJS files in a package that is marked as ES modules", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": `{ "type": "module" }`,
        "index.js": `module.exports = async () =>
  [require.main === module, require("./a.js"), (await import("./b.js")).default]`,
        "a.js": `module.exports = "a"`,
        "b.js": `module.exports = "b" + require("./a.js")`
      })
      assert.deepStrictEqual(yield* Project.run(yield* Bundler.bundle(folder)), [false, "a", "ba"])
    }).pipe(Effect.scoped))

  it.live("shares modules with code that is loaded at runtime, through linked packages", () =>
    Effect.gen(function*() {
      const store = "node_modules/.pnpm/one@1/node_modules/one"
      const folder = yield* Project.of({
        "package.json": `{ "type": "module" }`,
        "index.js": `import { readdirSync } from "node:fs"
import { join } from "node:path"
import { db } from "./db.js"
db.open = true
const routes = join(import.meta.dirname, "routes")
const load = (language) => import(\`./locales/\${language}.js\`)
export default async () => {
  const modules = await Promise.all([...readdirSync(routes).map((name) => import(join(routes, name))), load("de")])
  return modules.map((module) => module.default)
}`,
        "db.js": `export const db = { open: false }`,
        "routes/a.ts": `import { db } from "../db"\nexport default db.open as boolean`,
        "routes/b.cjs": `module.exports = require("one")`,
        "locales/de.js": `export default "de"`,
        [`${store}/package.json`]: "{}",
        [`${store}/index.js`]: "module.exports = 1"
      })
      Fs.symlinkSync(Path.join(folder, store), Path.join(folder, "node_modules/one"))
      const bundled = yield* Bundler.bundle(folder)
      assert.isFalse(bundled.worksInWorker)
      assert.deepStrictEqual(yield* Project.run(bundled), [true, 1, "de"])
    }).pipe(Effect.scoped))

  it.live("leaves out credentials and absolute paths that the code does not name", () =>
    Effect.gen(function*() {
      const outside = yield* Project.of({ "local.txt": "" })
      const folder = yield* Project.of({
        "package.json": "{}",
        "index.js": `const { readFileSync } = require("fs"), { join } = require("path")
module.exports = (name) => [join(__dirname, "data", name), readFileSync("${outside}/local.txt"), "tls.key"]`,
        "data/a.txt": "",
        "data/.env.local": "",
        "data/.git/config": "",
        "tls.key": ""
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.deepStrictEqual(pathsOf(bundled), ["data/a.txt", "index.js", "package.json", "tls.key"])
      assert.match(bundled.notices?.join("\n") ?? "", /^excluded .*\.env\.local\. .*\nthe deploy includes .*tls\.key$/)
    }).pipe(Effect.scoped))

  it.live("includes the dependencies that a computed name may load, but no files that only a package's pattern matches", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": `{ "dependencies": { "parser": "1" } }`,
        "index.js": `require("scan"); module.exports = () => require(require("./config.json").parser)`,
        "config.json": `{ "parser": "parser" }`,
        "private.js": "",
        "node_modules/parser/package.json": "{}",
        "node_modules/parser/index.js": `module.exports = "parsed"`,
        "node_modules/scan/package.json": `{ "type": "module" }`,
        "node_modules/scan/index.js": `import fs from "fs"\nimport path from "path"\nexport {} from "./types.js"
export default (name) => fs.readFileSync(path.join(process.cwd(), name + ".js"))`,
        "node_modules/scan/types.js": ""
      })
      const bundled = yield* Bundler.bundle(Path.join(folder, "index.js"))
      assert.notInclude(pathsOf(bundled), "private.js")
      assert.strictEqual(yield* Project.run(bundled), "parsed")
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
      assert.isUndefined(bundled.assets)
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
      const digests = (bundled: Bundler.Bundled | undefined) => [...bundled?.assets?.parts.keys() ?? []]
      assert.lengthOf(digests(a), 2)
      assert.deepStrictEqual(a?.assets?.index, b?.assets?.index)
      assert.strictEqual(digests(a)[0], digests(c)[0])
      assert.notStrictEqual(digests(a)[1], digests(c)[1])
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
module.exports = require(worker) === "from the helper" && __filename.endsWith("later.js")
`,
        "node_modules/old/worker.js": `module.exports = require("./helper.js")\n`,
        "node_modules/old/helper.js": `module.exports = "from the helper"\n`,
        "node_modules/old/assets/style.css": "p {}",
        "node_modules/new/package.json":
          `{ "name": "new", "version": "2.0.0", "type": "module", "exports": "./lib/index.js" }`,
        "node_modules/new/lib/index.js": `import { createRequire } from "node:module"
const require = createRequire(import.meta.url)
export const { version } = require("../package.json")
`
      })
      const bundled = yield* Bundler.bundle(folder)
      const worker = yield* Bundler.bundle(folder, { runtime: "worker" })
      for (const each of [bundled, worker]) assert.deepStrictEqual(yield* Project.run(each), ["p {}", "2.0.0", true])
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
      assert.deepStrictEqual(Project.indexOf(bundled).platforms, ["darwin-arm64"])
      assert.deepStrictEqual(yield* Project.run(bundled), ["inner addon.node", "outer plain"])
      const both = yield* Bundler.bundle(folder, { external: ["plain"], runtime: "worker" })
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
      assert.deepStrictEqual(pathsOf(bundled), ["index.js", "native/mac.node", "native/win.node"])
      assert.match(String(yield* Project.run(bundled)), /shoal-sources-.*native.mac\.node/)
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
      assert.match(message, /data\/c cannot be included: a function is limited to 1024 MiB/)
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
      assert.match(yield* error("data/gone", "nothing"), /data\/gone is a broken symlink: remove it$/)
    }).pipe(Effect.scoped))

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
        "node_modules/dotenv/config.js",
        "node_modules/dotenv/package.json",
        "node_modules/static/index.js",
        "node_modules/static/package.json",
        "package.json",
        "public/index.html",
        "src/app.js",
        "src/settings.json",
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
      assert.deepStrictEqual(pathsOf(bundled), ["app.js", "data.txt", "package.json"])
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
      assert.deepStrictEqual(pathsOf(bundled), ["index.js", "package.json", "small.txt"])
      assert.match(bundled.notices?.join() ?? "", /^excluded .*uploads, .*links: too large/)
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
