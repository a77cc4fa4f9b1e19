import { assert, describe, it } from "@effect/vitest"
import * as Net from "node:net"
import { unreadMs } from "../../../../src/runtime/gateway/http/Connection.ts"
import * as ConnectionLimit from "../../../../src/runtime/gateway/http/ConnectionLimit.ts"
import type * as Exchange from "../../../../src/runtime/gateway/http/Exchange.ts"
import * as HttpServer from "../../../../src/runtime/gateway/http/HttpServer.ts"
import type { Log } from "../../../../src/runtime/gateway/Log.ts"
import { GatewayMetrics } from "../../../../src/runtime/gateway/metrics/GatewayMetrics.ts"
import * as Nodes from "../Nodes.ts"

describe("the client limit", () => {
  it("reserves descriptors for the node but always allows a few clients", () => {
    for (const limit of [64, 100, 256, 1024, 4096, 65_536, 1_048_576, Infinity]) {
      for (const others of [40, 60, 300]) {
        const places = ConnectionLimit.computeLimit({ limit, others })
        assert.isAtLeast(places, ConnectionLimit.minClients)
        assert.isAtMost(places, ConnectionLimit.maxClients)
        if (places > ConnectionLimit.minClients) assert.isAtLeast(limit - others - places, 12)
      }
    }
    assert.strictEqual(ConnectionLimit.computeLimit({ limit: 1024, others: 48 }), 848)
    // An idle node reserves descriptors for its functions.
    assert.strictEqual(ConnectionLimit.computeLimit({ limit: 64, others: 30 }), ConnectionLimit.minClients)
    assert.strictEqual(ConnectionLimit.computeLimit({ limit: Infinity, others: 48 }), ConnectionLimit.maxClients)
  })
})

/** Starts a server with a manual clock, room for ten clients, and three overflow connections. */
const start = async () => {
  const metrics = new GatewayMetrics()
  const log: Array<Parameters<Log>[0]> = []
  const held: Array<Exchange.Exchange> = []
  let now = 10_000
  const server = HttpServer.createServer({
    bootId: 1,
    metrics,
    state: { draining: false },
    keepAliveMs: undefined,
    accept: (exchange) => {
      if (exchange.url === "/hold") held.push(exchange)
      else exchange.answer(200, "text/plain", "fine")
    }
  })
  let others = 48
  const openFiles = { limit: () => 70, count: async () => others + connectionLimit.clients }
  const connectionLimit: ConnectionLimit.ConnectionLimit = new ConnectionLimit.ConnectionLimit({
    server,
    metrics,
    now: () => now,
    log: (line) => log.push(line),
    openFiles
  })
  const pass = async (milliseconds: number) => {
    now += milliseconds
    connectionLimit.sweep(now)
    await new Promise((done) => setImmediate(done))
  }
  await pass(0)
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done))
  const address = server.address()
  const port = typeof address === "object" && address !== null ? address.port : 0
  const sockets: Array<Net.Socket> = []
  /** Opens a persistent connection and optionally sends a request. */
  const connect = async (path?: string) => {
    const before = connectionLimit.clients + metrics.clientsRefused + metrics.clientsClosed
    const socket = Net.connect(port, "127.0.0.1").on("error", () => {})
    sockets.push(socket)
    let heard = ""
    socket.on("data", (chunk: Buffer) => heard += chunk.toString())
    if (path !== undefined) socket.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`)
    await Nodes.until(() => connectionLimit.clients + metrics.clientsRefused + metrics.clientsClosed > before)
    if (path !== undefined && path !== "/hold") await Nodes.until(() => heard !== "" || socket.destroyed)
    return { socket, heard: () => heard }
  }
  const crowd = async (size: number, path?: string) => {
    const clients = []
    for (let at = 0; at < size; at++) clients.push(await connect(path))
    return clients
  }
  return {
    metrics,
    log,
    held,
    pass,
    crowd,
    connect,
    connectionLimit,
    grow: (by: number) => others += by,
    [Symbol.asyncDispose]: async () => {
      sockets.forEach((socket) => socket.destroy())
      await new Promise((done) => server.close(done))
    }
  }
}

const messages = (log: ReadonlyArray<Parameters<Log>[0]>) => log.map(({ message }) => message)

describe("ConnectionLimit", () => {
  it("closes only connections that exceed the idle timeout", async () => {
    await using node = await start()
    const [early, busy] = [await node.connect("/"), await node.connect("/hold")]
    await node.pass(1000)
    const late = await node.connect("/")
    await node.pass(1000)
    await node.pass(HttpServer.keepAliveMs - 500)
    await Nodes.until(() => early.socket.destroyed)
    assert.deepStrictEqual([busy, late].map(({ socket }) => socket.destroyed), [false, false])
    assert.strictEqual(node.connectionLimit.clients, 2)
  })

  it("closes a public connection whose client never reads its response", async () => {
    await using node = await start()
    for (const client of await node.crowd(2, "/hold")) client.socket.pause()
    await Nodes.until(() => node.held.length === 2)
    Object.assign(node.held[0]?.connection ?? {}, { ingress: {} })
    const body = Buffer.alloc(32 * 1024 * 1024)
    for (const exchange of node.held) exchange.answer(200, "text/plain", body)
    await node.pass(1000)
    await node.pass(HttpServer.keepAliveMs)
    assert.strictEqual(node.connectionLimit.clients, 2)
    await node.pass(unreadMs)
    assert.strictEqual(node.connectionLimit.clients, 1)
  })

  it("evicts the longest-idle connection, even one that was never used", async () => {
    await using node = await start()
    const silent = await node.crowd(5)
    await node.pass(2000)
    const keeping = await node.crowd(5, "/")
    await node.pass(2000)
    await node.pass(2000)
    for (const client of silent) {
      assert.include((await node.connect("/")).heard(), "200 OK")
      await Nodes.until(() => client.socket.destroyed)
    }
    assert.isTrue(keeping.every(({ socket }) => !socket.destroyed))
    assert.strictEqual(node.metrics.clientsClosed, 5)
    assert.strictEqual(node.metrics.clientsRefused, 0)
    assert.deepStrictEqual(messages(node.log), ["too many clients; closing idle connections"])
    assert.include(String(node.log[0]?.fields["cause"]), "the open file limit is 70")
  })

  it("keeps active connections, returns 503 to a few extra and drops the rest", async () => {
    await using node = await start()
    const busy = await node.crowd(10, "/hold")
    await node.pass(5000)
    await node.pass(5000)
    const refused = await node.connect("/")
    assert.match(
      refused.heard(),
      /503 Service Unavailable[^]*Connection: close[^]*"reason":"no-capacity"[^]*"retryable":true/i
    )
    await Nodes.until(() => refused.socket.destroyed)
    const beyond = await node.crowd(6)
    await Nodes.until(() => beyond.filter(({ socket }) => socket.destroyed).length === 3)
    assert.isTrue(busy.every(({ socket }) => !socket.destroyed))
    assert.deepStrictEqual(messages(node.log), ["too many clients; refusing new ones"])
    for (const exchange of node.held) exchange.answer(200, "text/plain", "held")
    await Nodes.until(() => busy.every(({ heard }) => heard().endsWith("held")))
    await node.pass(2000)
    await node.pass(2000)
    assert.include((await node.connect("/")).heard(), "200 OK")
    await node.pass(70_000)
    assert.strictEqual(messages(node.log).at(-1), "client connections are back below the limit")
  })

  it("lowers the limit when the node needs more descriptors", async () => {
    await using node = await start()
    await node.crowd(10, "/")
    await node.pass(2000)
    node.grow(4)
    await node.pass(2000)
    await node.pass(2000)
    await Nodes.until(() => node.connectionLimit.clients === 6)
  })
})
