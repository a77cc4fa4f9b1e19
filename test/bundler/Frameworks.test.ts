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

  it.live("rejects a project that has not been built", () =>
    Effect.gen(function*() {
      for (const name of ["next", "nuxt", "@sveltejs/kit", "@react-router/dev", "vite"]) {
        const project = yield* shop({ "package.json": dependingOn(name), "index.html": "", "src/main.ts": "" })
        assert.match((yield* Effect.flip(Bundler.bundle(project))).message, /with no build.*npm run build/, name)
      }
    }).pipe(Effect.scoped))
})
