import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const plain = Fakes.manifestOf("report", { timeoutMs: 6000 })
const path = "/function/report"
const workMs = 5000

/** Starts two nodes. The function is warm on the first, and calls enter through the second. */
const start = async (manifest: Link.Version = plain) => {
  const runs: Array<string> = []
  const canceled: Array<string> = []
  const nodes: Nodes.Simulation = await Nodes.simulate({
    functions: [manifest],
    count: 2,
    handler: ({ url }, stream, { id }) => {
      if (url === "/warm-up") return Fakes.reply(stream, id)
      runs.push(id)
      stream.onCancel = () => canceled.push(id)
      nodes.clock.setTimer(
        workMs,
        () => url === "/throw" ? stream.error("handler-error", "no") : Fakes.reply(stream, id)
      )
    }
  })
  for (const node of nodes.nodes) assert.strictEqual((await Nodes.call(node, `${path}/warm-up`)).text, "n1-0")

  const stall = async (ms: number): Promise<void> => {
    nodes.first.freeze(true)
    await nodes.clock.advance(ms)
    nodes.first.freeze(false)
  }
  return { ...nodes, runs, canceled, stall }
}

describe("a call that needs five sixths of its timeout", () => {
  const requests: Record<string, Nodes.Asking> = {
    GET: {},
    PUT: { method: "PUT", body: "text" },
    "chunked PUT": { method: "PUT", onRequest: (request) => request.write("text", () => request.end()) }
  }
  const cases = Object.keys(requests).flatMap((kind) => [100, 2000, 4600, 4900].map((atMs) => ({ kind, atMs })))

  it.each(cases)("survives a pause of 300 ms ($kind, after $atMs ms)", async ({ atMs, kind }) => {
    await using nodes = await start()
    const answer = Nodes.call(nodes.second, path, requests[kind])
    await nodes.clock.advance(atMs)
    await nodes.stall(300)

    const { headers, status, text } = await answer
    assert.deepStrictEqual([status, text, headers["x-shoal-node"]], [200, "n1-0", "n1"])
    await nodes.clock.advance(10)
    assert.notInclude(nodes.canceled, "n1-0")
    assert.deepStrictEqual(nodes.canceled, nodes.runs.slice(1), "the second run is canceled")
    assert.match((await Nodes.call(nodes.second, "/metrics")).text, /^shoal_gateway_inflight 0$/m)
  })

  it("survives if the second run cannot start", async () => {
    await using nodes = await start()
    nodes.second.executor.failure = new Executor.StartError({ reason: "import-failed", message: "broken" })
    const answer = Nodes.call(nodes.second, path)
    await nodes.clock.advance(100)
    await nodes.stall(1500)
    assert.strictEqual((await answer).text, "n1-0")
  })

  it("survives if the second run crashes", async () => {
    await using nodes = await start()
    const answer = Nodes.call(nodes.second, path)
    await nodes.clock.advance(100)
    await nodes.stall(1500)
    assert.deepStrictEqual(nodes.runs, ["n1-0", "n2-0"])
    nodes.second.executor.started[0]?.end({ kind: "crashed", message: "exited" })
    assert.strictEqual((await answer).text, "n1-0")
  })

  it("runs only once on a single instance, however often that stalls", async () => {
    await using nodes = await start({ ...plain, options: { singleInstance: true } })
    const answer = Nodes.call(nodes.second, path, requests["PUT"])
    for (const atMs of [100, 500]) {
      await nodes.clock.advance(atMs)
      await nodes.stall(1500)
    }
    assert.strictEqual((await answer).text, "n1-0")
    assert.deepStrictEqual(nodes.runs, ["n1-0"])
  })

  it("reports the first run's exception without waiting for the second", async () => {
    await using nodes = await start()
    const answer = Nodes.call(nodes.second, `${path}/throw`)
    await nodes.clock.advance(1000)
    await nodes.stall(1500)
    assert.strictEqual(Nodes.errorOf(await answer)["reason"], "handler-error")
  })

  it("cancels the first run if the second responds first", async () => {
    await using nodes = await start(Fakes.manifestOf("report", { timeoutMs: 30_000 }))
    const answer = Nodes.call(nodes.second, path)
    await nodes.clock.advance(100)
    nodes.first.freeze(true)
    assert.strictEqual((await answer).text, "n2-0")
    nodes.first.freeze(false)
    await nodes.clock.advance(100)
    assert.match((await Nodes.call(nodes.first, "/metrics")).text, /^shoal_gateway_inflight 0$/m)
  })
})
