import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { SourceMap } from "node:module"
import * as Os from "node:os"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Project from "./Project.ts"

/** Imports through a file, because `require` needs a real path. */
const importOf = async (code: Uint8Array) => {
  const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-bundle-"))
  try {
    // Strip the source map, or the test runner would look for its sources.
    const [text = ""] = Buffer.from(code).toString().split("\n//# sourceMappingURL=")
    Fs.writeFileSync(Path.join(folder, "bundle.mjs"), text)
    return await import(pathToFileURL(Path.join(folder, "bundle.mjs")).href)
  } finally {
    Fs.rmSync(folder, { recursive: true })
  }
}

const load = (code: Uint8Array) => Effect.promise(() => importOf(code))

const hello = {
  "hello.ts": `import { greet } from "./lib/greet.ts"
import { basename } from "node:path"
export default { fetch: (request: Request): string => greet(basename(request.url)) }
`,
  "lib/greet.ts": `export const greet = (name: string): string => \`hello \${name}\`\n`
}

describe("Bundler", () => {
  it.live("bundles TypeScript and its imports into a runnable module", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of(hello)
      const { code } = yield* Bundler.bundle(Path.join(folder, "hello.ts"))
      const module = yield* load(code)
      assert.strictEqual(module.default.fetch({ url: "http://x/ann" }), "hello ann")
    }).pipe(Effect.scoped))

  it.live("produces output that depends on the sources but not their location", () =>
    Effect.gen(function*() {
      const [a, b, c] = yield* Effect.all([
        Project.of(hello),
        Project.of(hello),
        Project.of({
          ...hello,
          "lib/greet.ts": `export const greet = (name: string): string => \`bye \${name}\`\n`
        })
      ])
      const [first, second, other] = yield* Effect.forEach(
        [a, b, c],
        (folder) =>
          Effect.map(Bundler.bundle(Path.join(folder, "hello.ts")), ({ code }) => Buffer.from(code).toString())
      )
      assert.strictEqual(first, second)
      assert.notStrictEqual(first, other)
    }).pipe(Effect.scoped))

  it.live("bundles a directory through its index or main file, including packages", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "one/index.js": `import { n } from "dep"\nexport default () => n\n`,
        "one/node_modules/dep/package.json": `{ "name": "dep", "main": "dep.cjs", "scripts": { "install": "exit 1" } }`,
        "one/node_modules/dep/dep.cjs": `exports.n = 41\n`,
        "two/package.json": `{ "main": "src/app.mjs" }`,
        "two/src/app.mjs": `export default () => 42\n`
      })
      const values = yield* Effect.forEach(["one", "two"], (name) =>
        Bundler.bundle(Path.join(folder, name)).pipe(
          Effect.flatMap(({ code }) => load(code)),
          Effect.map((module) => module.default())
        ))
      assert.deepStrictEqual(values, [41, 42])
    }).pipe(Effect.scoped))

  it.live("reports the location and cause of an error", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "syntax.ts": `export const a = 1\nexport default function( { return 1 }\n`,
        "file.ts": `import "./nope.ts"\nexport default () => 1\n`,
        "package.ts": `\nimport x from "no-such-package"\nexport default () => x\n`,
        "nothing.ts": `export const a = 1\n`,
        "text.txt": `hello`,
        "empty/readme.md": ``
      })
      const messages = yield* Effect.forEach(
        ["syntax.ts", "file.ts", "package.ts", "nothing.ts", "text.txt", "empty", "missing.ts"],
        (name) => Effect.map(Effect.flip(Bundler.bundle(Path.join(folder, name))), (error) => error.message)
      )
      assert.match(messages[0] ?? "", /syntax\.ts:2:35 Expected/)
      assert.match(messages[1] ?? "", /file\.ts:1:8 Could not resolve '\.\/nope\.ts'$/)
      assert.match(messages[2] ?? "", /package\.ts:2:15 Could not resolve 'no-such-package'/)
      assert.match(messages[3] ?? "", /nothing\.ts has no default export/)
      assert.match(messages[4] ?? "", /text\.txt is not a supported source file/)
      assert.match(messages[5] ?? "", /empty has no entry file/)
      assert.match(messages[6] ?? "", /missing\.ts does not exist/)
    }).pipe(Effect.scoped))

  it.live("supports dynamic imports of local and built-in modules", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "first.ts":
          `export default async () => [(await import("./later.ts")).value, (await import("node:path")).sep]\n`,
        "later.ts": `export const value: number = 42\n`
      })
      const { code, warnings } = yield* Bundler.bundle(Path.join(folder, "first.ts"))
      const module = yield* load(code)
      assert.deepStrictEqual(yield* Effect.promise(() => module.default()), [42, Path.sep])
      assert.deepStrictEqual(warnings, [])
    }).pipe(Effect.scoped))

  it.live("warns about missing optional packages and skips external ones", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "knexlike.js": `const drivers = require("drivers")\nmodule.exports = () => drivers.kind\n`,
        "node_modules/drivers/index.js": `exports.open = () => require("absent-driver")
try { exports.fast = require("absent-accelerator") } catch { exports.kind = "slow" }
exports.types = () => require("./dialect.js")
`,
        "node_modules/drivers/dialect.js": `const types = require("absent-types")\n`,
        "later.ts": `export default () => import("absent-later").catch(() => "not there")\n`,
        "now.js": `const { x } = require("absent-now/deep")\nexport default () => x\n`,
        "own.js": `export default () => require("./absent.js")\n`
      })
      const at = (name: string, external: ReadonlyArray<string> = []) =>
        Bundler.bundle(Path.join(folder, name), { external })
      const lazy = yield* at("knexlike.js")
      assert.strictEqual((yield* load(lazy.code)).default(), "slow")
      assert.deepStrictEqual(lazy.warnings.map(({ line, message }) => [line, message]), [
        [1, "Could not resolve 'absent-driver'"],
        [1, "Could not resolve 'absent-types'"]
      ])
      const later = yield* at("later.ts")
      assert.strictEqual(yield* Effect.promise(async () => (await importOf(later.code)).default()), "not there")
      assert.lengthOf(later.warnings, 1)
      assert.match((yield* Effect.flip(at("now.js"))).message, /now\.js:1:\d+ Could not resolve 'absent-now\/deep'/)
      assert.match((yield* Effect.flip(at("own.js"))).message, /own\.js:1:\d+ Could not resolve '\.\/absent\.js'/)
      assert.include(Buffer.from((yield* at("now.js", ["absent-now"])).code).toString(), `"absent-now/deep"`)
      assert.deepStrictEqual((yield* at("knexlike.js", ["absent-driver", "absent-types"])).warnings, [])
    }).pipe(Effect.scoped))

  it.live("imports files as text, WebAssembly or bytes, honoring import attributes", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "all.ts": `import add from "./add.wasm"
import page from "./page.html"
import query from "./query.sql"
import wide from "./wide.txt"
import readme from "./readme.md"
import blob from "./blob.bin"
import picture from "./picture.png"
import config from "./config.json"
import raw from "./page.html" with { type: "bytes" }
import poem from "./poem.dat" with { type: "text" }
import settings from "./settings.conf" with { type: "json" }
export default async () => {
  const later = await import("./picture.png", { with: { type: "text" } })
  const sum = new WebAssembly.Instance(add).exports.add(40, 2)
  return { sum, page, query, wide, readme, blob, picture, config, raw, poem, settings, later: later.default }
}
`,
        // exports add(i32, i32)
        "add.wasm": Buffer.from("AGFzbQEAAAABBwFgAn9/AX8DAgEABwcBA2FkZAAACgkBBwAgACABags=", "base64"),
        "page.html": `\ufeff<p title="a\\b">grüezi</p>\r\n`,
        "query.sql": "select 1",
        "wide.txt": Buffer.from("\ufeffbreit", "utf16le"),
        "readme.md": "# read",
        "blob.bin": Uint8Array.of(0, 255),
        "picture.png": "png",
        "config.json": `\ufeff{ "a": 1 }`,
        "poem.dat": "roses",
        "settings.conf": `[1]`
      })
      const { code } = yield* Bundler.bundle(Path.join(folder, "all.ts"))
      assert.deepStrictEqual(yield* Effect.promise(async () => (await importOf(code)).default()), {
        sum: 42,
        page: `<p title="a\\b">grüezi</p>\r\n`,
        query: "select 1",
        wide: "breit",
        readme: "# read",
        blob: Uint8Array.of(0, 255),
        picture: new TextEncoder().encode("png"),
        config: { a: 1 },
        raw: new TextEncoder().encode(`\ufeff<p title="a\\b">grüezi</p>\r\n`),
        poem: "roses",
        settings: [1],
        later: "png"
      })
    }).pipe(Effect.scoped))

  it.live("reports a file that does not match its import type", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "latin.ts": `import text from "./latin.txt"\nexport default () => text\n`,
        "latin.txt": Uint8Array.of(0x63, 0x61, 0x66, 0xe9),
        "wasm.ts": `import module from "./no.wasm"\nexport default () => module\n`,
        "no.wasm": "no",
        "type.ts": `import text from "./latin.txt" with { type: "css" }\nexport default () => text\n`,
        "gone.ts": `import text from "./gone.txt"\nexport default () => text\n`,
        "wide.ts": Buffer.from("\ufeffexport default () => 1", "utf16le")
      })
      const messages = yield* Effect.forEach(
        ["latin.ts", "wasm.ts", "type.ts", "gone.ts", "wide.ts"],
        (name) => Effect.map(Effect.flip(Bundler.bundle(Path.join(folder, name))), (error) => error.message)
      )
      assert.match(messages[0] ?? "", /latin\.txt is not UTF-8 text: save it as UTF-8, or import it with/)
      assert.match(messages[1] ?? "", /no\.wasm is not a WebAssembly module$/)
      assert.match(
        messages[2] ?? "",
        /type\.ts imports \.\/latin\.txt as "css", but only text, bytes and json are supported$/
      )
      assert.match(messages[3] ?? "", /gone\.ts:1:18 Could not resolve '\.\/gone\.txt'$/)
      assert.match(messages[4] ?? "", /wide\.ts is not UTF-8 text: save it as UTF-8$/)
    }).pipe(Effect.scoped))

  it.live("resolves a directory's entry like Node.js, falling back to TypeScript", () =>
    Effect.gen(function*() {
      const entry = (name: string) => `export default () => "${name}"\n`
      const manifest = (fields: object) => `\ufeff${JSON.stringify(fields)}`
      const folder = yield* Project.of({
        "bare/package.json": manifest({ main: "dist/server" }),
        "bare/dist/server.js": entry("bare"),
        "folder/package.json": manifest({ main: "./lib/" }),
        "folder/lib/index.js": entry("folder"),
        "exports/package.json": manifest({
          main: "old.js",
          exports: { "./other": "./old.js", ".": { types: "./new.d.ts", browser: "./old.js", import: "./new.js" } }
        }),
        "exports/old.js": entry("wrong"),
        "exports/new.js": entry("exports"),
        "string/package.json": manifest({ exports: "./only.mjs" }),
        "string/only.mjs": entry("string"),
        "unbuilt/package.json": manifest({ main: "src/app.js" }),
        "unbuilt/src/app.ts": entry("unbuilt"),
        "tsx/index.tsx": entry("tsx"),
        "jsx/index.jsx": entry("jsx"),
        "cts/index.cts": `const value: string = "cts"\nmodule.exports = () => value\n`,
        "plain.ts": entry("plain"),
        "started/package.json": manifest({
          main: "index.js",
          scripts: { start: "node --no-warnings ./bin/web" }
        }),
        "started/bin/web.js": entry("started"),
        "started/server.js": entry("wrong"),
        "usual/package.json": manifest({ main: "index.js" }),
        "usual/server.js": entry("usual"),
        "missing/package.json": manifest({ main: "dist/server.js" })
      })
      const names = ["bare", "folder", "exports", "string", "unbuilt", "tsx", "jsx", "cts", "plain", "started", "usual"]
      const found = yield* Effect.forEach(names, (name) =>
        Effect.map(
          Effect.flatMap(Bundler.bundle(Path.join(folder, name)), ({ code }) => load(code)),
          (module) => module.default()
        ))
      assert.deepStrictEqual(found, names)
      const { message } = yield* Effect.flip(Bundler.bundle(Path.join(folder, "missing")))
      assert.match(
        message,
        /missing is missing dist\/server\.js, the entry point listed in its package\.json: build the project first/
      )
    }).pipe(Effect.scoped))

  it.live("emits a source map with relative paths", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "src/entry.ts": `import { fail } from "../lib/fail.ts"\nimport dep from "dep"\nexport default [fail, dep]\n`,
        "lib/fail.ts":
          `interface Gone {\n  a: 1\n}\n\nexport const fail = (): never => { const x = 1; throw new Error("own") }\n`,
        "node_modules/dep/index.js": `// a comment\nmodule.exports = () => { const x = 1; throw new Error("dep") }\n`
      })
      const { code } = yield* Bundler.bundle(Path.join(folder, "src/entry.ts"))
      const text = Buffer.from(code).toString()
      assert.notInclude(text, folder)
      const encoded = /\n\/\/# sourceMappingURL=data:application\/json;base64,(\S+)\n$/.exec(text)?.[1] ?? ""
      const payload = JSON.parse(Buffer.from(encoded, "base64").toString())
      assert.notProperty(payload, "sourcesContent")
      const map = new SourceMap(payload)
      const placeOf = (found: string) => {
        const lines = text.split("\n")
        const line = lines.findIndex((line) => line.includes(found))
        const entry = map.findEntry(line, lines[line]?.indexOf(found) ?? 0)
        return "originalSource" in entry ? [entry.originalSource, entry.originalLine + 1] : []
      }
      assert.deepStrictEqual(placeOf(`new Error("own"`), ["../lib/fail.ts", 5])
      assert.deepStrictEqual(placeOf(`new Error("dep"`), ["../node_modules/dep/index.js", 2])
    }).pipe(Effect.scoped))

  it.live("lists every input file", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "entry.ts": `import { one } from "./lib/one.ts"\nimport dep from "dep"\nimport data from "./data.json"\n` +
          `export default () => new Response(one + dep + data)\n`,
        "lib/one.ts": `export const one = "1"\n`,
        "data.json": "{}",
        "unused.ts": "",
        "node_modules/dep/index.js": "module.exports = 1\n"
      })
      const { inputs } = yield* Bundler.bundle(Path.join(folder, "entry.ts"))
      assert.deepStrictEqual(inputs.map((file) => Path.relative(folder, file)).sort(), [
        "data.json",
        "entry.ts",
        "lib/one.ts",
        "node_modules/dep/index.js"
      ])
    }).pipe(Effect.scoped))

  it.live("keeps self-contained handlers in a worker, and says why others need a process", () =>
    Effect.gen(function*() {
      const handler = "module.exports = () => 1"
      const cases = {
        "plain.js": [`let count; count = 1; ${handler}`, /^worker: it is a self-contained handler/],
        "methods.js": ["export function GET() {}", /^worker/],
        "cron.js": ["export const scheduled = () => 1", /^worker/],
        "lambda.js": ["export const hello = async (event) => 1", /^worker/],
        "server.js": [`require("http").createServer().listen(3000)`, /^process: .* starts its own server/],
        "sqlite.js": [`require("node:sqlite"); ${handler}`, /^process: .* uses node:sqlite/],
        "zone.js": [`process.env.TZ = "UTC"; ${handler}`, /^process: .* uses process\.env\.TZ/],
        "sloppy.js": [`total = 7; ${handler}`, /^process: .* relies on sloppy mode/],
        "legacy.js": [`var await = 010; with (Math) ${handler}`, /^process/]
      } as const
      for (const [name, [source, expected]] of Object.entries(cases)) {
        const { reason, runtime } = yield* Bundler.bundle(Path.join(yield* Project.of({ [name]: source }), name))
        assert.match(`${runtime}: ${reason}`, expected, name)
      }
    }).pipe(Effect.scoped))

  it.live("preserves the names of classes that collide", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "src/a.ts": "export class Order {}",
        "src/index.ts": `import * as a from "./a"\nclass Order {}\nexport default () => [a.Order.name, Order.name]`
      })
      assert.deepStrictEqual((yield* load((yield* Bundler.bundle(folder)).code)).default(), ["Order", "Order"])
    }).pipe(Effect.scoped))

  it.live("asks for a compiler if there are standard decorators", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({ "index.ts": `const loud = (m) => m\nexport default class { @loud hi() {} }` })
      assert.match(
        (yield* Effect.flip(Bundler.bundle(folder))).message,
        /index\.ts:2:24 Standard decorators need .*esbuild/
      )
    }).pipe(Effect.scoped))

  it("names a function after its file or directory", () => {
    assert.strictEqual(Bundler.nameOf("a/Hello_World.ts"), "hello-world")
    assert.strictEqual(Bundler.nameOf("a/thumb/index.ts"), "thumb")
    assert.strictEqual(Bundler.nameOf("a/thumb"), "thumb")
    assert.strictEqual(Bundler.nameOf("a/日本.ts"), "")
  })
})
