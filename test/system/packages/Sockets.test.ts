/** Runs `ws`, socket.io and an MCP server on a three-node cluster, using each package's own client. */
import { once } from "node:events"
import { createRequire } from "node:module"
import * as Path from "node:path"
import { afterAll, assert, beforeAll, describe, expect, it } from "vitest"
import * as AppUpload from "../e2e/AppUpload.ts"
import { ended, LocalCluster, type Node, shoal, waitUntil } from "../e2e/LocalCluster.ts"

const folder = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/packages/sockets")
const load = createRequire(`${folder}/`)
const { WebSocket } = load("ws")

describe("WebSockets and sessions", () => {
  let cluster: LocalCluster
  const nodeAt = (index: number): Node => cluster.node(`n${index % 3 + 1}`)

  const deploy = async (file: string, name: string, flags: string) => {
    const args = [Path.join(folder, file), "--name", name, "--server", nodeAt(0).http, ...flags.split(" ")]
    const { code, stderr } = await shoal(["deploy", ...args])
    assert.strictEqual(code, 0, stderr)
  }
  const connect = async (node: Node, path: string) => {
    const socket = new WebSocket(`${node.http}/function/${path}`)
    await once(socket, "open")
    return socket
  }
  const connectAll = (path: string) => Promise.all(cluster.alive.map((node) => connect(node, path)))
  const callAll = async (name: string, headers: Record<string, string> = {}) => {
    const answers = await Promise.all(cluster.alive.map((node) => node.call(`/function/${name}`, { headers })))
    for (const { body, status } of answers) assert.strictEqual(status, 200, body)
    return new Set(answers.map(({ body }) => body))
  }
  const readMetric = async (node: Node, name: string) => {
    const line = (await node.call("/metrics")).body.split("\n").find((line) => line.startsWith(`${name} `))
    return Number(line?.slice(name.length) ?? 0)
  }
  const countInstances = async (name: string) => {
    const metric = `shoal_function_instances{function="${name}"}`
    return (await Promise.all(cluster.alive.map((node) => readMetric(node, metric)))).reduce((a, b) => a + b)
  }

  beforeAll(async () => {
    cluster = await LocalCluster.start(3)
    await deploy("chat.js", "chat", "--single-instance")
  })
  afterAll(() => cluster?.stop())

  it("broadcasts a large message to clients on every node", async () => {
    const sockets = await connectAll("chat")
    const message = Buffer.alloc(1_000_000, "shoal")
    for (const sender of sockets) {
      const received = Promise.all(sockets.map((socket) => once(socket, "message")))
      sender.send(message)
      for (const [data] of await received) assert.isTrue(message.equals(data))
    }
    for (const socket of sockets) {
      socket.close(4000)
      assert.strictEqual((await once(socket, "close"))[0], 4000)
    }
  })

  it.each([
    { name: "process", launch: { entry: "index.mjs" } },
    { name: "command", launch: { command: [process.execPath, "index.mjs"] } }
  ])("carries WebSockets to a $name app", async (app) => {
    const files = { "index.mjs": `import ${JSON.stringify(Path.join(folder, "chat.js"))}` }
    const { body, status } = await AppUpload.deploy(nodeAt(0), { ...app, files })
    assert.isBelow(status, 300, body)
    const message = Buffer.alloc(1_000_000, "shoal")
    for (const socket of await connectAll(`${app.name}/echo`)) {
      socket.send(message)
      assert.isTrue(message.equals((await once(socket, "message"))[0]))
      socket.close(4000)
      assert.strictEqual((await once(socket, "close"))[0], 4000)
    }
  })

  it("relays rejected handshakes and ignores other upgrades", async () => {
    for (const node of cluster.alive) await expect(connect(node, "chat/private")).rejects.toThrow("401")
    await expect(connect(nodeAt(0), "missing")).rejects.toThrow("404")
    assert.strictEqual((await callAll("chat", { connection: "Upgrade", upgrade: "h2c" })).size, 1)
  })

  it("pauses the sender while clients do not read, and keeps serving calls", async () => {
    const flooded = async () => Number((await nodeAt(0).call("/function/chat/flooded")).body)
    const sockets = await connectAll("chat/flood")
    for (const socket of sockets) socket.pause()
    const stalledAt = await waitUntil("the sender pauses", async () => {
      const before = await flooded()
      await callAll("chat")
      return before === await flooded() && before
    })
    for (const socket of sockets) socket.resume()
    await waitUntil("the sender resumes", async () => await flooded() > stalledAt + 4_000_000)
    for (const socket of sockets) socket.terminate()
  })

  it("exempts WebSockets from the call limits, and drains them on deploy", async () => {
    await deploy(
      "chat.js",
      "plain",
      "--concurrency 1 --instances 1 --timeout 3s --max-connections 2 --connection-drain 0s"
    )
    const node = nodeAt(1)
    const sockets = [await connect(node, "plain/echo"), await connect(node, "plain/echo")]
    await expect(connect(node, "plain")).rejects.toThrow("503")
    // This stream starts after the WebSockets, so their deadlines have passed when it times out.
    const stream = await fetch(`${node.http}/function/plain/stream`)
    await expect(stream.text()).rejects.toThrow()
    await waitUntil("the hint is logged", () => cluster.alive.some(({ stderr }) => stderr.includes("--long-streams")))
    for (const socket of sockets) {
      socket.send("hello")
      assert.strictEqual(String((await once(socket, "message"))[0]), "hello")
    }
    const closed = Promise.all(sockets.map((socket) => once(socket, "close")))
    await deploy("chat.js", "plain", "--connection-idle 1s --affinity cookie --min-instances 3")
    await closed
  })

  it("closes an idle WebSocket", async () => {
    await once(await connect(nodeAt(0), "plain"), "close")
    assert.strictEqual(await readMetric(nodeAt(0), `shoal_gateway_connections_closed_total{outcome="timeout"}`), 1)
  })

  it("keeps a cookie's session on its instance through every node", async () => {
    await waitUntil("several instances serve calls", async () => (await callAll("plain")).size > 1)
    for (const node of cluster.alive) {
      const { body, headers } = await node.call("/function/plain")
      const cookie = `theme=dark; ${headers["set-cookie"]?.[0]?.split(";")[0]}`
      assert.deepStrictEqual([...await callAll("plain", { cookie })], [body])
    }
  })

  it("upgrades socket.io clients and reaches all of them", async () => {
    await deploy("io.js", "io", "--single-instance")
    const { io } = load("socket.io-client")
    const clients = cluster.alive.map(({ http }) => io(http, { path: "/function/io/socket.io", reconnection: false }))
    await waitUntil(
      "all clients upgrade",
      () => clients.every((client) => client.connected && client.io.engine.transport.name === "websocket")
    )
    const heard = Promise.all(clients.map((client) => once(client, "said")))
    clients[0].emit("say", "hi")
    assert.deepStrictEqual(await heard, [["hi"], ["hi"], ["hi"]])
    for (const client of clients) client.close()
  })

  it("serves eight MCP sessions whose requests rotate between nodes", async () => {
    await deploy("mcp.js", "mcp", "--affinity header:Mcp-Session-Id --long-streams --concurrency 5 --min-instances 3")
    await waitUntil("three instances run", async () => await countInstances("mcp") >= 3)
    const { Client } = load("@modelcontextprotocol/sdk/client/index.js")
    const { StreamableHTTPClientTransport } = load("@modelcontextprotocol/sdk/client/streamableHttp.js")
    const clients = Array.from({ length: 8 }, () => new Client({ name: "test", version: "1.0.0" }))
    for (const [index, client] of clients.entries()) {
      let turn = index
      const rotate = (_: URL, init: RequestInit) => fetch(`${nodeAt(turn++).http}/function/mcp`, init)
      await client.connect(new StreamableHTTPClientTransport(new URL(nodeAt(0).http), { fetch: rotate }))
    }
    for (const text of ["1", "2", "3"]) {
      for (const client of clients) assert.strictEqual((await client.callTool({ name: "count" })).content[0].text, text)
    }
    for (const node of cluster.alive) {
      await waitUntil("no stream counts as a call", async () => await readMetric(node, "shoal_gateway_inflight") === 0)
      await waitUntil("streams are open", async () => await readMetric(node, "shoal_gateway_connections") > 0)
    }
    for (const client of clients) await client.close()
  })

  it("replaces the single instance of an unreachable node, and returns to one afterward", async () => {
    const before = await nodeAt(0).call("/function/chat")
    const owner = cluster.node(String(before.headers["x-shoal-node"]))
    owner.kill("SIGSTOP")
    for (const node of cluster.alive.filter((node) => node !== owner)) {
      await waitUntil("a replacement responds", async () => (await node.call("/function/chat")).status === 200)
    }
    owner.kill("SIGCONT")
    await cluster.settled(3)
    await waitUntil(
      "one instance remains",
      async () => (await callAll("chat")).size === 1 && await countInstances("chat") === 1
    )
  })

  it("closes connections and moves the single instance when its node leaves", async () => {
    const owner = cluster.node(String((await nodeAt(0).call("/function/chat")).headers["x-shoal-node"]))
    const closed = Promise.all((await connectAll("chat")).map((socket) => once(socket, "close")))
    owner.kill("SIGTERM")
    await Promise.all([closed, ended(owner)])
    assert.strictEqual((await callAll("chat")).size, 1)
  })
})
