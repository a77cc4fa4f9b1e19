import { describe, expect, it } from "@effect/vitest"
import * as Clock from "../../../../src/os/Clock.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const pieces = 16
const piece = (name: string, at: number) => `${name}.${at} `.padEnd(50_000, "-")
const body = (name: string) => Array.from({ length: pieces }, (_, at) => piece(name, at)).join("")
const bytesPerMs = 5000

/** `/NAME` sends 800 kB that no other response contains, and `/` sends two bytes. */
const handler: Fakes.Handler = ({ url }, stream) => {
  if (url === "/") return Fakes.reply(stream, "ok")
  let at = 0
  stream.head(Fakes.bytesOf(JSON.stringify({ status: 200, headers: [] })))
  stream.onWritable = () => {
    while (at < pieces) if (!stream.write(Fakes.bytesOf(piece(url.slice(1), at++)))) return
    stream.end()
  }
  stream.onWritable()
}

describe("downloads that saturate the link between two nodes", () => {
  const count = 24
  const start = async (concurrency: number) => {
    const manifest = Fakes.manifestOf("app", { concurrency, instances: 1 })
    const functions = [{ ...manifest, options: { runtime: "process" as const, singleInstance: true as const } }]
    const nodes = await Nodes.simulate({ functions, handler, count: 2 })
    Object.assign(nodes.network.conditions, { rttMs: 2, bytesPerMs, bufferBytes: 4 << 20 })
    nodes.push()
    const get = async (name: string) => {
      const began = nodes.clock.now()
      return { ...await Nodes.call(nodes.second, `/function/app/${name}`), name, ms: nodes.clock.now() - began }
    }
    expect((await get("")).headers["x-shoal-hops"]).toBe("1")
    const downloads = Promise.all(Array.from({ length: count }, (_, at) => get(`file${at}`)))
    await Clock.sleep(nodes.clock, 1000)
    return { ...nodes, downloads, get }
  }

  it.each([["is not queued behind their data", 100], ["gets a slot", count]])("a small call %s", async (_, slots) => {
    await using site = await start(slots)
    const { ms, status } = await site.get("")
    expect(status).toBe(200)
    expect(ms).toBeLessThan(200)
    await site.downloads
  })

  it("arrive intact, at the full rate of the link", async () => {
    await using site = await start(count)
    for (const { ms, name, text } of await site.downloads) {
      expect(text === body(name), name).toBe(true)
      expect(ms).toBeLessThan(1.05 * count * text.length / bytesPerMs)
    }
  })

  it("are visibly cut short and free their buffers if the link fails", async () => {
    await using site = await start(count)
    const buffered = async () =>
      Number(/buffered_bytes\{medium="memory"\} (\d+)/.exec((await Nodes.call(site.first, "/metrics")).text)?.[1])
    expect(await buffered()).toBeGreaterThan(1e6)
    site.network.cut("n1")
    for (const { cut, name, text } of await site.downloads) expect(cut).toBe(text !== body(name))
    await Clock.sleep(site.clock, 1000)
    expect(await buffered()).toBe(0)
  })
})

describe("a body that needs longer than the timeout to cross the link", () => {
  /** `/count` reports the size of the request, and `/hang` reads it without responding. */
  const reader: Fakes.Handler = (call, stream, ...rest) => {
    if (call.method === "GET") return handler(call, stream, ...rest)
    let received = 0
    stream.onData = ({ length }) => {
      received += length
      stream.consumed(length)
    }
    if (call.url === "/count") stream.onEnd = () => Fakes.reply(stream, String(received))
  }
  const start = async () => {
    const manifest = Fakes.manifestOf("app", { timeoutMs: 300 })
    const functions = [{ ...manifest, options: { runtime: "process" as const, singleInstance: true as const } }]
    const nodes = await Nodes.simulate({ functions, handler: reader, count: 2 })
    Object.assign(nodes.network.conditions, { rttMs: 20, bytesPerMs: 1000 })
    nodes.push()
    expect((await Nodes.call(nodes.second, "/function/app/")).headers["x-shoal-hops"]).toBe("1")
    return nodes
  }
  const upload = { method: "POST", body: new Uint8Array(1_500_000) }

  it("arrives in either direction", async () => {
    await using nodes = await start()
    expect((await Nodes.call(nodes.second, "/function/app/file")).text.length).toBe(800_000)
    expect((await Nodes.call(nodes.second, "/function/app/count", upload)).text).toBe("1500000")
  })

  it("does not extend the timeout of a function that hangs", async () => {
    await using nodes = await start()
    const began = nodes.clock.now()
    expect((await Nodes.call(nodes.second, "/function/app/hang", upload)).status).toBe(504)
    expect(nodes.clock.now() - began).toBeGreaterThan(1500)
    expect(nodes.clock.now() - began).toBeLessThan(2000)
  })
})
