import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Project from "./Project.ts"

const dependingOn = (name: string): string => `\ufeff${JSON.stringify({ devDependencies: { [name]: "1" } })}\r\n`

/** Creates a project named `shop`. */
const shop = (files: Record<string, string>) =>
  Effect.map(
    Project.of(Object.fromEntries(Object.entries(files).map(([path, text]) => [`shop/${path}`, text]))),
    (folder) => Path.join(folder, "shop")
  )

describe("Frameworks", () => {
  it.live("completes a Next.js build with its static files, given the project or the output", () =>
    Effect.gen(function*() {
      const project = yield* shop({
        "package.json": dependingOn("next"),
        "public/logo.svg": "",
        ".next/static/app.js": "",
        ".next/standalone/server.js": "",
        ".next/standalone/.env": "A=1",
        ".next/standalone/.next/required-server-files.json": "{}"
      })
      for (const path of [".", ".next/standalone", ".next/standalone/server.js"]) {
        const bundled = yield* Bundler.bundle(Path.join(project, path))
        assert.deepStrictEqual([bundled.runtime, bundled.name], ["process", "shop"])
        assert.deepStrictEqual(bundled.options, { hashedAssets: { directory: ".next/static", path: "/_next/static" } })
        assert.deepStrictEqual(
          Project.pathsOf(bundled),
          [".next/required-server-files.json", ".next/static/app.js", "public/logo.svg", "server.js"]
        )
      }
    }).pipe(Effect.scoped))

  it.live("deploys Nitro's public files even if only the entry is named", () =>
    Effect.gen(function*() {
      const project = yield* shop({
        ".output/nitro.json": "{}",
        ".output/server/index.mjs": "",
        ".output/public/a.css": ""
      })
      assert.include(
        Project.pathsOf(yield* Bundler.bundle(Path.join(project, ".output/server/index.mjs"))),
        "public/a.css"
      )
    }).pipe(Effect.scoped))

  it.live("deploys a Vite project's build as a single-page app, without private files", () =>
    Effect.gen(function*() {
      const project = yield* shop({
        "package.json": dependingOn("vite"),
        "index.html": `<script type="module" src="/main.js"></script>`,
        "main.js": "",
        "dist/index.html": "",
        "dist/.env": "",
        "dist/tls.key": "",
        "dist/prod.env": "",
        "dist/vars": "",
        "dist/function.json": "{}",
        "dist/.well-known/security.txt": ""
      })
      const bundled = yield* Bundler.bundle(project, { envFiles: [Path.join(project, "dist/vars")] })
      assert.deepStrictEqual([bundled.runtime, bundled.style, bundled.name], ["static", "spa", "shop"])
      assert.deepStrictEqual(Project.pathsOf(bundled), [".well-known/security.txt", "index.html"])
      Fs.symlinkSync(yield* Project.of({ "secret.txt": "" }), Path.join(project, "dist/out"))
      assert.match(
        (yield* Effect.flip(Bundler.bundle(project))).message,
        /out is a symlink that points outside the project/
      )
    }).pipe(Effect.scoped))

  it.live("prefers a directory's own server to its index.html", () =>
    Effect.gen(function*() {
      const project = yield* shop({
        "package.json": dependingOn("vite"),
        "index.html": "",
        "index.js": "export default () => 1"
      })
      assert.strictEqual((yield* Bundler.bundle(project)).runtime, "worker")
    }).pipe(Effect.scoped))

  it.live("does not publish an unbuilt server as a site", () =>
    Effect.gen(function*() {
      const manifest = JSON.stringify({ main: "dist/web.js", scripts: { start: "node dist/web.js" } })
      const project = yield* shop({ "package.json": manifest, "index.html": "", "src/web.ts": "" })
      assert.match((yield* Effect.flip(Bundler.bundle(project))).message, /build the project first/)
    }).pipe(Effect.scoped))

  it.live("does not publish a server's source", () =>
    Effect.gen(function*() {
      const page = { "index.html": `<script src="/app.js"></script>` }
      const node = yield* shop({ ...page, "app.js": `require("node:http").createServer().listen(3000)` })
      assert.strictEqual((yield* Bundler.bundle(node)).runtime, "process")
      const flask = yield* shop({ ...page, "app.py": "from flask import Flask", ".venv/bin/gunicorn": "" })
      assert.match(
        (yield* Effect.flip(Bundler.bundle(flask))).message,
        /has server code.*app\.py.* add a Procfile .*"web: gunicorn app:app --bind/s
      )
      const site = yield* shop({ ...page, "app.js": "history.listen(draw)", "preview.py": "import http.server" })
      assert.include((yield* Effect.flip(Bundler.bundle(site))).message, `"public": ["*.html","app.js"]`)
    }).pipe(Effect.scoped))

  it.live("finds the output of any site generator, or names the directory to deploy", () =>
    Effect.gen(function*() {
      const angular = { "package.json": dependingOn("@angular/cli"), "angular.json": "", "src/main.ts": "" }
      for (
        const [files, output] of [
          [{ "hugo.toml": "" }, "public"],
          [{ ".gitignore": "/www" }, "www"],
          [{ "_config.yml": "", "index.html": "---\nlayout: home\n---" }, "_site"],
          [angular, "dist/shop/browser"]
        ] as const
      ) {
        const project = yield* shop({ ...files, [`${output}/index.html`]: "" })
        const { entry, name, style } = yield* Bundler.bundle(project)
        assert.deepStrictEqual([entry, name], [Path.join(project, output, "index.html"), "shop"])
        assert.strictEqual(style, files === angular ? "spa" : undefined)
      }
      const unknown = yield* shop({ "web/html/index.html": "" })
      assert.match((yield* Effect.flip(Bundler.bundle(unknown))).message, /deploy .*shop\/web\/html\./)
    }).pipe(Effect.scoped))

  it.live("runs the server that Astro, Angular or TanStack Start builds", () =>
    Effect.gen(function*() {
      for (
        const [name, entry] of [
          ["astro", "dist/server/entry.mjs"],
          ["@angular/ssr", "dist/shop/server/server.mjs"],
          ["@tanstack/react-start", "dist/server/server.js"]
        ] as const
      ) {
        const project = yield* shop({ "package.json": dependingOn(name), [entry]: "export const handler = 1" })
        for (const path of [project, Path.join(project, entry)]) {
          const bundled = yield* Bundler.bundle(path)
          assert.deepStrictEqual([Project.launchOf(bundled).entry, bundled.style], [entry, "framework"])
        }
      }
    }).pipe(Effect.scoped))

  it.live("serves a directory before a handler, but never the project itself", () =>
    Effect.gen(function*() {
      const project = yield* shop({ "index.js": "export default () => 1", "public/a.css": "" })
      const serving = (path: string) => Bundler.bundle(project, { staticDirectory: Path.join(project, path) })
      const { options, runtime } = yield* serving("public")
      assert.deepStrictEqual([runtime, options], ["process", { staticDirectory: "public" }])
      for (const path of [".", ".."]) assert.match((yield* Effect.flip(serving(path))).message, /only public files/)
      assert.match((yield* Effect.flip(serving("missing"))).message, /does not exist/)
    }).pipe(Effect.scoped))

  it.live("runs a React Router build with its server, even if that is a development dependency", () =>
    Effect.gen(function*() {
      const project = yield* shop({
        "package.json": JSON.stringify({ scripts: { start: "react-router-serve ./build/server/index.js" } }),
        "build/server/index.js": `import "renderer"\nexport const assetsBuildDirectory = "build/client"`,
        "build/client/assets/a.js": "",
        ...Project.installed("renderer"),
        ...Project.installed("compression"),
        ...Project.installed("@react-router/serve", "react-router-serve"),
        "node_modules/@react-router/serve/index.js": `require("./cli.js")`,
        "node_modules/@react-router/serve/cli.js": `require("compression")`
      })
      const bundled = yield* Bundler.bundle(project)
      assert.deepInclude(Project.launchOf(bundled), { entry: ".shoal-start.mjs", readsPort: true })
      assert.includeMembers(
        [...Project.pathsOf(bundled)],
        ["build/client/assets/a.js", "node_modules/renderer/index.js", "node_modules/compression/index.js"]
      )
    }).pipe(Effect.scoped))

  it.live("rejects a project that has not been built", () =>
    Effect.gen(function*() {
      for (const name of ["next", "nuxt", "@sveltejs/kit", "@react-router/dev", "vite"]) {
        const project = yield* shop({ "package.json": dependingOn(name), "index.html": "", "src/main.ts": "" })
        assert.match((yield* Effect.flip(Bundler.bundle(project))).message, /with no build.*npm run build/, name)
      }
    }).pipe(Effect.scoped))
})
