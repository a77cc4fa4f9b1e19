import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Routing from "../../../src/bundler/Routing.ts"
import * as FunctionSettings from "../../../src/cli/deploy/FunctionSettings.ts"
import * as Cron from "../../../src/cli/init/Cron.ts"
import * as Translation from "../../../src/cli/init/Translation.ts"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const translate = async (files: Projects.Files) => {
  const directory = projects.write(files)
  const { printed, settings } = await projects.init(directory)
  const routes = (settings.routes ?? []).map((route: Record<string, unknown>) => Object.values(route).join(" "))
  return { directory, printed, routes, settings }
}

const includesAll = (text: string, ...parts: ReadonlyArray<string>) =>
  parts.forEach((part) => assert.include(text, part))

const listener = "export default (req, res) => res.end()"
const lambda = "exports.get = exports.list = exports.clean = async () => ({})"

describe("shoal init translates", () => {
  it("a Vercel project", async () => {
    const { directory, printed, routes, settings } = await translate({
      "index.html": "",
      "api/index.js": listener,
      "api/users/[id].ts": "export function GET() { return new Response(process.env.GREETING) }",
      "api/docs/[[...page]].js": listener,
      "api/_shared.js": listener,
      "api/helper.js": "export const help = 1",
      "api/report.py": "password = 1",
      "vercel.json": `{ // A comment
        "redirects": [{ "source": "/blog/:path*", "destination": "https://blog.test/:path*" },
          { "source": "/:id(\\\\d+)", "destination": "/" }],
        "rewrites": [{ "source": "/u/:name", "destination": "/api/index.js" }, { "source": "/(.*)", "destination": "/" }],
        "headers": [{ "source": "/api/(.*)", "headers": [{ "key": "Access-Control-Allow-Origin", "value": "*" }] }],
        "crons": [{ "path": "/api", "schedule": "0 5 * * *" }],
        "env": { "MODE": "live", "TOKEN": "@token" },
        "regions": ["fra1"], }`
    })
    assert.deepStrictEqual(routes, [
      "/api/docs/:page* api/docs/[[...page]].js",
      "/api api/index.js",
      "/api/users/:id api/users/[id].ts"
    ])
    assert.deepInclude(settings, {
      type: "vercel",
      static: ".",
      redirects: ["/blog/* https://blog.test/:splat 308!", "/u/:name /api?name=:name 200", "/* / 200"],
      headers: { "/api/*": { "Access-Control-Allow-Origin": "*" } },
      schedule: [{ cron: "0 5 * * *", path: "/api" }],
      env: { MODE: "live" },
      secrets: ["TOKEN"]
    })
    includesAll(
      printed,
      "api/report.py: is left out",
      "api/helper.js: exports no",
      "/:id(\\d+)",
      "regions is not",
      "GREETING"
    )
    assert.deepStrictEqual((await projects.bundle(directory)).plan?.public?.files, ["index.html"])
  })

  it("Vercel's older builds and routes", async () => {
    const { routes, settings } = await translate({
      "src/server.js": "require('node:http').createServer().listen(3000)",
      "public/a.css": "",
      "vercel.json": {
        builds: [{ src: "src/server.js", use: "@vercel/node" }, { src: "public/**", use: "@vercel/static" }],
        routes: [{ src: "/assets/(.*)", dest: "/public/$1" }, { src: "/(.*)", dest: "src/server.js" }]
      }
    })
    assert.deepStrictEqual(routes, ["/src/server src/server.js"])
    assert.deepInclude(settings, { static: "public", redirects: ["/assets/* /:splat 200!", "/* /src/server 200!"] })
  })

  it("a Netlify project", async () => {
    const { printed, routes, settings } = await translate({
      "netlify.toml": `[build]\npublish = "site"\nfunctions = "fn"\n[functions.tick]\nschedule = "@daily"\n` +
        `[[redirects]]\nfrom = "/api/*"\nto = "/.netlify/functions/:splat"\nstatus = 200\n` +
        `[[redirects]]\nfrom = "/x"\nto = "https://x.test"\nstatus = 200\n[[plugins]]\npackage = "a"`,
      "site/index.html": "<form data-netlify>",
      "fn/old/old.js": "exports.handler = async () => ({})",
      "fn/old/helper.js": "",
      "fn/tick.js": "export default () => {}",
      "fn/submission-created.js": "export default () => {}",
      "fn/item.mts": `export default () => {}\nexport const config: Config = { path: ["/items/:id"], method: "PUT" }`,
      "fn/computed.js": `export default () => {}\nexport const config = { schedule: process.env.WHEN }`
    })
    assert.deepStrictEqual(routes, [
      "PUT /items/:id fn/item.mts true",
      "/.netlify/functions/old/* fn/old/old.js handler",
      "@daily fn/tick.js"
    ])
    assert.deepInclude(settings, { static: "site", redirects: ["/api/* /.netlify/functions/:splat 200"] })
    includesAll(
      printed,
      "submission-created.js: gets no",
      "computed.js: config: gets no",
      "proxying",
      "plugins[0].package is not",
      "Forms"
    )
  })

  const wrangler = `main = "src/index.ts" # A comment\nkv_namespaces = [{ binding = "CACHE", id = "1" }]\n` +
    `[vars]\nNAME = "Zoë"\n[assets]\ndirectory = "./public/"\n[triggers]\ncrons = ["0 9 * * 2-6"]\n` +
    `[env.staging.vars]\nNAME = "Test"\n`
  it.each([
    ["UTF-8", wrangler],
    ["CRLF and a BOM", `\ufeff${wrangler.replaceAll("\n", "\r\n")}`],
    ["UTF-16", Buffer.from(`\ufeff${wrangler}`, "utf16le")]
  ])("a Worker whose settings are saved with %s", async (_, text) => {
    const files = { "src/index.ts": "export default {}", "public/a.txt": "", ".dev.vars": "KEY=private" }
    const { printed, routes, settings } = await translate({ "wrangler.toml": text, ...files })
    assert.deepStrictEqual(routes, ["/* src/index.ts", "0 9 * * 1-5 src/index.ts"])
    assert.deepInclude(settings, {
      static: "public",
      kv: ["CACHE"],
      env: { NAME: "Zoë" },
      secrets: ["KEY"],
      environments: { staging: { kv: [], env: { NAME: "Test" }, secrets: ["KEY=@KEY_STAGING"] } }
    })
    assert.include(printed, "kv_namespaces: starts empty")
  })

  it("a Serverless service, without copying credentials", async () => {
    const { printed, routes, settings } = await translate({
      "todos.js": lambda,
      "keys.json": { token: "private" },
      "more.yml": `clean: { handler: todos.clean, events: [{ schedule: rate(2 hours) }, { sqs: arn }],
        environment: { DAYS: 7, OTHER: "\${file(keys.json):token}" } }`,
      "serverless.yml": `
service: todos
custom: { keys: "\${file(keys.json)}", base: v1, loop: "a\${self:custom.loop}" }
provider:
  name: aws
  environment:
    TABLE: \${self:service}-\${opt:stage, 'dev'}
    TOKEN: \${self:custom.keys.token}
    KEY: \${env:KEY, 'unsafe'}
    LOOP: \${self:custom.loop}
    QUEUE: !Ref Queue
functions:
  - get:
      handler: todos.get
      timeout: 60
      events:
        - http: GET \${self:custom.base}/todos/{id}
        - http: { method: delete, path: "todos/{id}", authorizer: { name: auth } }
        - httpApi: "*"
        - http: GET \${ssm:path}
    other: { handler: main.handler, runtime: python3.12 }
  - \${file(more.yml)}
resources: { Resources: { Queue: { Type: AWS::SQS::Queue, Properties: { Name: !Join ["-", [a, !Ref B]] } } } }`
    })
    assert.deepStrictEqual(routes, [
      "GET /v1/todos/:id todos.js get lambda-rest",
      "DELETE /todos/:id todos.js get on AWS, the authorizer auth checks its callers lambda-rest",
      "/* todos.js get lambda",
      "0 */2 * * * todos.js clean lambda"
    ])
    assert.deepInclude(settings, {
      env: { TABLE: "todos-dev", DAYS: "7" },
      secrets: ["TOKEN", "KEY", "LOOP", "QUEUE", "OTHER"],
      limits: { timeoutMs: 60_000, memoryMb: 512 }
    })
    includesAll(printed, "${ssm:path} cannot be resolved", "python3.12", "sqs events", "Queue (AWS::SQS::Queue)")
  })

  it("a SAM application", async () => {
    const { routes, settings } = await translate({
      "src/app.ts": lambda,
      "template.yaml": `
Transform: AWS::Serverless-2016-10-31
Parameters: { Stage: { Default: prod }, Key: { Default: a, NoEcho: true } }
Globals: { Function: { CodeUri: src/, Runtime: nodejs22.x }, Api: { Auth: { DefaultAuthorizer: Cognito } } }
Resources:
  List:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.list
      Environment: { Variables: { TABLE: !Sub "items-\${Stage}", KEY: !Ref Key } }
      Events:
        Open: { Type: Api, Properties: { Path: "/{proxy+}", Method: any, Auth: { Authorizer: NONE } } }
        Closed: { Type: Api, Properties: { Path: /, Method: post } }
        Daily: { Type: Schedule, Properties: { Schedule: "cron(0 8 ? * 2 *)" } }`
    })
    assert.deepStrictEqual(routes, [
      "/:proxy+ src/app.ts list lambda-rest",
      "POST / src/app.ts list on AWS, the authorizer Cognito checks its callers lambda-rest",
      "0 8 * * 1 src/app.ts list lambda"
    ])
    assert.deepInclude(settings, { env: { TABLE: "items-prod" }, secrets: ["KEY"] })
  })

  it("Google's HTTP functions, but not those for events", async () => {
    const { printed, routes } = await translate({
      "package.json": { dependencies: { "@google-cloud/functions-framework": "5" } },
      "index.js": `const functions = require("@google-cloud/functions-framework")
        functions.http("hi", () => {})
        functions.cloudEvent("upload", () => {})
        exports.old = (req, res) => {}
        exports.message = (event, context) => {}`
    })
    assert.deepStrictEqual(routes, ["/old/* index.js old", "/hi/* index.js hi"])
    includesAll(printed, "message, upload", "IAM")
  })

  it("an OpenFaaS stack", async () => {
    const { routes, settings } = await translate({
      "echo/handler.js": "module.exports = () => {}",
      "echo.yml":
        "provider:\n  name: openfaas\nfunctions:\n  echo: { lang: node20, handler: ./echo, environment: { A: 1 } }"
    })
    assert.deepStrictEqual(routes, ["/* echo/handler.js"])
    assert.deepInclude(settings, { name: "echo", type: "openfaas", env: { A: "1" } })
  })

  it("every stack file, and the classic template", async () => {
    const stack = (name: string) => `provider:\n  name: faas\nfunctions:\n  ${name}: { lang: node, handler: ./${name} }`
    const { printed, routes, settings } = await translate({
      "a/handler.js": "module.exports = (text, done) => done(null, process.env.Http_Query)",
      "b/handler.js": `module.exports = () => console.log(require("fs").readFileSync("./function/b.txt"))`,
      "a.yml": stack("a"),
      "b.yml": stack("b"),
      "copy.yml": stack("b")
    })
    assert.deepStrictEqual([settings.type, routes], ["openfaas-classic", ["/a/* a/handler.js", "/b/* b/handler.js"]])
    includesAll(printed, "Http_ variables", "console.log no longer", "b/handler.js: relative paths", "copy.yml")
  })

  it("Pages Functions without a configuration file", async () => {
    const { routes, settings } = await translate({
      "public/index.html": "",
      "functions/api/[id].ts": "export const onRequestGet = () => {}\nexport function onRequest() {}",
      "functions/[[path]].js": "export const onRequestPost = []",
      "functions/shared.js": "export const name = 1"
    })
    assert.strictEqual(settings.static, "public")
    assert.deepStrictEqual(routes, [
      "POST /:path* functions/[[path]].js onRequestPost true",
      "GET /api/:id functions/api/[id].ts onRequestGet true",
      "/api/:id functions/api/[id].ts onRequest true"
    ])
  })

  const api = (name: string, more = "") =>
    `Transform: AWS::Serverless-2016-10-31\nResources:\n  Api: { Type: AWS::Serverless::Api, Properties: { ${more} } }\n` +
    `  A: { Type: AWS::Serverless::Function, Properties: { CodeUri: dist/, Handler: a.get, Events: ` +
    `{ A: { Type: Api, Properties: { Path: /${name}, Method: get, RestApiId: !Ref Api } } } } }`
  it.each<[string, Projects.Files, route: string, printed: string]>([
    ["an unbuilt Lambda handler", { "template.yaml": api("a") }, "GET /a src/a.ts get", "takes the place of dist/a"],
    [
      "template.yaml before a packaged copy",
      { "packaged.yaml": api("b"), "template.yaml": api("a") },
      "GET /a src/a.ts get",
      "packaged.yaml: is not applied"
    ],
    [
      "an open OpenAPI definition",
      { "template.yaml": api("a", "DefinitionUri: ./api.json"), "api.json": { paths: {} } },
      "GET /a src/a.ts get",
      "DefinitionUri is not applied"
    ],
    [
      "a restricted OpenAPI definition",
      { "template.yaml": api("a", "DefinitionUri: ./api.json"), "api.json": { security: [] } },
      "GET /a src/a.ts get the OpenAPI definition of its API may restrict it",
      "answers 403"
    ],
    [
      "an unbuilt Vercel function",
      { "src/app.ts": listener, "vercel.json": { builds: [{ src: "dist/app.js", use: "@vercel/node" }] } },
      "/dist/app src/app.ts",
      "takes the place"
    ],
    [
      "a Netlify project without netlify.toml",
      { "functions/hi.js": "exports.handler = () => {}" },
      "/.netlify/functions/hi/* functions/hi.js handler",
      "taken for the functions directory"
    ],
    [
      "a Google function that only the README describes",
      { "index.js": "exports.hi = wrap(hi)\nexports.other = wrap(b)", "README.md": "gcloud functions deploy hi" },
      "/* index.js hi",
      "no route: other"
    ],
    [
      "a Google function that is an app",
      { "index.js": "const app = express()\nmodule.exports = { app }", "package.json": {}, ".gcloudignore": "" },
      "/* index.js app",
      "every route is public"
    ],
    [
      "an unbuilt Worker with a global variable",
      {
        "wrangler.json": { main: "dist/worker.mjs" },
        "src/index.js": `const OWN = 1\naddEventListener("fetch", () => JSON.parse(API_URL + OWN + "TEXT"))`
      },
      "/* src/index.js",
      "they read API_URL. Add"
    ],
    [
      "a Vercel project that has a start script",
      { "package.json": { scripts: { start: "vercel dev" } }, "api/a.js": listener },
      "/api/a api/a.js",
      "for Vercel"
    ],
    [
      "a Google function in a directory of its own",
      {
        "package.json": { dependencies: { "@google-cloud/functions-framework": "5" } },
        "src/hi/index.ts": `import { http } from "@google-cloud/functions-framework"\nhttp("hi", () => {})`
      },
      "/* src/hi/index.ts hi",
      "IAM"
    ],
    [
      "an app that Vercel finds by its name",
      {
        "vercel.json": {},
        "package.json": { scripts: { start: "bun dist/index.js" } },
        "index.ts": `import { Hono } from "hono"\nexport default new Hono()`
      },
      "/* index.ts",
      "index.ts (vercel)"
    ],
    [
      "a Google function in an ES module",
      { "src/index.ts": "export const hi: Handler = async (req: Request, res) => {}" },
      "/* src/index.ts hi",
      "IAM"
    ],
    [
      "a Worker that imports through an alias",
      {
        "wrangler.json": { main: "worker.ts" },
        "tsconfig.json": { compilerOptions: { paths: { "@/*": ["./lib/*"] } } },
        "worker.ts": `export { default } from "@/proxy"`,
        "lib/proxy.ts": "export default { async fetch(request) { return fetch(request) } }"
      },
      "/* worker.ts",
      "lib/proxy.ts: there is no origin server"
    ]
  ])("%s", async (_, files, route, note) => {
    const { printed, routes } = await translate({ "src/a.ts": lambda, ...files })
    assert.deepStrictEqual(routes, [route])
    assert.include(printed, note)
  })

  it("the parameters and defaults of a Serverless service", async () => {
    const { settings } = await translate({
      "a.js": lambda,
      "serverless.yml":
        `params: { default: { a: 1, b: 2 }, dev: { b: 3 } }\nfunctions: { a: { handler: a.get, url: true } }
provider: { environment: { A: "\${param:a}\${param:b}", LEVEL: "\${env:LEVEL, 'info'}", API_KEY: "\${env:A, 'a'}" } }`
    })
    assert.deepInclude(settings, { env: { A: "13", LEVEL: "info" }, secrets: ["API_KEY"] })
  })

  it("Vercel's file names and included files", async () => {
    const { settings } = await translate({
      "api/a.js": "export default (req, res) => res.end(process.env.NODE_ENV)",
      "data/a.txt": "",
      "vercel.json": {
        functions: { "api/a.js": { includeFiles: "data/**" } },
        routes: [{ src: "/(.*)", dest: "/api/$1.js" }]
      }
    })
    assert.deepInclude(settings, {
      redirects: ["/* /api/:splat 200!"],
      files: ["data/**"]
    })
  })

  it("a site without functions into a static site with its rules", async () => {
    const vercel = { redirects: [{ source: "/a", destination: "/" }] }
    const { directory, settings } = await translate({ "public/index.html": "", "vercel.json": vercel })
    const { notices, runtime } = await projects.bundle(directory)
    assert.deepStrictEqual([runtime, notices], ["static", []])
    assert.deepInclude(settings, { redirects: ["/a / 308!"] })
  })

  it.each([
    ["rate(1 minute)", "* * * * *"],
    ["rate(7 minutes)", "rate(7 minutes)"],
    ["rate(1 day)", "0 0 * * *"],
    ["cron(0/15 1 ? * 1,7 *)", "*/15 1 * * 0,6"],
    ["cron(0 1 ? * MON-FRI *)", "0 1 * * MON-FRI"],
    ["cron(0 1 1 * ? 2031)", "cron(0 1 1 * ? 2031)"]
  ])("%s into %s", (expression, cron) => assert.strictEqual(Cron.fromAws(expression), cron))
})

describe("shoal init", () => {
  it.each<Projects.Files>([
    { "api/a.js": listener, "middleware.ts": "export default () => {}" },
    { "vercel.json": { redirects: [{ source: "/", destination: "/in", missing: [{ type: "cookie", key: "a" }] }] } },
    { "netlify/edge-functions/login.js": "" },
    { "wrangler.json": { assets: { directory: "." }, access: { dev: {} } } },
    { "netlify.toml": "", "_headers": "/*\n  Basic-Auth: a:b" },
    { "netlify.toml": `[[redirects]]\nfrom = "/*"\nto = "/:splat"\nconditions = { Role = ["admin"] }` },
    { "wrangler.json": { main: "a.js", r2_buckets: [{ binding: "B" }], access: { dev: {} } }, "a.js": "" }
  ])("blocks the deploy of a project that checks access with %j", async (files) => {
    const { directory } = await translate({ "index.html": "", ...files })
    assert.match(await Projects.failure(projects.bundle(directory)), /function\.json:\d+:3 blocks this deploy/)
  })

  it("names the projects that it does not translate, and a limit that it cannot read", async () => {
    const { printed } = await translate({ "api-v1/serverless.yml": "", "firebase.json": "" })
    includesAll(printed, "Not translated: api-v1/serverless.yml", "firebase.json")
    const functions = { a: { handler: "a.get", url: true, timeout: "${ssm:timeout}" } }
    assert.include((await translate({ "a.js": lambda, "serverless.json": { functions } })).printed, "not a number")
  })

  it.effect("turns settings of any shape into a valid function.json", () =>
    Effect.gen(function*() {
      const words =
        ("functions events http httpApi schedule path method handler environment provider routes src dest " +
          "redirects rewrites source destination headers key value builds use env vars assets directory main triggers crons " +
          "Resources Type Properties Events Path Handler __proto__").split(" ")
      const leaves = [
        null,
        true,
        7,
        "",
        "/",
        "/(.*)",
        "/:a",
        "a.js",
        "a.get",
        "GET /{a}",
        "${self:}",
        "a\nb",
        "*",
        "@daily"
      ]
      let seed = 1
      const pick = <A>(items: ReadonlyArray<A>) => items[(seed = seed * 48_271 % 2_147_483_647) % items.length]
      const valueOf = (depth: number): unknown => {
        const kind = depth === 0 ? "leaf" : pick(["list", "table", "table", "leaf"])
        if (kind === "leaf") return pick(leaves)
        const items = Array.from({ length: kind === "list" ? 2 : 6 }, () => valueOf(depth - 1))
        return kind === "list" ? items : Object.fromEntries(items.map((item) => [pick(words), item]))
      }
      const directory = projects.write({ "a.js": lambda })
      for (const id of ["vercel", "cloudflare", "serverless", "sam", "openfaas"] as const) {
        for (let round = 0; round < 4; round++) {
          const config = Object.fromEntries(words.map((word) => [word, valueOf(2)]))
          Fs.writeFileSync(Path.join(directory, "settings.json"), JSON.stringify(config))
          const translated = yield* Effect.promise(() =>
            Translation.make(directory, [{ id, name: id, marker: "settings.json" }])
          )
          translated.draft.blockers.length = 0
          Fs.writeFileSync(Path.join(directory, "function.json"), Translation.format(translated, "shop"))
          const { fields } = yield* FunctionSettings.read(directory)
          assert.isUndefined(Routing.check(fields.routes ?? []), JSON.stringify(config))
        }
      }
    }))

  it.each([
    ["wrangler.toml", "name = \n", /wrangler\.toml cannot be parsed: .* line 1/],
    ["serverless.yml", "a: 1\n b: [", /serverless\.yml cannot be parsed: .* line 1/],
    ["vercel.json", "{\n\"a\" 1}", /vercel\.json cannot be parsed at line 2/],
    ["vercel.json", "[]", /vercel\.json cannot be used/],
    ["serverless.yml", "functions: { a: { handler: ../outside.get } }", /nothing to run[^]*functions\.a: is left out/]
  ])("writes nothing if %s is %j", async (file, text, message) => {
    const directory = projects.write({ [file]: text, "../outside.js": lambda })
    assert.match(await Projects.failure(projects.init(directory)), message)
    assert.isFalse(Fs.existsSync(Path.join(directory, "function.json")))
  })
})
