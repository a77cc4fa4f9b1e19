/** Tests handing a listening socket from one process to another. */
import { assert, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import * as Http from "node:http"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import * as Nodes from "../../runtime/gateway/Nodes.ts"
import { waitUntil } from "./LocalCluster.ts"

const path = "/function/hello"

interface Said {
  readonly taken: { readonly host: string; readonly port: number; readonly descriptor: number }
  readonly again: Said["taken"]
  readonly served: Said["taken"]
  readonly own: number
}

/** Starts the replacement process. */
const successor = async (descriptor: number | undefined) => {
  const main = Path.join(import.meta.dirname, "AddressMain.ts")
  const child = spawn(process.execPath, [main, "new"], { stdio: ["pipe", "pipe", "inherit", descriptor] })
  const said = await new Promise<Said>((done) => {
    child.stdout?.once("data", (line: Buffer) => done(JSON.parse(String(line)) as Said))
  })
  return { said, [Symbol.dispose]: () => void child.kill("SIGKILL") }
}

/** Caps open connections, so that the kernel does not drop any on a busy machine. */
const mostOpen = 500

/** Sends 1,000 calls per second on new connections and counts the outcomes. */
const begin = (port: number) => {
  const seen = new Map<string, number>()
  const count = (what: string) => seen.set(what, (seen.get(what) ?? 0) + 1)
  let open = 0
  let due = 0
  let last = performance.now()
  const timer = setInterval(() => {
    const now = performance.now()
    // Avoid a burst after this process stalls.
    due += Math.min(100, now - last)
    last = now
    for (; due >= 1; due--) {
      if (open >= mostOpen) continue
      open++
      const end = (what: string) => {
        open--
        count(what)
      }
      const request = Http.request({ host: "127.0.0.1", port, path, method: "POST", agent: false }, (response) => {
        let text = ""
        response.setEncoding("utf8").on("data", (piece: string) => (text += piece))
        response.on("end", () => end(`${response.statusCode} ${text}`))
        response.on("error", () => end("cut"))
      })
      request.on("error", (error: NodeJS.ErrnoException) => end(String(error.code)))
      request.end("{}")
    }
  }, 5)
  const stop = async () => {
    clearInterval(timer)
    await waitUntil("the last answers", () => Promise.resolve(open === 0))
  }
  return { seen, stop }
}

const former = () =>
  Nodes.start({ functions: [Fakes.manifestOf("hello")], handler: (_head, stream) => Fakes.reply(stream, "old") })

describe.skipIf(process.platform === "win32")("a socket handover", () => {
  it("loses no calls at 1,000 new connections per second", async () => {
    await using nodes = await former()
    const { gateway, port } = nodes.first
    const load = begin(port)
    await waitUntil("the former one serves", () => Promise.resolve((load.seen.get("200 old") ?? 0) > 500))
    using next = await successor(gateway.served().descriptor)
    const { again, own, served, taken } = next.said
    assert.deepStrictEqual([taken, again, served], Array(3).fill({ host: "127.0.0.1", port, descriptor: 3 }))
    assert.notStrictEqual(own, port)
    await waitUntil("both serve", () => Promise.resolve((load.seen.get("200 new") ?? 0) > 100))
    gateway.yieldAddress()
    await gateway.drain(5000)
    await gateway.close()
    const before = load.seen.get("200 new") ?? 0
    await waitUntil("the new one serves alone", () => Promise.resolve((load.seen.get("200 new") ?? 0) > before + 1000))
    await load.stop()
    assert.deepStrictEqual([...load.seen.keys()].sort(), ["200 new", "200 old"])
  })

  it("stays ready for a keep-alive client and closes only after a response", async () => {
    await using nodes = await former()
    using _next = await successor(nodes.first.gateway.served().descriptor)
    const agent = new Http.Agent({ keepAlive: true, maxSockets: 1 })
    const ready = () => Nodes.call(nodes.first, "/readyz", { agent })
    // Either process may accept a new connection.
    await waitUntil("a connection to the former one", async () => {
      agent.destroy()
      return (await Nodes.call(nodes.first, path, { agent })).text === "old"
    })
    nodes.first.gateway.yieldAddress()
    const draining = nodes.first.gateway.drain(60_000)
    await waitUntil("an answer ends the connection", async () => {
      const { headers, status } = await ready()
      assert.strictEqual(status, 200)
      return headers["connection"] === "close"
    })
    await draining
    agent.destroy()
  })

  it("loses calls without a successor (negative control)", async () => {
    await using nodes = await former()
    const load = begin(nodes.first.port)
    await waitUntil("it serves", () => Promise.resolve((load.seen.get("200 old") ?? 0) > 100))
    await nodes.first.gateway.drain()
    await sleep(100)
    await load.stop()
    assert.isAbove(load.seen.get("ECONNREFUSED") ?? 0, 0)
  })
})
