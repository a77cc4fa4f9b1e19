import { assert, describe, expect, it } from "@effect/vitest"
import * as Fs from "node:fs/promises"
import * as Http from "node:http"
import * as Net from "node:net"
import * as Gateway from "../../../src/runtime/gateway/Gateway.ts"
import { type Address, ListenError } from "../../../src/runtime/gateway/http/Listeners.ts"
import type * as Mux from "../../../src/runtime/mux/Mux.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const hello = Fakes.manifestOf("hello")
const path = "/function/hello"

describe("Gateway", () => {
  it("rejects a descriptor that is not a TCP socket and keeps serving", async () => {
    await using nodes = await Nodes.start({
      functions: [hello],
      handler: (_head, stream) => Fakes.reply(stream, "served")
    })
    const { gateway } = nodes.first
    const file = await Fs.open(import.meta.filename)
    const refused = await gateway.takeAddress(file.fd).then(() => undefined, (error: unknown) => error)
    await file.close()
    assert.instanceOf(refused, ListenError)
    assert.match(refused.message, /^the http listener: the inherited socket is not a TCP socket/)
    assert.strictEqual(gateway.served().port, nodes.first.port)
    assert.strictEqual((await Nodes.call(nodes.first, path)).text, "served")
  })

  it("reports which port is in use and leaves nothing open", async () => {
    await using nodes = await Nodes.start({ functions: [], handler: () => {} })
    const taken = { host: "127.0.0.1", port: nodes.first.port }
    const free = { host: "127.0.0.1", port: 0 }
    const attempt = async (http: Address, data: Address) => {
      const control = new Fakes.FakeControl(nodes.cluster, { id: "x", bootId: 7, status: "alive", data: undefined })
      const executor = new Fakes.FakeExecutor("x", () => {})
      const self = { id: "x", bootId: 7, label: "test" }
      const options = { http, data, self, executor, link: control.gateway, log: () => {} }
      return Gateway.makeGateway(options).then(() => undefined, (error: unknown) => error)
    }
    const http = await attempt(taken, free)
    assert.instanceOf(http, ListenError)
    assert.deepInclude(http, { reason: "port-in-use", listener: "http", port: taken.port })
    assert.include(http.message, `port ${taken.port} is in use`)
    const probe = Net.createServer()
    await new Promise<void>((done) => probe.listen(0, "127.0.0.1", done))
    const address = probe.address()
    if (address === null || typeof address === "string") throw new Error("a TCP server has a port")
    await new Promise((done) => probe.close(done))
    const data = await attempt({ host: "127.0.0.1", port: address.port }, taken)
    assert.deepInclude(data, { reason: "port-in-use", listener: "data" })
    const again = Net.createServer()
    await new Promise<void>((done) => again.listen(address.port, "127.0.0.1", done))
    again.close()
  })

  it("finishes accepted calls while draining and then accepts no more", async () => {
    const held: Array<Mux.MuxStream> = []
    await using nodes = await Nodes.start({ functions: [hello], handler: (_head, stream) => void held.push(stream) })
    const agent = new Http.Agent({ keepAlive: true })
    const answer = Nodes.call(nodes.first, path, { agent })
    await Nodes.until(() => held.length === 1)
    let drained = false
    const draining = nodes.first.gateway.drain().then(() => {
      drained = true
    })
    // The listener first accepts the connections that are already waiting.
    await expect.poll(() => Nodes.call(nodes.first, "/healthz").then(() => "served", () => "refused")).toBe("refused")
    assert.isFalse(drained)
    held.forEach((stream) => Fakes.reply(stream, "done"))
    assert.strictEqual((await answer).text, "done")
    await draining
    assert.strictEqual(nodes.first.control.count("drained"), 1)
    agent.destroy()
  })

  it("cancels a local or forwarded call when its client disconnects", async () => {
    let cancelled = 0
    await using nodes = await Nodes.start({
      functions: [hello],
      count: 2,
      handler: (_head, stream) => {
        stream.onCancel = () => cancelled++
        stream.head(Fakes.bytesOf("{\"status\":200,\"headers\":[]}"))
      }
    })
    for (const [hops, node] of nodes.nodes.entries()) {
      const response = await Nodes.open(node, path)
      assert.strictEqual(response.headers["x-shoal-hops"], String(hops))
      response.destroy()
      await Nodes.until(() => cancelled === hops + 1)
      assert.include((await Nodes.call(node, "/metrics")).text, "shoal_gateway_calls_total{outcome=\"aborted\"")
    }
  })

  it("fails in-flight calls on close without marking started ones as retryable", async () => {
    const held: Array<Mux.MuxStream> = []
    await using nodes = await Nodes.start({ functions: [hello], handler: (_head, stream) => void held.push(stream) })
    const answers = [1, 2, 3].map(() =>
      Nodes.call(nodes.first, path, { method: "POST" }).then(
        (answer) => `${answer.status} ${Nodes.errorOf(answer)["retryable"]}`,
        () => "closed"
      )
    )
    await Nodes.until(() => held.length === 3)
    await Promise.all([nodes.first.gateway.close(), nodes.first.gateway.close()])
    for (const answer of await Promise.all(answers)) assert.include(["503 false", "closed"], answer)
  })
})
