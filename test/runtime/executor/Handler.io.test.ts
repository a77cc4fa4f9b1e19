import { afterAll, assert, describe, it } from "@effect/vitest"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

describe("A fetch handler", () => {
  it("receives the client address, base path and request URL", async () => {
    const instance = await pool.start(folder.write(`
      export default (request, _, { base, client }) =>
        Response.json([request.url, new URL("/login", request.url).href, base, client ?? null])
    `))
    const asked = { origin: "https://shop.example", base: "/function/shop", client: "192.0.2.7" }
    assert.deepStrictEqual(JSON.parse((await Calls.call(instance, "/a?b=1", asked)).body), [
      "https://shop.example/a?b=1",
      "https://shop.example/login",
      "/function/shop",
      "192.0.2.7"
    ])
    assert.deepStrictEqual(JSON.parse((await Calls.call(instance, "/a")).body), [
      "http://function/a",
      "http://function/login",
      "",
      null
    ])
  })

  it("sees a client disconnect on every derived request", async () => {
    const instance = await pool.start(folder.write(`
      const kinds = {
        request: (request) => request.signal,
        clone: (request) => request.clone().signal,
        "clone of a clone": (request) => request.clone().clone().signal,
        copy: (request) => new Request(request).signal,
        "copy of a clone": (request) => new Request(request.clone()).signal,
        "clone of a copy": (request) => new Request(request, { method: "PUT" }).clone().signal,
        context: (_, context) => context.signal,
        any: (request) => AbortSignal.any([request.clone().signal, new AbortController().signal])
      }
      export default (request, _, context) => new Promise((resolve) => {
        for (const [name, find] of Object.entries(kinds)) {
          const signal = find(request.clone(), context)
          signal.addEventListener("abort", () => console.log(name, signal.reason.name))
        }
        console.log("listening", request instanceof Request, AbortController.name)
      })
    `))
    const stream = Calls.open(instance, "/", { method: "POST" })
    assert.include((await log.find("listening")).text, "true AbortController")
    stream.cancel()
    for (
      const name of [
        "request",
        "clone",
        "clone of a clone",
        "copy",
        "copy of a clone",
        "clone of a copy",
        "context",
        "any"
      ]
    ) {
      await log.until((line) => line.instance === instance.id && line.text === `${name} AbortError`)
    }
  })

  const replies: ReadonlyArray<readonly [what: string, code: string, body: string]> = [
    ["another class of this shape", `new Foreign("text", { status: 201, headers: [["a", "1"]] })`, "text"],
    [
      "an older node-fetch",
      `({ status: 201, headers: { raw: () => ({ a: ["1"], "set-cookie": ["x=1", "y=2"] }) }, body: Readable.from([Buffer.from("no"), "de"]) })`,
      "node"
    ],
    ["a plain object", `({ status: 201, headers: { a: 1, b: undefined }, body: "plain" })`, "plain"],
    ["bytes", `({ status: 201, headers: new Map([["a", "1"]]), body: new TextEncoder().encode("bytes") })`, "bytes"],
    [
      "a buffer of another realm",
      `({ status: 201, headers: { a: "1" }, body: vm.runInNewContext("new Uint8Array([104, 105]).buffer") })`,
      "hi"
    ],
    [
      "an iterable of parts",
      `({ status: 201, headers: { a: "1" }, body: ["p", new Uint8Array([97]), "rts"] })`,
      "parts"
    ],
    [
      "an asynchronous iterable",
      `({ status: 201, headers: { a: "1" }, body: (async function*() { yield "la"; yield "ter" })() })`,
      "later"
    ],
    [
      "a stream of text",
      `new Response(ReadableStream.from(["te", "xt"]), { status: 201, headers: { a: "1" } })`,
      "text"
    ],
    [
      "a stream without iterator",
      `({ status: 201, headers: { a: "1" }, body: { getReader: () => ReadableStream.from(["by", "hand"]).getReader() } })`,
      "byhand"
    ],
    [
      "one that is only read as a whole",
      `({ status: 201, headers: { a: "1" }, arrayBuffer: async () => new Uint8Array([111, 107]).buffer })`,
      "ok"
    ],
    ["a form", `({ status: 201, headers: { a: "1" }, body: new URLSearchParams({ b: "c d" }) })`, "b=c+d"]
  ]
  for (const [what, code, body] of replies) {
    it(`may respond with ${what}`, async () => {
      const instance = await pool.start(folder.write(`
        import { Readable } from "node:stream"
        import * as vm from "node:vm"
        class Foreign {
          #inner
          constructor(body, init) { this.#inner = new Response(body, init) }
          get status() { return this.#inner.status }
          get headers() { return this.#inner.headers }
          get body() { return this.#inner.body }
          get bodyUsed() { return this.#inner.bodyUsed }
        }
        export default () => (${code})
      `))
      const reply = await Calls.call(instance, "/")
      assert.deepStrictEqual([reply.error, reply.status, reply.body], [undefined, 201, body])
      assert.deepInclude(reply.headers, ["a", "1"])
      const cookies = reply.headers.filter(([name]) => name === "set-cookie").map(([, value]) => value)
      assert.deepStrictEqual(cookies, what === "an older node-fetch" ? ["x=1", "y=2"] : [])
      await instance.stop("tested")
    })
  }

  const mistakes: ReadonlyArray<readonly [code: string, message: RegExp]> = [
    [`"text"`, /^the handler returned string instead of a Response: use `return new Response\(text\)`$/],
    ["undefined", /returned undefined instead of a Response: is a `return` missing\?$/],
    ["({ total: 1 })", /returned Object instead of a Response: use `return Response.json\(value\)`$/],
    ["({ status: \"open\", body: 1 })", /returned Object instead of a Response/],
    ["({ statusCode: 200 })", /must be exported as `handler`$/],
    ["Response.error()", /Response.error\(\) cannot be sent/],
    ["({ status: 200, body: 5n })", /the Response body must be text, bytes or a stream; received bigint/],
    ["new Response(ReadableStream.from([{ a: 1 }]))", /chunks must be bytes or text; received Object/]
  ]
  it("gets a helpful error for an invalid response", async () => {
    for (const [code, message] of mistakes) {
      const instance = await pool.start(folder.write(`export default () => (${code})`))
      const { error } = await Calls.call(instance, "/")
      assert.strictEqual(error?.code, "handler-error", code)
      assert.match(error?.message ?? "", message)
      await instance.stop("tested")
    }
  })

  it("can use the CommonJS globals", async () => {
    const spec = folder.write(`
      export default () => Response.json([
        __dirname, __filename, require("node:path").sep, typeof module.exports, module.exports === exports,
        require.main === module
      ])
    `)
    const instance = await pool.start(spec)
    const found = JSON.parse((await Calls.call(instance, "/")).body)
    assert.deepStrictEqual(found, [folder.path, spec.bundlePath, "/", "object", true, false])
  })
})
