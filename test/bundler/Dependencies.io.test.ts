import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Project from "./Project.ts"

const { installed, pathsOf } = Project
const { PATH } = process.env
const server = `require("node:http").createServer().listen(process.env.PORT)`
const manifest = (fields: object = {}): string => JSON.stringify({ scripts: { start: "node server.js" }, ...fields })

describe("Dependencies", () => {
  it.live("deploys the project's files and the packages that it declares or imports", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": manifest({
          dependencies: { a: "1", gone: "1" },
          devDependencies: { imported: "1", lint: "1" }
        }),
        "server.js": `require("imported"); ${server}`,
        "migrations/1.js": "",
        ".next/cache/large": "",
        "dev.log": "",
        ...Object.assign({}, ...["a", "b", "driver", "imported", "lint", "typescript"].map((name) => installed(name))),
        "node_modules/a/package.json": JSON.stringify({
          dependencies: { b: "1" },
          peerDependenciesMeta: { driver: { optional: true }, typescript: { optional: true } },
          description: "A manifest may be large. ".repeat(10_000)
        }),
        "node_modules/a/index.d.ts": "",
        "node_modules/a/dist/node_modules/vendored/index.js": ""
      })
      const bundled = yield* Bundler.bundle(folder)
      assert.deepStrictEqual(pathsOf(bundled).filter((path) => !path.endsWith("package.json")), [
        "migrations/1.js",
        "node_modules/a/dist/node_modules/vendored/index.js",
        ...["a", "b", "driver", "imported"].map((name) => `node_modules/${name}/index.js`),
        "server.js"
      ])
      assert.match(bundled.notices?.join() ?? "", /not installed .*: gone\./)
    }).pipe(Effect.scoped))

  it.live("leaves out Shoal's copy of its source, but no other package's", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": manifest({ dependencies: { other: "1", shoal: "1" } }),
        "server.js": server,
        "node_modules/shoal/package.json": JSON.stringify({ name: "shoal", bin: { shoal: "cli.js" } }),
        "node_modules/shoal/dist/src/index.ts": "",
        "node_modules/other/package.json": "{}",
        "node_modules/other/dist/src/index.js": ""
      })
      const paths = pathsOf(yield* Bundler.bundle(folder)).filter((path) => path.includes("dist/"))
      assert.deepStrictEqual(paths, ["node_modules/other/dist/src/index.js"])
    }).pipe(Effect.scoped))

  it.live("deploys a member of a pnpm workspace with its links and the other members' files", () =>
    Effect.gen(function*() {
      const store = (name: string) => `node_modules/.pnpm/${name}@1/node_modules/${name}`
      const folder = yield* Project.of({
        "pnpm-workspace.yaml": "packages:\r\n  # apps\r\n  - 'apps/*'\r\nallowBuilds:\r\n  - other\r\n",
        "apps/api/package.json": manifest({ dependencies: { a: "1", b: "1" } }),
        "apps/api/server.js": `module.exports = () => require("a"); () => ${server}`,
        "apps/web/package.json": `{ "dependencies": { "c": "1" } }`,
        "apps/web/dist/index.html": "",
        [`${store("a")}/index.js`]: `module.exports = require("b")`,
        [`${store("b")}/index.js`]: `module.exports = "undeclared"`,
        ...Object.fromEntries(["a", "b", "c"].map((name) => [`${store(name)}/package.json`, "{}"]))
      })
      const links = { "apps/api": ["a", "b"], "apps/web": ["c"], "node_modules/.pnpm": ["a", "b", "c"] }
      for (const [from, names] of Object.entries(links)) {
        Fs.mkdirSync(Path.join(folder, from, "node_modules"))
        for (const name of names) {
          Fs.symlinkSync(Path.join(folder, store(name)), Path.join(folder, from, "node_modules", name))
        }
      }
      const bundled = yield* Bundler.bundle(Path.join(folder, "apps/api"))
      assert.include(pathsOf(bundled), "apps/web/dist/index.html")
      assert.notInclude(pathsOf(bundled).join(), "c@1")
      assert.strictEqual(yield* Project.run(bundled), "undeclared")
    }).pipe(Effect.scoped))

  it.live("warns about ignored databases and uploads until they are listed or excluded", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": manifest(),
        "server.js": server,
        ".gitignore": "\ufeff*.db\r\n!seed.db\r\n/public/uploads/*\r\ndist/\r\n",
        "data/app.db": "",
        "seed.db": "",
        "public/uploads/.gitkeep": "",
        "public/uploads/a.png": "",
        "dist/media/font.woff": ""
      })
      const notices = (options: Bundler.Options) =>
        Effect.map(Bundler.bundle(folder, options), ({ notices = [] }) => notices.join().replaceAll(`${folder}/`, ""))
      assert.match(yield* notices({}), /Git ignores: data\/app\.db, public\/uploads\/a\.png\. .*"!data\/app\.db"/)
      const [files, excluded] = [[Path.join(folder, "data")], [Path.join(folder, "public/**/*.png")]]
      assert.strictEqual(yield* notices({ files, excluded }), "")
    }).pipe(Effect.scoped))

  it.live("names every other ignored path, but not build output", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({
        "package.json": manifest(),
        "server.js": `require("./lib/compiled.js"); ${server}`,
        ".gitignore": "backup\n*.sql\nlib\ndist\nnode_modules\n",
        "backup/customers.sql": "",
        "backup/orders.csv": "",
        "notes/.gitignore": "*\n!.gitignore\n!kept.md",
        "notes/kept.md": "",
        "notes/todo.md": "",
        "lib/compiled.js": "",
        "lib/compiled.js.map": "",
        "dist/schema.sql": ""
      })
      const { notices = [] } = yield* Bundler.bundle(folder)
      assert.match(notices.join().replaceAll(`${folder}/`, ""), /files that Git ignores: backup, notes\/todo\.md\. /)
    }).pipe(Effect.scoped))

  it.live("skips a broken symlink that nothing refers to", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({ "package.json": manifest(), "server.js": server })
      Fs.symlinkSync("nothing", Path.join(folder, "result"))
      assert.match((yield* Bundler.bundle(folder)).notices?.join() ?? "", /^excluded .*result: /)
    }).pipe(Effect.scoped))

  it.live("makes a Python virtual environment work in another directory", () =>
    Effect.gen(function*() {
      const folder = yield* Project.of({ "src/own.py": "name = 'own'" })
      execFileSync("python3", ["-m", "venv", "--without-pip", ".venv"], { cwd: folder })
      const [site = ""] = Fs.globSync(".venv/lib/*/site-packages", { cwd: folder })
      Project.write(folder, {
        [`${site}/installed.py`]: "name = 'installed'",
        [`${site}/editable.pth`]: `${folder}/src\n`,
        ".venv/bin/tool": `#!${folder}/.venv/bin/python3\nimport installed, own\nprint(installed.name, own.name)\n`
      })
      const run = Effect.fnUntraced(function*() {
        const bundled = yield* Bundler.bundle(folder, { procfile: new Map([["web", "tool"]]) })
        assert.deepStrictEqual(Project.launchOf(bundled).path, [".venv/bin"])
        const root = yield* Project.of(Project.filesOf(bundled))
        for (const { executable, path } of Project.indexOf(bundled).files) {
          if (executable === true) Fs.chmodSync(Path.join(root, path), 0o755)
        }
        Project.write(root, { "src/own.py": "name = 'moved'" })
        const env = { PATH: `${root}/.venv/bin:${PATH}` }
        return spawnSync("tool", { env, encoding: "utf8" })
      })
      assert.strictEqual((yield* run()).stdout, "installed moved\n")
      Project.write(folder, { [`${site}/fast.cpython-39-plan9.so`]: "" })
      assert.match(
        (yield* run()).stderr,
        /environment was ignored, because it needs Python 3\.\d+ \(cpython-39-plan9\)/
      )
    }).pipe(Effect.scoped))
})
