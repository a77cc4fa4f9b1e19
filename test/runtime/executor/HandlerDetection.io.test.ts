import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Function from "../../conformance/Function.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const room = { executor: pool, log }
const shape = (name: string) => ({ spec: Calls.spec(`shapes/${name}`), streams: true })

Function.suiteWith("A function of the fetch style", shape("fetch"), room)
Function.suiteWith("A listener of node:http", shape("listener"), room)
Function.suiteWith("A server of node:http", shape("server"), room)
Function.suiteWith("A handler of AWS Lambda", { ...shape("lambda"), streams: false }, room)

describe("An app that listens on a port", () => {
  const listener = `(req, res) => res.end(\`\${server.listening} \${server.address().port}\`)`
  const apps: ReadonlyArray<readonly [what: string, code: string, body: string]> = [
    [
      "and exports nothing",
      `const server = createServer(${listener})
       server.listen(80, "127.0.0.1", function() { console.log("listens", this === server, server.address().port) })`,
      "true 80"
    ],
    [
      "after it has waited for something",
      `let server
       setTimeout(() => { server = createServer(${listener}).listen({ port: "81" }) }, 20)
       await new Promise((resolve) => setImmediate(resolve))`,
      "true 81"
    ],
    [
      "in a module that was compiled to export nothing",
      `setTimeout(() => createServer((req, res) => res.end("listens")).listen(83), 20)
       export default {}`,
      "listens"
    ],
    [
      "and exports itself, and waits for its server",
      `const server = createServer()
       await new Promise((resolve) => server.listen(82).once("listening", resolve))
       export default ${listener}`,
      "true 82"
    ]
  ]
  for (const [what, code, body] of apps) {
    it(`${what} serves calls from multiple instances`, async () => {
      const spec = folder.write(`import { createServer } from "node:http"\n${code}`)
      for (const instance of await Promise.all([pool.start(spec), pool.start(spec)])) {
        assert.strictEqual((await Calls.call(instance, "/")).body, body)
        await instance.stop("tested")
      }
    })
  }

  it("really listens on port 0, or if it is not the handler", async () => {
    const instance = await pool.start(folder.write(`
      import { createServer } from "node:http"
      const free = await new Promise((resolve) => {
        const server = createServer((_, res) => res.end("inner")).listen(0, "127.0.0.1", () => resolve(server))
      })
      const { port } = free.address()
      await new Promise((resolve) => free.close(resolve))
      const named = createServer((_, res) => res.end("named")).listen(port, "127.0.0.1")
      const inner = createServer((_, res) => res.end("inner")).listen(0, "127.0.0.1")
      const get = async (server) => (await fetch(\`http://127.0.0.1:\${server.address().port}/\`)).text()
      export default async () => new Response(\`\${await get(named)} \${await get(inner)}\`)
    `))
    assert.strictEqual((await Calls.call(instance, "/")).body, "named inner")
  })
})

describe("A module", () => {
  it("without a handler is rejected with its exports and a suggested fix", async () => {
    const modules: ReadonlyArray<readonly [code: string, found: string]> = [
      [
        `export const routes = [], port = 1`,
        "it exports port, routes, but has no default export. Export a default function"
      ],
      [`export const a = undefined; export default {}`, "it exports a, but has no default export. Export"],
      [`export default { routes: [], port: 1 }`, "its default export is an object with routes, port. Export"],
      [`export default "text"`, "its default export is a string. Export"],
      [`export default null`, "its default export is null. Export"]
    ]
    for (const [code, found] of modules) {
      const refused = await pool.start(folder.write(code)).then(() => "started", (error: unknown) => error)
      assert.deepInclude(refused, { reason: "no-handler" })
      assert.include(String(refused), `it has no handler: ${found}`)
    }
  })

  it("may use CommonJS interop or export a promise", async () => {
    const answer = `() => new Response("found")`
    const modules = [
      `export default { __esModule: true, default: ${answer} }`,
      `export default Promise.resolve(${answer})`,
      `export default { handler: async () => "found" }`,
      `export default Promise.resolve({ fetch: ${answer} })`,
      `export const handler = ${answer}, dispose = async () => {}`,
      // A router with a method for every name must not be mistaken for a promise.
      `export default new Proxy({ fetch: ${answer} }, { get: (own, name) => own[name] ?? (() => {}) })`
    ]
    for (const code of modules) {
      const instance = await pool.start(folder.write(code))
      assert.strictEqual((await Calls.call(instance, "/")).body, "found", code)
      await instance.stop("tested")
    }
  })

  it("may export a node:http listener as `handler` and also call listen", async () => {
    const instance = await pool.start(folder.write(`import { createServer } from "node:http"
      export const handler = (req, res) => void res.end("answered " + req.url)
      createServer(handler).listen(4321)`))
    assert.strictEqual((await Calls.call(instance, "/a")).body, "answered /a")
    await instance.stop("tested")
  })

  it("is detected as a listener or a fetch handler by its second parameter", async () => {
    const kinds: ReadonlyArray<readonly [code: string, body: string]> = [
      [`function handler({ url }, response) { response.end("listener") }`, "listener"],
      [`async (req, _res) => void _res.end("listener")`, "listener"],
      [`(e, t) => { t.statusCode = 200; t.end("listener") }`, "listener"],
      [`Object.assign((req, res, next) => res.end("listener"), { handle() {}, use() {} })`, "listener"],
      [`(request, env) => new Response(typeof env)`, "object"],
      [`(request, { A }) => new Response(A)`, "a"],
      [`(request, env, context) => new Response(context.callId)`, "asked"],
      [`(request, env) => new Response(String(env.end) + env.statusCode + env.A)`, "undefinedundefineda"],
      [`(request, res, context) => new Response(res.A + new URL(request.url).pathname + context.callId)`, "a/asked"],
      [`(request, res) => new Response(JSON.stringify(res))`, `{"A":"a"}`],
      [`(req, res) => run(req, res); const run = (a, b) => new Response(b.A + a.headers.has("x"))`, "afalse"],
      [`(req, res) => run(req, res); const run = async (a, b) => b.end(await new Response(a.url).text())`, "/"],
      [`(req, res) => void setTimeout(res.end.bind(res), 0, "bound")`, "bound"],
      [`(req, res) => new Response(req.httpVersion)`, "1.1"],
      [`(request, env, { waitUntil, depth }) => (waitUntil(Promise.resolve()), new Response(depth))`, "0"],
      [`(request, env, context) => ({ ...context }.waitUntil(Promise.resolve()), new Response("spread"))`, "spread"],
      [`async (request, res) => new Response("returned")`, "returned"]
    ]
    for (const [code, body] of kinds) {
      const instance = await pool.start(folder.write(`export default ${code}`, { env: { A: "a" } }))
      const reply = await Calls.call(instance, "/", { callId: "asked" })
      assert.deepStrictEqual([reply.body, reply.error], [body, undefined], code)
      await instance.stop("tested")
    }
  })
})
