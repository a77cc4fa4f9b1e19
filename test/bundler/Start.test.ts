import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Procfile from "../../src/bundler/Procfile.ts"
import * as Project from "./Project.ts"

const server = `require("node:http").createServer().listen(process.env.PORT)`
const handler = "module.exports = () => new Response()"

const starting = (start: string, fields: object = {}, scripts: object = {}) => ({
  "package.json": JSON.stringify({ scripts: { start, ...scripts }, ...fields })
})

const bundle = (files: Record<string, string>, options: Bundler.Options = {}) =>
  Effect.flatMap(
    Project.of(files),
    (folder) => Bundler.bundle(folder, { procfile: Procfile.parse(files["Procfile"] ?? "").commands, ...options })
  )

const startOf = (bundled: Bundler.Bundled) => {
  const { entry, script } = Project.launchOf(bundled)
  return [script, entry]
}

describe("Start", () => {
  it.live("prefers the Procfile to the start script, and the start script to main", () =>
    Effect.gen(function*() {
      const files = { ...starting("node ./bin/www", { main: "index.js" }), "index.js": handler, "bin/www": server }
      const started = yield* bundle(files)
      assert.deepStrictEqual([...startOf(started), started.command], ["npm start", "bin/www", "node ./bin/www"])
      const declared = { ...files, "Procfile": "web: node web.js --fast", "web.js": server }
      assert.deepStrictEqual(startOf(yield* bundle(declared)), ["node web.js --fast", undefined])
      assert.strictEqual((yield* bundle(declared, { command: "./run" })).command, "./run")
    }).pipe(Effect.scoped))

  it.live("warns if it skips a Procfile's development server, but not a start script's", () =>
    Effect.gen(function*() {
      const files = { "index.js": handler }
      const skipped = yield* bundle({ ...files, "Procfile": "web: vite --port $PORT" })
      assert.strictEqual(skipped.runtime, "worker")
      assert.match(skipped.notices?.join() ?? "", /Procfile runs `vite --port \$PORT`, which is for development/)
      assert.isEmpty((yield* bundle({ ...files, ...starting("vite") })).notices ?? [])
    }).pipe(Effect.scoped))

  it.live("publishes the directory that a file server names, unless the project has a function", () =>
    Effect.gen(function*() {
      const site = { ...starting("sirv public --no-clear"), "public/index.html": "<h1>Hi</h1>" }
      const published = yield* bundle({ ...site, "src/main.js": "export default document.body" })
      assert.strictEqual(published.runtime, "static")
      assert.strictEqual(Path.basename(Path.dirname(published.entry)), "public")
      for (const entry of ["index.js", "src/index.js"]) {
        assert.strictEqual((yield* bundle({ ...site, [entry]: handler })).runtime, "worker", entry)
      }
    }).pipe(Effect.scoped))

  it.live("offers older nodes no entry file if the script does more than run it", () =>
    Effect.gen(function*() {
      for (
        const manifest of [
          starting("MODE=live node server.js"),
          starting("node server.js --region eu"),
          starting("node server.js || echo failed"),
          starting("node --import ./other.js server.js"),
          starting("node other.js && node server.js"),
          starting("node server.js", {}, { prestart: "node other.js" })
        ]
      ) {
        const bundled = yield* bundle({ ...manifest, "server.js": server, "other.js": "" })
        assert.deepStrictEqual(startOf(bundled), ["npm start", undefined], manifest["package.json"])
        assert.isTrue(Project.launchOf(bundled).readsPort)
      }
    }).pipe(Effect.scoped))

  it.live("deploys an env file only if the script or the code names it", () =>
    Effect.gen(function*() {
      const files = { "server.js": server, ".env": "", "live.env": "", ...Project.installed("dotenv") }
      const shipped = (start: string) =>
        Effect.map(
          bundle({ ...starting(start), ...files }),
          (bundled) => Project.pathsOf(bundled).filter((path) => path.endsWith(".env"))
        )
      assert.deepStrictEqual(yield* shipped("node server.js"), [])
      assert.deepStrictEqual(yield* shipped("node --env-file=live.env server.js"), ["live.env"])
      assert.deepStrictEqual(yield* shipped("node -r dotenv/config server.js"), [".env"])
    }).pipe(Effect.scoped))

  it.live("keeps a handler in a worker if its start script is a development tool or only loads it", () =>
    Effect.gen(function*() {
      for (
        const start of [
          "shoal dev .",
          "npx wrangler dev",
          "functions-framework --target=a",
          "node .",
          "sst dev",
          "make run"
        ]
      ) {
        assert.strictEqual((yield* bundle({ ...starting(start), "index.js": handler })).runtime, "worker", start)
      }
    }).pipe(Effect.scoped))

  it.live("runs the module itself in place of a compiler, a watcher or a build step", () =>
    Effect.gen(function*() {
      const devDependencies = { tsx: "1", nodemon: "1", typescript: "1", "@nestjs/cli": "1" }
      for (
        const [start, entry] of [
          ["tsx watch src/main.ts", "src/main.ts"],
          ["nodemon dist/web.js", "dist/web.js"],
          ["node --watch dist/web.js", "dist/web.js"],
          ["node -r ts-node/register src/main.ts", "src/main.ts"],
          ["node src/main.js", "src/main.ts"],
          ["nest start", "src/main.ts"],
          ["pm2 start dist/web.js", "dist/web.js"],
          ["npm install && tsc && node dist/web", "dist/web.js"]
        ] as const
      ) {
        const files = { "src/main.ts": server, "dist/web.js": server, ...Project.installed("tsx", "tsx") }
        const bundled = yield* bundle({ ...starting(start, { devDependencies }), ...files })
        assert.deepStrictEqual(startOf(bundled), [undefined, entry], start)
        assert.notInclude(Project.pathsOf(bundled).join(), "node_modules")
        assert.strictEqual(bundled.notices?.length, /pm2|tsc/.test(start) ? 1 : 0, start)
      }
    }).pipe(Effect.scoped))

  it.live("deploys development dependencies only if the script runs one, and names one that is missing", () =>
    Effect.gen(function*() {
      const files = { "app.js": handler, ...Project.installed("lint") }
      const tool = Project.installed("fastify-cli", "fastify")
      const manifest = (field: string) =>
        starting("fastify start app.js", { devDependencies: { lint: "1" }, [field]: { "fastify-cli": "1" } })
      const production = yield* bundle({ ...manifest("dependencies"), ...files, ...tool })
      assert.notInclude(Project.pathsOf(production).join(), "lint")
      assert.deepStrictEqual(Project.launchOf(production).links, {
        "node_modules/.bin/fastify": "node_modules/fastify-cli/index.js"
      })
      const both = starting("fastify start app.js", { devDependencies: { "fastify-cli": "1", lint: "1" } })
      const development = yield* bundle({ ...both, ...files, ...tool })
      assert.includeMembers([...Project.pathsOf(development)], ["node_modules/lint/index.js"])
      assert.match(development.notices?.join() ?? "", /fastify is a development dependency/)
      assert.match(
        (yield* bundle({ ...both, ...files })).scriptProblem ?? "",
        /needs the program fastify to start, but fastify-cli is not installed/
      )
    }).pipe(Effect.scoped))

  it.live("suggests every step that runs a project in another language", () =>
    Effect.gen(function*() {
      const chat = { "requirements.txt": "", "chat.py": "from app import make, socketio\napp = make()" }
      const flask = { "app.py": "import flask\ndef create_app():", "venv/bin/python": "" }
      const cases: ReadonlyArray<readonly [Record<string, string>, ...ReadonlyArray<string>]> = [
        [{ "index.php": "<?php" }, `"web: php -S $HOST:$PORT"`],
        [{ "public/index.php": "<html>" }, `"web: php -S $HOST:$PORT -t public"`],
        [
          chat,
          "pip install -r requirements.txt gunicorn`",
          `"web: gunicorn chat:app --bind $HOST:$PORT --threads 100"`
        ],
        [flask, "`venv/bin/pip install gunicorn`", "gunicorn 'app:create_app()'"],
        [{ "main.py": "from fastapi import FastAPI" }, "python3 -m venv .venv", "web: uvicorn main:app"],
        [{ "manage.py": "from django import x", "shop/wsgi.py": "" }, "web: gunicorn shop.wsgi:application"],
        [{ "go.mod": "module a/b/shop/v2\n", "main.go": "" }, "go build", `"web: shop"`]
      ]
      for (const [files, ...steps] of cases) {
        const { message } = yield* Effect.flip(bundle(files))
        for (const step of steps) assert.include(message, step)
      }
    }).pipe(Effect.scoped))

  it.live("names a script or a build that is missing", () =>
    Effect.gen(function*() {
      const error = (files: Record<string, string>) => Effect.map(Effect.flip(bundle(files)), ({ message }) => message)
      assert.match(yield* error(starting("npm run serve")), /has no "serve" script/)
      assert.match(yield* error(starting("node dist/web.js")), /dist\/web\.js, which does not exist.*build/)
      assert.match(yield* error({ "Procfile": "web: shop", "go.mod": "module a/shop" }), /go build -o bin\/shop/)
      assert.match(yield* error({ "go.mod": "module a/shop" }), /go build -o bin\/ /)
      assert.match(yield* error({ "go.mod": "module a/shop", "bin/api": "" }), /project, add a Procfile .*"web: api"/)
      assert.notMatch(yield* error({ "go.mod": "module a/blog", "hugo.toml": "" }), /Go project/)
      const members = { "apps/api/package.json": `{ "scripts": { "start": "x" } }`, "apps/lib/package.json": "{}" }
      const site = { "apps/web/package.json": "{}", "apps/web/index.html": "" }
      assert.match(
        yield* error({ "package.json": `{ "workspaces": ["apps/*"] }`, ...members, ...site }),
        /by its directory: \S*apps\/api, \S*apps\/web$/
      )
      assert.match(yield* error({ "_redirects": "/* https://a.test/:splat" }), /pass --runtime static/)
    }).pipe(Effect.scoped))

  it.live("runs a Go program from bin, and a built copy of a project from its directory", () =>
    Effect.gen(function*() {
      const go = yield* bundle({ "Procfile": "web: shop", "go.mod": "module a/shop", "bin/shop": "" })
      assert.deepInclude(Project.launchOf(go), { script: "shop", path: ["bin"] })
      const manifest = starting("node bin/server.js")
      const built = yield* bundle({
        ...manifest,
        "bin/server.ts": server,
        "build/package.json": manifest["package.json"],
        "build/bin/server.js": server,
        "build/views/a.edge": ""
      })
      assert.deepStrictEqual(Project.pathsOf(built), ["bin/server.js", "package.json", "views/a.edge"])
    }).pipe(Effect.scoped))

  it.live("packs a project that has only background processes once the user opts in", () =>
    Effect.gen(function*() {
      const files = { "Procfile": "worker: node poll.js", "poll.js": "" }
      assert.match((yield* Effect.flip(bundle(files))).message, /deploy with --procfile/)
      const bundled = yield* bundle(files, { tasks: ["node poll.js"], hasProcesses: true })
      assert.deepStrictEqual([bundled.command, ...startOf(bundled)], [null, undefined, undefined])
      assert.include(Project.pathsOf(bundled), "poll.js")
      const same = yield* bundle(
        { ...files, ...starting("node poll.js") },
        { tasks: ["node poll.js"], hasProcesses: true }
      )
      assert.isNull(same.command)
    }).pipe(Effect.scoped))

  it.live("tells a site's scripts from the source of a server", () =>
    Effect.gen(function*() {
      const gunzip = "export default (blob) => new Response(blob.stream()).text()"
      const browserify = "(function(require){ require('http').get('/a') })()"
      const published = (files: Record<string, string>, ...loaded: ReadonlyArray<string>) =>
        Effect.map(
          bundle({ "index.html": loaded.map((name) => `<script src="${name}"></script>`).join(""), ...files }),
          (bundled) => [bundled.runtime, ...Project.pathsOf(bundled).filter((path) => path !== "index.html")].join(" ")
        )
      assert.strictEqual(yield* published({ "gunzip.js": gunzip }, "gunzip.js"), "static gunzip.js")
      assert.strictEqual(
        yield* published({ "gunzip.js": gunzip, "ui.js": `import "./gunzip.js"` }, "ui.js"),
        "static gunzip.js ui.js"
      )
      assert.strictEqual(yield* published({ "bundle.js": browserify }), "static bundle.js")
      assert.strictEqual(yield* published({ "app.js": browserify }, "app.js"), "static app.js")
      for (
        const mixed of [
          published({ "index.php": "<?php echo 1;", "inc/db.php": "<?php" }),
          published({ "app.py": "import flask", "config.py": "KEY = 1" }),
          published({ "dev.js": server, "api.js": handler }, "dev.js")
        ]
      ) assert.include((yield* Effect.flip(mixed)).message, `"public": ["*.html"]`)
    }).pipe(Effect.scoped))

  it.live("deploys a site whose start script only previews it", () =>
    Effect.gen(function*() {
      for (
        const start of ["react-scripts start", "npm-run-all --parallel watch:*", "npm run build && serve -s build"]
      ) {
        const bundled = yield* bundle({ ...starting(start, {}, { build: "make" }), "build/index.html": "" })
        assert.deepStrictEqual(
          [bundled.runtime, Path.basename(Path.dirname(bundled.entry))],
          ["static", "build"],
          start
        )
      }
    }).pipe(Effect.scoped))
})
