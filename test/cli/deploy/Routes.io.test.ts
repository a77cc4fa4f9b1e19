import { afterAll, assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import { createServer } from "node:http"
import * as Calls from "../../runtime/executor/Calls.ts"
import * as Projects from "./Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const start = (settings: object, files: Projects.Files) =>
  projects.start(projects.write({ "function.json": settings, ...files }))

const answers = async (app: Awaited<ReturnType<typeof start>>, expected: Record<string, string>) => {
  const actual: Record<string, string> = {}
  for (const line of Object.keys(expected)) actual[line] = await app.text(line)
  assert.deepStrictEqual(actual, expected)
}

const json = { headers: { "content-type": "application/json" }, body: `{"a":1}` }
const run = { headers: { "x-shoal-schedule": "0 3 * * *", "x-shoal-scheduled-time": "2030-01-01T03:00:00.000Z" } }

describe("A project with routes", () => {
  it("calls the most specific route, in one worker", async () => {
    const paths = {
      list: ["GET", "/users"],
      me: ["GET", "/users/me"],
      one: [["GET", "PUT"], "/users/:user-id"],
      page: ["GET", "/posts/:slug.html"],
      some: [undefined, "/files/:path+"],
      any: [undefined, "/all/*"],
      own: ["POST", "/all/*"],
      maybe: ["GET", "/tags/:tag?"],
      text: ["GET", "/größe/a:b"]
    }
    const routes = Object.entries(paths).map(([name, [method, path]]) => ({ method, path, file: "a.ts", export: name }))
    const code = Object.keys(paths).map((name) =>
      `export const ${name} = (_: Request, env, { params }) => new Response("${name} " + Object.entries(params))`
    )
    const app = await start(
      { routes: [...routes, { path: "/admin", blocked: "no check" }] },
      { "a.ts": code.join("\n") }
    )
    assert.strictEqual(app.runtime, "worker")
    assert.match(app.printed, /GET,PUT \/users\/:user-id +a\.ts#one \(fetch\)\n[^]*ANY \/admin +blocked: no check/)
    await answers(app, {
      "/users/": "200 list",
      "HEAD /users": "200 list",
      "/users/me": "200 me",
      "PUT /users/me": "200 one user-id,me",
      "/users/a%2Fb;c%20d?x=1": "200 one user-id,a/b;c d",
      [`/users/${"x".repeat(300)}`]: `200 one user-id,${"x".repeat(300)}`,
      "/posts/a.b.html": "200 page slug,a.b",
      "/posts/a": "404 Not Found",
      "PURGE /files/a/b": "200 some path,a/b",
      "/files": "404 Not Found",
      "/all": "200 any",
      "POST /all/x": "200 own splat,x",
      "/tags": "200 maybe",
      "/gr%C3%B6%C3%9Fe/a:b": "200 text",
      "/Users": "404 Not Found",
      "/users/%zz": "404 Not Found",
      "DELETE /users/1": "405 Method Not Allowed",
      "OPTIONS /users/1": "204",
      "/admin": "403 This route is blocked in function.json."
    })
  })

  it("gives a handler the same arguments when it is wrapped", async () => {
    const handlers = {
      fetch: `async (request) => Response.json(await request.json())`,
      cloudflare:
        `async (request, env, context) => (context.passThroughOnException(), Response.json(await request.json()))`,
      netlify: `async (request, context) => context.ip === "192.0.2.7" && Response.json(await request.json())`,
      node: `(req, res) => req.pipe(res)`,
      vercel: `(req, res) => res.json(req.body)`,
      lambda: `(event, context, done) => setTimeout(done, 1, null, { statusCode: 200, body: event.body })`,
      "lambda-rest": `async (event) => ({ statusCode: event.headers["Content-Type"] && 200, body: event.body })`,
      openfaas: `(event, context) => { setTimeout(() => context.status(200).succeed(event.body), 1) }`
    }
    const routes = Object.keys(handlers).flatMap((type) =>
      ["plain", "wrapped"].map((name) => ({ path: `/${type}/${name}`, file: `${type}.js`, export: name, type }))
    )
    const files = Object.entries(handlers).map(([type, code]) => [
      `${type}.js`,
      `exports.plain = ${code}\nexports.wrapped = (...values) => exports.plain(...values)`
    ])
    const app = await start({ routes }, Object.fromEntries(files))
    for (const { path } of routes) assert.strictEqual(await app.text(`POST ${path}`, json), `200 {"a":1}`, path)
  })

  it("streams a listener's response, reports its errors and opens no port for it", async () => {
    const app = await start(
      { type: "node", routes: [{ path: "/*", file: "server.js" }] },
      {
        "server.js": `
        let open
        const server = require("node:http").createServer(async (req, res) => {
          if (req.url === "/throw") throw new Error("broken")
          if (req.url === "/cut") return res.write("a", () => res.destroy())
          if (req.url === "/large") return res.end("x".repeat(1e6))
          if (req.url === "/stream") return open = new Promise((done) => res.on("close", done).write("first"))
          await open
          res.end(server.listening + " " + req.socket.remoteAddress + " " + req.headers.host)
        })
        setTimeout(() => server.listen(3999), 10)`
      }
    )
    assert.include(await app.text("/throw"), "500 Error: broken")
    assert.strictEqual((await app.call("/cut")).status, 500)
    assert.lengthOf((await app.call("POST /large", { body: "y".repeat(1e5) })).body, 1e6)
    const stream = Calls.open(app.instance, "/stream")
    await new Promise((resolve) => {
      stream.onData = resolve
      stream.end()
    })
    stream.cancel()
    assert.strictEqual(await app.text("/"), "200 false 192.0.2.7 shop.test")
  })

  it.each(["worker", "process"])("runs a Worker in the older format, as a %s", async (runtime) => {
    const app = await start(
      { type: "cloudflare", runtime, env: { MODE: "test" } },
      {
        "index.js": `import { env } from "cloudflare:workers"
        addEventListener("fetch", ({ request, respondWith }) =>
          respondWith(new Response([MODE, env.MODE, request.headers.get("cf-connecting-ip")].join())))`
      }
    )
    assert.strictEqual(await app.text("/", { headers: { "cf-connecting-ip": "forged" } }), "200 test,test,192.0.2.7")
  })

  it.each([
    ["worker", `addEventListener("fetch", (event) => event.respondWith(respond()))`, "200 x"],
    ["process", `addEventListener("fetch", (event) => event.respondWith(respond()))`, "200 x"],
    ["worker", `export { respond as handler }; addEventListener("fetch", (e) => e.respondWith(respond()))`, "200 x"],
    ["worker", `export * from "./settings.js"; addEventListener("fetch", (e) => e.respondWith(respond()))`, "200 x"],
    ["worker", `export * from "./listener.js"`, "200 x"],
    ["worker", "export default { fetch: respond }", "200 unset"]
  ])("defines globals before the first line only in the older format: %s, %s", async (runtime, code, expected) => {
    const app = await start(
      { type: "cloudflare", runtime, env: { PASSWORD: "x" } },
      {
        "settings.js": `export default typeof PASSWORD === "undefined" ? "unset" : PASSWORD`,
        "listener.js":
          `import text from "./settings.js"; addEventListener("fetch", (e) => e.respondWith(new Response(text)))`,
        "index.js": `import password from "./settings.js"; const respond = () => new Response(password); ${code}`
      }
    )
    assert.strictEqual(await app.text("/"), expected)
  })

  it.each([
    [`new AbortController().signal.addEventListener("abort", () => {})`, "200 undefined"],
    [`new AbortController().signal.addEventListener("abort", () => {}); require("router").fire(respond)`, "200 string"],
    [`for (const type of ["fetch"]) addEventListener(type, (event) => event.respondWith(respond()))`, "200 string"]
  ])("gives a CommonJS Worker globals only if it may listen for requests: %s", async (code, expected) => {
    const app = await start(
      { type: "cloudflare", env: { PASSWORD: "x" } },
      {
        "index.js": `const seen = typeof PASSWORD; const respond = () => new Response(seen)
        ${code}
        module.exports = { fetch: respond }`,
        "node_modules/router/index.js": `exports.fire = (f) => addEventListener("fetch", (_) => _.respondWith(f()))`
      }
    )
    assert.strictEqual(await app.text("/"), expected)
  })

  const edge = `export const config = { runtime: "edge" }\nexport default handle`
  it.each([
    ["cloudflare", `export default { fetch: handle }`, "Response.json(1).constructor === Response"],
    ["vercel", edge, "new Response().constructor === Response && Request === request.constructor"],
    [
      "vercel",
      edge,
      `[Response.redirect("http://a.test"), new Response("", { status: 204 }).clone()].every((each) => each.constructor === Response)`
    ],
    ["vercel", edge, `(Response.error = handle) === Response.error`],
    ["vercel", edge, `new (class Page extends Response {})().constructor.name === "Page"`],
    [
      "vercel",
      edge,
      `new Request(request.url, { method: "POST", mode: "no-cors", body: new Blob().stream() }).mode === "no-cors"`
    ],
    ["vercel", edge, `new Request(request, { mode: "no-cors" }).clone().mode === "no-cors"`],
    ["vercel", edge, `new Request(request.url, { keepalive: true, method: "POST", body: "a" }).keepalive`],
    ["vercel", edge, `new Request(new Request(request, { mode: "no-cors" }), { method: "PUT" }).method === "PUT"`]
  ])("lets a handler for %s read what Node.js gives it: %#", async (type, exported, check) => {
    const app = await start(
      { type, routes: [{ path: "/*", file: "index.js" }] },
      { "index.js": `const handle = (request) => new Response(String(${check}))\n${exported}` }
    )
    assert.strictEqual(await app.text("/"), "200 true")
  })

  it("sends the referrer of an edge function's request, and returns a Response", async () => {
    const origin = createServer((request, response) => response.end(request.headers.referer)).listen(0, "127.0.0.1")
    await using _ = origin
    await once(origin, "listening")
    const url = `http://127.0.0.1:${Object(origin.address()).port}/`
    const app = await start(
      { type: "vercel", routes: [{ path: "/*", file: "index.js" }] },
      {
        "index.js": `const handle = async () => {
        const response = await fetch(new Request("${url}", { keepalive: true, referrer: "${url}from" }), {})
        return new Response(await response.text() + (response.constructor === Response))
      }\n${edge}`
      }
    )
    assert.strictEqual(await app.text("/"), `200 ${url}fromtrue`)
  })

  it("keeps the headers of a Lambda wrapper that was written for older versions of Node.js", async () => {
    const app = await start(
      { type: "lambda" },
      {
        "index.js": `exports.handler = async () => {
        const response = Object.assign(new (require("node:http").ServerResponse)({}), { _headers: {} })
        return { statusCode: 200, headers: response.setHeader("content-type", "text/csv")._headers }
      }`
      }
    )
    assert.strictEqual((await app.call("/")).headers.get("content-type"), "text/csv")
  })

  it("lets a Lambda wrapper reach its app through a Unix socket", async () => {
    const app = await start(
      { type: "lambda-rest" },
      {
        "index.js": `const http = require("http"), socketPath = require("os").tmpdir() + "/" + crypto.randomUUID()
        const server = http.createServer((req, res) => res.writeHead(201).end())
        exports.handler = (event, context) => void server.listen(socketPath, () => http.get({ socketPath }, (reply) => {
          server.close()
          context.succeed({ statusCode: reply.statusCode })
        }))`
      }
    )
    assert.strictEqual(await app.text("/"), "201")
  })

  it("calls a Google function without the framework, unless the project depends on it", async () => {
    const settings = { type: "google", export: "hi" }
    const code =
      `exports.hi = (req, res) => req.query.no ? res.sendStatus(403) : res.type("txt").send(201, "" + req.body.a)`
    const app = await start(settings, { "index.js": code })
    assert.include(app.printed, "only the common parts of Express")
    await answers(app, { "/": "201 undefined", "/?no=1": "403 Forbidden" })
    const { body, headers } = await app.call("POST /", json)
    assert.deepStrictEqual([body, headers.get("content-type")], ["1", "text/plain; charset=utf-8"])
    const manifest = { dependencies: { "@google-cloud/functions-framework": "5" } }
    assert.include(
      await Projects.failure(start(settings, { "index.js": code, "package.json": manifest })),
      "npm install"
    )
  })

  it("calls the handlers of OpenFaaS's classic template", async () => {
    const routes = ["later", "promised", "failed"].map((name) => ({ path: `/${name}`, file: "a.js", export: name }))
    const app = await start(
      { type: "openfaas-classic", routes },
      {
        "a.js": `exports.later = async (text, done) => void setTimeout(done, 1, null, { text })
        exports.promised = async (text) => "got " + text
        exports.failed = (text, done) => done(new Error("broken"))`
      }
    )
    const replies = await Promise.all(routes.map(({ path }) => app.text(`POST ${path}`, { body: "a" })))
    assert.deepStrictEqual(replies.slice(0, 2), [`200 {"text":"a"}`, "200 got a"])
    assert.match(replies[2] ?? "", /^500/)
  })

  it("calls Pages Functions, which may pass a body on as a stream", async () => {
    const routes = [{ path: "/:id/:rest*", file: "a.js", export: "onRequest", overridesFiles: true }]
    const app = await start(
      { type: "cloudflare", static: "public", routes },
      {
        "public/a.txt": "file",
        "a.js": `export const onRequest = [
        ({ data, next }) => (data.user = "ada", next()),
        async ({ data, next, params, request }) => request.method === "GET" ? next() : Response.json([
          data.user, params, await new Request(request.url, { method: "POST", body: request.body }).text()
        ])]`
      }
    )
    assert.strictEqual(await app.text("/a.txt"), "200 file")
    assert.strictEqual(await app.text("POST /1/b/c", { body: "x" }), `200 ["ada",{"id":"1","rest":["b","c"]},"x"]`)
  })

  it.each(["/admin/*", "/*"])("keeps an escaped path from skipping the check of %s", async (path) => {
    const routes = [{ path, file: "a.js", overridesFiles: true }]
    const app = await start(
      { type: "cloudflare", static: "public", routes },
      {
        "public/admin/a.txt": "private",
        "public/a b.txt": "file",
        "a.js": `export default { fetch: (request, env) => new URL(request.url).pathname.startsWith("/admin/")
        ? new Response("no", { status: 401 }) : env.ASSETS.fetch(request) }`
      }
    )
    await answers(app, {
      "/admin/a.txt": "401 no",
      "/admin%2fa.txt": "307 /admin/a.txt",
      "/%61dmin/a.txt": "307 /admin/a.txt",
      "/a%20b.txt": "200 file"
    })
  })

  it("creates a WorkerEntrypoint for each call", async () => {
    const app = await start(
      { type: "cloudflare", env: { A: "1" } },
      {
        "index.js": `import { WorkerEntrypoint } from "cloudflare:workers"
        export default class extends WorkerEntrypoint { fetch({ method }) { return new Response(method + this.env.A) } }`
      }
    )
    assert.strictEqual(await app.text("/"), "200 GET1")
  })

  it("encodes the bodies that a REST API lists as binary", async () => {
    const directory = projects.write({
      "serverless.json": {
        provider: { apiGateway: { binaryMediaTypes: ["text/*"] } },
        functions: { a: { handler: "a.post", events: [{ http: "POST a" }] } }
      },
      "a.js": "exports.post = async ({ body }) => ({ statusCode: 200, body })"
    })
    await projects.init(directory)
    const app = await projects.start(directory)
    assert.strictEqual(await app.text("POST /a", { headers: { "content-type": "text/csv" }, body: "é" }), "200 w6k=")
    assert.strictEqual(await app.text("POST /a", json), `200 {"a":1}`)
  })

  it("loads packages that use the APIs of older versions of Node.js", async () => {
    const app = await start(
      { type: "vercel" },
      {
        "index.js": `const { equal } = require("buffer").SlowBuffer.prototype
        module.exports = (req, res) => res.json(require("util").isString(req.url))`
      }
    )
    assert.strictEqual(await app.text("/"), "200 true")
  })

  it("loads them in a Worker too", async () => {
    const app = await start(
      { type: "cloudflare" },
      {
        "index.js": `const { SlowBuffer } = require("buffer")
      module.exports = { fetch: () => new Response(typeof SlowBuffer.prototype) }`
      }
    )
    assert.strictEqual(await app.text("/"), "200 object")
  })

  it("names the route whose module fails to load", async () => {
    const started = start({ routes: [{ path: "/a", file: "a.js" }] }, { "a.js": `throw new Error("no key")` })
    assert.include(await Projects.failure(started), "no key")
    assert.include((await projects.log.find("failed to load")).text, "route ANY /a failed to load a.js")
  })

  it("runs the other routes if they are independent, and keeps a broken handler's imports private", async () => {
    const routes = ["ok", "first", "second", "unbuilt"].map((name) => ({ path: `/${name}`, file: `${name}.js` }))
    const guarded = `const { token } = require("./config.js")
      module.exports = (req, res) => res.end(req.headers.token === token ? "secret" : "denied")`
    const app = await start(
      { type: "vercel", static: ".", independent: true, routes },
      {
        "index.html": "home",
        "ok.js": `module.exports = (req, res) => res.end("ok")`,
        "config.js": `if (!process.env.TOKEN) throw new Error("no token")\nexports.token = process.env.TOKEN`,
        "first.js": guarded,
        "second.js": guarded,
        "unbuilt.js": `require("./users.json"); require("not-installed")`,
        "users.json": "[]"
      }
    )
    const failed = "500 This route's handler failed to load. See the function's logs."
    await answers(app, {
      "/": "200 home",
      "/ok": "200 ok",
      "/first": failed,
      "/second": failed,
      "/unbuilt": failed,
      "/config.js": "404 Not Found",
      "/users.json": "404 Not Found"
    })
    assert.include(
      (await projects.log.find("ANY /second")).text,
      "shoal: the vercel route ANY /second answers 500, because second.js failed to load: Error: no token"
    )
  })

  it("fails to start if none of its independent routes loads", async () => {
    const routes = [{ path: "/a", file: "a.js" }, { path: "/b", blocked: "no check" }]
    const started = start({ independent: true, routes }, { "a.js": `throw new Error("no key")` })
    assert.include(await Projects.failure(started), "no key")
  })

  it("gives a scheduled Netlify function a JSON body", async () => {
    const app = await start(
      { type: "netlify", routes: [{ schedule: "0 3 * * *", file: "a.js" }] },
      { "a.js": "export default async (request) => Response.json(await request.json())" }
    )
    assert.strictEqual(await app.text("POST /.schedule/a-js", run), "200 {}")
  })

  it("runs a scheduled route only on its schedule", async () => {
    const app = await start({
      routes: [
        { schedule: "0 3 * * *", file: "jobs.js", export: "clean", type: "lambda", input: { days: 7 } },
        { schedule: "0 3 * * *", file: "worker.js", type: "cloudflare" }
      ]
    }, {
      "jobs.js": `export const clean = async (event) => console.log("cleaned", event.days)`,
      "worker.js":
        `export default { scheduled: (event, env, context) => context.waitUntil(Promise.reject(event.cron)) }`
    })
    const [first, second] = app.options.schedules?.map(({ path }) => path) ?? []
    assert.strictEqual(await app.text(`POST ${first}`), "404 Not Found")
    assert.strictEqual(await app.text(`POST ${first}`, run), "204")
    await projects.log.find("cleaned 7")
    assert.match(await app.text(`POST ${second}`, run), /^500 .*0 3 \* \* \*/)
  })

  it("serves the files beside its handlers, but not their code", async () => {
    const app = await start({
      type: "vercel",
      static: ".",
      routes: [{ path: "/api/:id", file: "api/item.js" }, { path: "/private/*", blocked: "a login" }],
      redirects: [
        "/old/:slug.html /posts/:slug 308",
        "/v1/* /api/:splat?version=1 200",
        "/a-:id /b/:id",
        "/out https://a.test 200"
      ],
      headers: { "/*": { "X-Frame-Options": "DENY" } }
    }, {
      "package.json": {},
      "index.html": "home",
      "about.html": "about",
      "docs/index.html": "docs",
      "404.html": "lost",
      "private/plan.txt": "",
      "_redirects": "/team /about 302",
      "lib/keys.json": { key: 1 },
      "api/item.js": `import { key } from "../lib/keys.json"\nexport default (req, res) => res.json([key, req.url])`
    })
    assert.match(app.printed, /public: 4 files from \S+: 404.html, about.html, docs\/, index.html\n/)
    assert.match(app.printed, /"\/a-:id \/b\/:id" under "redirects" in function.json is ignored: :id is not a/)
    assert.include(app.printed, "proxying to another server is not supported")
    assert.include(app.printed, "a handler imports them: lib/keys.json")
    assert.isUndefined(app.options.staticDirectory, "the gateway would leave out the header")
    await answers(app, {
      "/": "200 home",
      "/about": "200 about",
      "/docs?a=1": "301 /docs/?a=1",
      "/team": "302 /about",
      "/old/hello.html": "308 /posts/hello",
      "/api/7": `200 [1,"/api/7?id=7"]`,
      "POST /v1/7?a=b": `200 [1,"/v1/7?a=b&version=1&id=7"]`,
      "/lib/keys.json": "404 lost",
      "/package.json": "404 lost",
      "/function.json": "404 lost",
      "/x/..%2f..%2fpackage.json": "404 lost",
      "/private/plan.txt": "403 This route is blocked in function.json."
    })
    for (const path of ["/", "/api/7"]) {
      assert.strictEqual((await app.call(path)).headers.get("x-frame-options"), "DENY")
    }
    const headers = { "if-none-match": (await app.call("/about")).headers.get("etag") ?? "" }
    assert.strictEqual(await app.text("/about", { headers }), "304")
    assert.strictEqual(await app.text("/about", { headers: { range: "bytes=1-2" } }), "206 bo")
  })

  it.each([
    [
      [{ path: "/:a", file: "a.js" }, { path: "/:b/", file: "a.js" }],
      "routes[1] (ANY /:b/): it matches the same requests as routes[0]"
    ],
    [[{ path: "/{id}", file: "a.js" }], `routes[0] (ANY /{id}): "{id}" is not a valid segment`],
    [[{ path: "/*/a", file: "a.js" }], `"*" must be the last segment`],
    [[{ file: "a.js" }], `routes[0]: expected either "path" or "schedule"`],
    [[{ path: "/", file: "b.js" }], "routes[0] (ANY /): b.js does not exist"],
    [[{ path: "/", file: "../outside.js" }], "routes[0] (ANY /): ../outside.js is outside the project"],
    [[{ path: "/", file: "a.js", type: "azure" }], `"routes[0].type": Expected`],
    [
      [{ path: "/", file: "a.js", export: "lsit" }],
      `route ANY /: a.js has no such handler named "lsit". It exports list`
    ]
  ])("is refused if they are %j", async (routes, message) => {
    const error = await Projects.failure(
      start({ routes }, { "a.js": "export const list = () => {}", "../outside.js": "" })
    )
    assert.include(error, message)
    assert.include(error, "function.json")
  })
})
