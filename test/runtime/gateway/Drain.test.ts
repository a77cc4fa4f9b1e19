import { assert, describe, it } from "@effect/vitest"
import * as Drain from "../../../src/runtime/gateway/Drain.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const hello = Fakes.manifestOf("hello")
const path = "/function/hello"

describe("A draining gateway", () => {
  it("stops peers from forwarding and finishes the calls they already sent", async () => {
    const held: Array<Parameters<Fakes.Handler>[1]> = []
    await using nodes = await Nodes.simulate({
      functions: [hello],
      count: 3,
      handler: (head, stream, instance) => {
        if (head.url === "/hold") held.push(stream)
        else Fakes.reply(stream, instance.id)
      }
    })
    const { first, second } = nodes
    assert.strictEqual((await Nodes.call(first, path)).headers["x-shoal-node"], "n1")
    const holding = Nodes.call(second, `${path}/hold`, { method: "POST", body: "x" })
    await nodes.clock.until(() => held.length === 1)
    const draining = first.gateway.drain()
    // The listener closes once all have confirmed.
    await nodes.clock.until(() => first.log.some(({ message }) => message.startsWith("draining;")))
    const next = await Nodes.call(second, path, { method: "POST", body: "x" })
    assert.strictEqual(next.headers["x-shoal-node"], "n2")
    assert.match((await Nodes.call(second, "/metrics")).text, /^shoal_gateway_retried_total 0$/m)
    held.forEach((stream) => Fakes.reply(stream, "held"))
    assert.strictEqual((await holding).text, "held")
    await draining
  })

  it("waits for slow clients to read their responses", async () => {
    const answer = Buffer.alloc(30_000_000, "x") // Larger than the socket buffers.
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => Fakes.reply(stream, answer)
    })
    const response = await Nodes.open(nodes.first, path) // The response is left unread for now.
    const ending = nodes.first.gateway.drain().then(() => nodes.first.gateway.close())
    await nodes.clock.advance(Drain.responsesMs - 1000)
    const { cut, text } = await Nodes.read(response)
    assert.isFalse(cut)
    assert.strictEqual(text.length, answer.length)
    await ending
  })

  it("stops waiting for a client that does not read its response", async () => {
    await using nodes = await Nodes.simulate({
      functions: [Fakes.manifestOf("hello", { timeoutMs: 1000 })],
      handler: (_head, stream) => Fakes.reply(stream, Buffer.alloc(200_000))
    })
    nodes.network.conditions.bufferBytes = 1000
    const socket = nodes.network.connect(nodes.first.port)
    socket.write(`GET ${path} HTTP/1.1\r\nhost: a\r\n\r\n`)
    await nodes.clock.advance(0)
    const began = nodes.clock.now()
    await nodes.first.gateway.drain()
    assert.closeTo(nodes.clock.now() - began, Drain.responsesMs, 100)
  })

  it("keeps serving with Connection: close while lingering", async () => {
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (_head, stream) => Fakes.reply(stream, "x")
    })
    const began = nodes.clock.now()
    const draining = nodes.first.gateway.drain(1000)
    await nodes.clock.advance(999)
    const answer = await Nodes.call(nodes.first, path, { agent: nodes.first.agent({ keepAlive: true }) })
    assert.deepStrictEqual([answer.status, answer.headers["connection"]], [200, "close"])
    await draining
    assert.strictEqual(nodes.clock.now() - began, 1000)
  })

  it("serves another request on a connection that was busy when the drain began", async () => {
    const held: Array<Parameters<Fakes.Handler>[1]> = []
    await using nodes = await Nodes.simulate({
      functions: [hello],
      handler: (head, stream) => {
        if (head.url !== "/hold") return Fakes.reply(stream, "again")
        stream.head(Buffer.from(JSON.stringify({ status: 200, headers: [] })))
        stream.write(Buffer.from("begun "))
        held.push(stream)
      }
    })
    const agent = nodes.first.agent({ keepAlive: true, maxSockets: 1 })
    const response = await Nodes.open(nodes.first, `${path}/hold`, { agent })
    // The delay is also how long the client has to reuse the connection.
    const draining = nodes.first.gateway.drain(1000)
    await nodes.clock.until(() => nodes.first.log.length > 0)
    const next = Nodes.call(nodes.first, path, { agent }) // Queued until the connection is free.
    held.forEach((stream) => stream.end())
    assert.strictEqual((await Nodes.read(response)).text, "begun ")
    const answer = await next
    assert.strictEqual(answer.text, "again")
    assert.strictEqual(answer.headers["connection"], "close")
    await draining
    agent.destroy()
  })
})
