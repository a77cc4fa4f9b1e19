import { assert, describe, it } from "@effect/vitest"
import * as Http from "node:http"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Headers from "../../../src/runtime/gateway/http/Headers.ts"
import * as Calls from "./Calls.ts"

/** A fake gateway that echoes the depth and trace headers. */
const gateway = async (): Promise<{ readonly url: string } & AsyncDisposable> => {
  const server = Http.createServer((request, response) => {
    const sent = request.headers["x-shoal-depth"]
    const { traceparent = "" } = request.headers
    response.end(`${typeof sent === "string" ? Headers.depth(sent) : "none"}${traceparent.toString()}`)
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  const bound = server.address()
  return {
    url: `http://127.0.0.1:${typeof bound === "object" ? bound?.port : 0}`,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections()
      await new Promise((resolve) => server.close(resolve))
    }
  }
}

describe("CallDepth", () => {
  it("increments the depth header for fetch and node:http", async () => {
    const pool = ExecutorPool.make()
    await using there = await gateway()
    try {
      const instance = await pool.start(Calls.spec("calls"))
      const at = async (depth: number, query: string) => (await Calls.call(instance, `/?${query}`, { depth })).body
      const url = encodeURIComponent(`${there.url}/function/other?x=1`)
      const several = await Promise.all([0, 1, 7].map((depth) => at(depth, `fetch=${url}`)))
      assert.deepStrictEqual(several, ["1", "2", "8"])
      assert.strictEqual(await at(3, `http=${url}`), "4")
      assert.strictEqual(await at(5, `own=&fetch=${url}`), "6", "a header of its own does not hide it")
      assert.strictEqual(await at(5, `fetch=${encodeURIComponent(`${there.url}/elsewhere`)}`), "none")
    } finally {
      await pool.close()
    }
  })

  it("continues the trace of the running call, unless the function does so itself", async () => {
    const pool = ExecutorPool.make()
    await using there = await gateway()
    try {
      const instance = await pool.start(Calls.spec("calls"))
      const headers: Array<[string, string]> = [["traceparent", "-one"]]
      const at = async (query: string) => (await Calls.call(instance, `/?${query}`, { headers })).body
      const url = encodeURIComponent(`${there.url}/function/other`)
      assert.deepStrictEqual([await at(`fetch=${url}`), await at(`http=${url}`)], ["1-one", "1-one"])
      assert.strictEqual(await at(`traced=-two&fetch=${url}`), "1-two")
    } finally {
      await pool.close()
    }
  })
})
