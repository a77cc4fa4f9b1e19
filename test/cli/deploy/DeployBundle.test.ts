import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Path from "node:path"
import * as Launch from "../../../src/contract/Launch.ts"
import * as Project from "../../bundler/Project.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const handler = "export default () => new Response()"
const bundle = (files: Projects.Files, flags = {}) => projects.bundle(projects.write(files), flags)

it("stops at a Procfile that is not UTF-8, because another command would run in its place", async () => {
  const failure = Projects.failure(bundle({ "index.js": handler, "Procfile": Buffer.from("web: ./café", "latin1") }))
  assert.match(await failure, /Procfile is not a readable UTF-8 text file/)
})

describe("An environment", () => {
  const files = {
    "index.js": handler,
    "function.json": {
      name: "shop",
      domains: ["shop.test"],
      secrets: ["DATABASE"],
      env: { MODE: "live" },
      limits: { timeoutMs: 5000 },
      environments: {
        preview: {},
        staging: { domains: ["staging.test"], secrets: ["DATABASE=@TEST_DATABASE"], limits: { memoryMb: 64 } }
      }
    }
  }

  it("has its own name, domains, variables and secrets, and inherits the rest", async () => {
    const { domains, name, options, printed, settings } = await bundle(files, { environment: "staging" })
    assert.deepStrictEqual(
      [name, domains, options.secrets, settings.env, settings.limits],
      ["shop-staging", ["staging.test"], { DATABASE: "TEST_DATABASE" }, {}, { timeoutMs: 5000, memoryMb: 64 }]
    )
    assert.include(printed, "does not inherit MODE.")
    const preview = await bundle(files, { environment: "preview" })
    assert.deepStrictEqual([preview.domains, preview.options.secrets], [[], undefined])
  })

  it("gets a credential file only if its own settings list it", async () => {
    const key = { private_key: "-----BEGIN PRIVATE KEY-----" }
    const withKey = (staging: object) =>
      bundle(
        {
          "index.js": `import key from "./account.json"\nexport default () => Response.json(key)`,
          "account.json": key,
          "function.json": { files: ["account.json"], environments: { staging } }
        },
        { environment: "staging" }
      )
    assert.match(await Projects.failure(withKey({})), /account\.json.* may hold production's credentials/)
    assert.strictEqual((await withKey({ files: ["account.json"] })).name, "shop-staging")
  })

  it("is named after the project if function.json has no name", async () => {
    const unnamed = { ...files, "function.json": { environments: { staging: {} } } }
    assert.strictEqual((await bundle(unnamed, { environment: "staging" })).name, "shop-staging")
  })

  it("must be declared, and is suggested in place of --name", async () => {
    assert.include(await Projects.failure(bundle(files, { environment: "stagin" })), "expected preview or staging")
    assert.include(
      await Projects.failure(bundle({ "index.js": handler }, { environment: "a" })),
      "has no function.json"
    )
    const misspelled = { ...files, "function.json": { environments: { a: { domain: [] } } } }
    assert.include(await Projects.failure(bundle(misspelled)), `did you mean "domains"`)
    assert.include((await bundle(files, { name: "copy" })).printed, "copy gets the domains and secrets")
  })
})

describe("A deploy", () => {
  it.each([
    ["(request: Request, context: object) => Response.json(context)", "fetch (request, env, context), judging"],
    ["(req, res) => res.end()", "node (req, res), judging"],
    ["async (event) => ({ statusCode: 200 })", "lambda (event, context), judging"],
    ["Object.assign(() => {})", "detected when it starts"]
  ])("prints the type of %s", async (code, type) => {
    assert.include((await bundle({ "index.ts": `export default ${code}` })).printed, `handler: ${type}`)
  })

  it("names another platform's files, also when it fails", async () => {
    const advice = /wrangler\.json is not applied.*`shoal init /
    assert.match((await bundle({ "src/index.js": handler, "wrangler.json": {} })).printed, advice)
    assert.match(await Projects.failure(bundle({ "worker.js": handler, "wrangler.json": {} })), advice)
    const { printed } = await bundle({
      "index.js": handler,
      "wrangler.json": {},
      "function.json": { type: "cloudflare" }
    })
    assert.notInclude(printed, "warning")
  })

  it("stops for server code in the static directory of a project with routes", async () => {
    const bundled = bundle({
      "function.json": { type: "fetch", static: "dist" },
      "index.js": handler,
      "dist/mail.php": "<?php mail()",
      "dist/index.html": `<script src="app.js"></script>`,
      "dist/app.js": ""
    })
    assert.include(await Projects.failure(bundled), `"public": ["dist/*.html","dist/app.js"]`)
  })

  it("keeps a route's schedule apart from the one that the flags set", async () => {
    const files = { "function.json": { routes: [{ schedule: "@daily", file: "a.js" }] }, "a.js": handler }
    const { options } = await bundle(files, { schedule: ["@hourly"], schedulePath: "/b" })
    assert.deepStrictEqual(options.schedules, [
      { cron: "@hourly", path: "/b" },
      { cron: "@daily", path: "/.schedule/a-js" }
    ])
  })

  it("runs Google's framework if the handler only registers with it", async () => {
    const { command } = await bundle({
      ...Project.installed("@google-cloud/functions-framework", "functions-framework"),
      "package.json": {
        scripts: { start: "functions-framework --target=hi" },
        dependencies: { "@google-cloud/functions-framework": "5" }
      },
      "index.js": `require("@google-cloud/functions-framework").http("hi", () => {})`
    })
    assert.strictEqual(command, "functions-framework --target=hi")
  })

  it.each<[Projects.Files, RegExp]>([
    [{ "Procfile": "web: node --inspect s.js", "s.js": "" }, /its Procfile passes --inspect/],
    [
      { "function.json": { command: "php -S $HOST:$PORT" }, "data/.htaccess": "Require all denied", "a/.htaccess": "" },
      /anyone could download the files in \S*\/data\. Serve/
    ]
  ])("stops for %j", async (files, error) => assert.match(await Projects.failure(bundle(files)), error))

  it("accepts files that PHP serves on purpose", async () => {
    const settings = { command: "php -S $HOST:$PORT", files: ["!data/.htaccess"] }
    const { printed } = await bundle({ "function.json": settings, "data/.htaccess": "Require all denied" })
    assert.notInclude(printed, ".htaccess")
  })

  it.each<[Projects.Files, RegExp]>([
    [
      { "function.json": { command: "php -S $HOST:$PORT index.php" }, "data/.htaccess": "Require all denied" },
      /only the router script protects data/
    ],
    [
      { "index.html": "", "_redirects": "/:path* /index.html 200" },
      /_redirects:1 is ignored: :path is not a placeholder/
    ]
  ])("warns about %j", async (files, warning) => assert.match((await bundle(files)).printed, warning))

  it("records that a file had no start script, so that a project can replace it", async () => {
    const { code } = await projects.bundle(Path.join(projects.write({ "soon.mjs": handler }), "soon.mjs"))
    assert.include(Buffer.from(code).toString(), Launch.inferredMark)
  })
})

describe("A deploy from a Mac", () => {
  const binary = Buffer.concat([Buffer.from("cffaedfe0c000001", "hex"), Buffer.alloc(64)])
  const withPackage = (optionalDependencies: object, part: string) => ({
    "index.js": `import "tool"\n${handler}`,
    "function.json": { runtime: "process" },
    "node_modules/tool/package.json": { optionalDependencies },
    "node_modules/tool/index.js": "",
    [`node_modules/${part}/package.json`]: { os: ["darwin"] },
    [`node_modules/${part}/addon.node`]: binary
  })

  it("ignores an optional package that exists only for macOS", async () => {
    const { assets } = await bundle({
      ...withPackage({ fsevents: "2" }, "fsevents"),
      "node_modules/tool/index.js": `try { exports.watch = require("fsevents") } catch {}`,
      "node_modules/fsevents/index.js": `module.exports = require("./addon.node")`
    })
    assert.isUndefined(assets && Project.indexOf({ assets }).platforms)
  })

  it("names the builds that the nodes need", async () => {
    const builds = { "tool-darwin-arm64": "1.0.0", "tool-linux-x64": "1.0.0", "tool-linuxmusl-x64": "1.0.0" }
    const { adviseFor } = await bundle(withPackage(builds, "tool-darwin-arm64"))
    assert.match(adviseFor?.("linux-x64-glibc") ?? "", /^tool must [^]*--no-save --force tool-linux-x64@1\.0\.0\)/)
    assert.isUndefined(adviseFor?.("darwin-arm64"))
  })

  it.each([
    ["try:\n    from ._fast import run\nexcept ImportError:\n    pass", false],
    ["from ._fast import run", true]
  ])("needs a Python extension that is imported by %j: %s", async (code, isNeeded) => {
    const site = ".venv/lib/python3.11/site-packages"
    const { assets, printed } = await bundle({
      "function.json": { command: "python app.py" },
      ".venv/pyvenv.cfg": "",
      ".venv/bin/python": "",
      [`${site}/tool/__init__.py`]: code,
      [`${site}/tool/_fast.cpython-311-darwin.so`]: binary,
      [`${site}/tool-1.2.dist-info/RECORD`]: "tool/_fast.cpython-311-darwin.so,,"
    })
    assert.strictEqual(String(assets && Project.filesOf({ assets })[".venv/bin/python"]).includes("darwin"), isNeeded)
    assert.strictEqual(/pip install .* tool==1\.2`/.test(printed), isNeeded)
  })
})

describe("A group", () => {
  const grouped = (files: Projects.Files, settings: object = {}) => ({
    ...files,
    "function.json": { group: "main", ...settings }
  })

  it("comes from function.json or the flag, and leaves the function in the worker runtime", async () => {
    const files = grouped({ "index.js": handler })
    const { options, printed, runtime } = await bundle(files)
    assert.deepStrictEqual([options, runtime], [{ group: "main" }, "worker"])
    assert.include(printed, "group: main")
    assert.deepStrictEqual((await bundle(files, { group: "other" })).options, { group: "other" })
    assert.include(await Projects.failure(bundle(files, { group: "Main" })), "--group: expected")
  })

  it("is refused with the bundler's reason, and with --runtime worker as the fix if that works", async () => {
    const files = grouped({ "index.js": `console.log(import.meta.dirname)\n${handler}` })
    assert.match(await Projects.failure(bundle(files)), /process because .*index\.js uses .*--runtime worker/)
    assert.strictEqual((await bundle(files, { runtime: "worker" })).options.group, "main")
    const refusals: ReadonlyArray<readonly [Projects.Files, RegExp]> = [
      [grouped({ "index.js": `await import(process.env.NAME)\n${handler}` }), /loads modules at runtime/],
      [
        grouped(
          {
            "index.js": `import "native"\n${handler}`,
            "node_modules/native/package.json": { name: "native" },
            "node_modules/native/index.js": ""
          },
          { external: ["native"] }
        ),
        /native is external/
      ],
      [grouped({ "index.html": "<p>" }), /static site/],
      [grouped({ "index.js": handler }, { volumes: ["data"] }), /has a volume/],
      [grouped({ "index.js": handler }, { release: "true" }), /release command/],
      [grouped({ "serve.sh": "" }, { command: "sh serve.sh" }), /runs as a process because/]
    ]
    for (const [project, cause] of refusals) {
      const message = await Projects.failure(bundle(project))
      assert.match(message, /shop cannot join the group main/)
      assert.match(message, cause)
      assert.notInclude(message, "--runtime worker")
    }
  })

  it("is left with a notice while the function is debugged", async () => {
    const { options, printed } = await bundle(grouped({ "index.js": handler }), { inspectPort: 9229 })
    assert.deepStrictEqual(options, { runtime: "process" })
    assert.include(printed, "outside the group main while it is being debugged")
  })
})
