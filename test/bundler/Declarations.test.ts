import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Path from "node:path"
import * as Bundler from "../../src/bundler/Bundler.ts"
import * as Procfile from "../../src/bundler/Procfile.ts"
import * as Project from "./Project.ts"

const server = { "server.js": `require("node:http").createServer().listen(process.env.PORT)` }
const manifest = (start: string, fields: object = {}) => ({
  "package.json": JSON.stringify({ scripts: { start }, ...fields })
})
const apps = [
  { name: "web", script: "server.js", args: "--region eu", env: { TOKEN: "hunter2" } },
  { name: "mail", script: "mail.js" }
]
const ecosystem = { "ecosystem.config.js": `module.exports = ${JSON.stringify({ apps })}` }

const bundle = Effect.fnUntraced(function*(files: Record<string, string>, excluded: ReadonlyArray<string> = []) {
  const folder = yield* Project.of(files)
  return yield* Bundler.bundle(folder, {
    procfile: Procfile.parse(files["Procfile"] ?? "").commands,
    excluded: excluded.map((name) => Path.join(folder, name))
  })
}, Effect.scoped)

const unapplied = (...project: Parameters<typeof bundle>) =>
  Effect.map(bundle(...project), ({ notices = [] }) => notices.filter((text) => text.includes("is not applied")))

describe("Declarations", () => {
  it.live("names each PM2 app and its settings, but not their values", () =>
    Effect.gen(function*() {
      for (
        const files of [
          ecosystem,
          { ...ecosystem, ...manifest("pm2-runtime start ecosystem.config.js") },
          { "deploy/apps.json": JSON.stringify(apps), ...manifest("pm2 start ./deploy/apps.json --env production") }
        ]
      ) {
        const notices = yield* unapplied({ ...server, ...files })
        assert.lengthOf(notices, 1)
        assert.include(notices[0], ": server.js with args, env {TOKEN}; mail.js with no settings.")
        assert.notInclude(notices[0], "hunter2")
      }
      assert.match((yield* unapplied({ ...server, "pm2.yml": "apps:\n - script: a.js" })).join(), /pm2\.yml.*its apps/)
    }))

  it.live("says nothing about a file that PM2 will read, or that the deploy excludes", () =>
    Effect.gen(function*() {
      const pm2 = {
        ...manifest("pm2-runtime start ecosystem.config.js", { dependencies: { pm2: "6" } }),
        ...Project.installed("pm2", "pm2-runtime")
      }
      assert.isEmpty(yield* unapplied({ ...server, ...ecosystem, ...pm2 }))
      assert.isEmpty(yield* unapplied({ ...server, ...ecosystem }, ["ecosystem.config.js"]))
    }))

  it.live("names the fields of app.json that affect a running app", () =>
    Effect.gen(function*() {
      const fields = { name: "shop", scripts: { dokku: { predeploy: "migrate" } }, cron: [], healthchecks: { web: [] } }
      assert.include(
        (yield* unapplied({ ...server, "app.json": JSON.stringify(fields) }))[0],
        ": scripts {dokku {predeploy}} (use --release), cron (use --schedule), healthchecks {web} (use --health)."
      )
      for (const text of [`{ "expo": { "env": {} } }`, "{ oops", ""]) {
        assert.isEmpty(yield* unapplied({ ...server, "app.json": text }))
      }
    }))

  it.live("says what Django needs in order to serve static files", () =>
    Effect.gen(function*() {
      const advice = (settings: string, files: Record<string, string> = {}) =>
        Effect.map(
          bundle({
            "Procfile": "web: python3 serve.py",
            "manage.py": "",
            "serve.py": "",
            "shop/settings.py": `"django.contrib.staticfiles"\nSTATIC_ROOT = BASE_DIR / "assets"\n${settings}`,
            ...files
          }),
          ({ notices = [] }) => notices.filter((text) => text.includes("Django")).join()
        )
      assert.include(yield* advice(""), `add "static": "public"`)
      assert.match(yield* advice("whitenoise"), /: run `python manage.py collectstatic` before each deploy$/)
      assert.isEmpty(yield* advice("whitenoise", { "assets/site.css": "" }))
    }))

  it.live("lists the databases among the deployed files", () =>
    Effect.gen(function*() {
      const files = { "db.json": "{}", "src/app.sqlite": "", "test/seed.db": "", "img/Thumbs.db": "", "data.json": "" }
      assert.deepStrictEqual((yield* bundle({ ...server, ...files })).databases, ["db.json", "src/app.sqlite"])
    }))

  it.live("reports engines only if the node's Node.js runs the app", () =>
    Effect.gen(function*() {
      const project = { ...server, ...manifest("node server.js", { engines: { node: "18.x" } }) }
      assert.strictEqual((yield* bundle(project)).nodeRange, "18.x")
      assert.strictEqual((yield* bundle(server)).nodeRange, "*")
      for (const web of ["/opt/node18/bin/node server.js", "python3 -m http.server"]) {
        assert.isUndefined((yield* bundle({ ...project, Procfile: `web: ${web}` })).nodeRange, web)
      }
    }))
})
