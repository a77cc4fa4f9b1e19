import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Http from "node:http"
import * as Zlib from "node:zlib"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Calls from "./Calls.ts"

const text = "a text that is worth being compressed, ".repeat(50)
const encode: Readonly<Record<string, (text: string) => Uint8Array>> = {
  gzip: Zlib.gzipSync,
  br: Zlib.brotliCompressSync,
  deflate: Zlib.deflateSync,
  "gzip, br": (plain) => Zlib.brotliCompressSync(Zlib.gzipSync(plain)),
  identity: (plain) => Buffer.from(plain)
}

/** An upstream server that compresses its response with the encoding named in the path. */
const upstream = Http.createServer((request, response) => {
  const coding = decodeURIComponent((request.url ?? "").slice(1))
  const body = encode[coding]?.(text) ?? Buffer.from(text)
  response.setHeader("content-length", body.length)
  response.setHeader("set-cookie", ["a=1", "b=2"])
  if (coding !== "") response.setHeader("content-encoding", coding)
  response.end(body)
})
const pool = ExecutorPool.make()
let instance: Executor.Instance

beforeAll(async () => {
  await new Promise<void>((resolve) => upstream.listen(0, "127.0.0.1", resolve))
  instance = await pool.start(Calls.spec("passes"))
})
afterAll(async () => {
  await pool.close()
  upstream.closeAllConnections()
  await new Promise((resolve) => upstream.close(resolve))
})

/** Calls a function that forwards the upstream response in the given way. */
const pass = async (way: string, coding: string, method = "GET") => {
  const bound = upstream.address()
  const port = typeof bound === "object" ? bound?.port : 0
  const from = encodeURIComponent(`http://127.0.0.1:${port}/${encodeURIComponent(coding)}`)
  const { body, headers } = await Calls.call(instance, `/${way}?method=${method}&from=${from}`)
  const all = (name: string) => headers.filter(([other]) => other === name).map(([, value]) => value)
  return { body, coding: all("content-encoding"), length: all("content-length"), cookies: all("set-cookie") }
}

describe("FetchedResponse", () => {
  for (const coding of ["gzip", "br", "deflate", "gzip, br"]) {
    it(`drops stale ${coding} headers however the response is forwarded`, async () => {
      for (const way of ["direct", "clone", "body", "text", "headers", "each", "named"]) {
        const passed = await pass(way, coding)
        assert.deepInclude(passed, { body: text, coding: [], length: [] }, way)
      }
      const { body } = await pass("changed", coding)
      assert.strictEqual(body.length, 2 * text.length)
    })
  }

  it("keeps the encoding and length of an undecoded body", async () => {
    const length = [String(text.length)]
    assert.deepInclude(await pass("direct", ""), { body: text, coding: [], length })
    assert.deepInclude(await pass("clone", ""), { body: text, coding: [], length })
    assert.deepInclude(await pass("body", ""), { body: text, coding: [], length })
    assert.deepInclude(await pass("direct", "identity"), { body: text, coding: ["identity"], length })
    const head = await pass("direct", "gzip", "HEAD")
    assert.deepInclude(head, { body: "", coding: ["gzip"], length: [String(encode["gzip"]?.(text).length)] })
  })

  it("drops a copied content length if the body was replaced", async () => {
    const { body, length } = await pass("changed", "")
    assert.deepStrictEqual([body.length, length], [2 * text.length, []])
  })

  it("keeps an encoding that the function applied", async () => {
    assert.deepInclude(await pass("again", "gzip"), { coding: ["gzip"] })
  })

  it("forwards multiple cookies separately", async () => {
    for (const way of ["direct", "body", "each"]) {
      assert.deepStrictEqual((await pass(way, "gzip")).cookies, ["a=1", "b=2"], way)
    }
  })

  it("still exposes the encoding through headers.get", async () => {
    assert.strictEqual((await pass("told", "gzip")).body, `["gzip",true]`)
  })
})
