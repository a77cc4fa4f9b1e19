/** Gateways that are far apart, on links with jitter and short outages. */
import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const app = Fakes.manifestOf("app")
const path = "/function/app"
const bootMs = 5000
const megabyte = 1 << 20

/** Responds with the instance's ID once it has read the request. `/download` sends 40 MB instead. */
const handler: Fakes.Handler = ({ url }, stream, { id }) => {
  if (url === "/socket") return stream.head(Fakes.bytesOf("{\"status\":101,\"headers\":[]}"))
  stream.onData = (chunk) => stream.consumed(chunk.length)
  stream.onEnd = () => Fakes.reply(stream, url === "/download" ? new Uint8Array(40 * megabyte) : id)
}

/** Starts three nodes. The app is warm on the first, and takes `bootMs` to start anywhere else. */
const start = async (rttMs: number, functions = [app]) => {
  const nodes = await Nodes.simulate({ handler, functions, count: 3 })
  const { clock, first, network } = nodes
  network.conditions.rttMs = rttMs
  await Nodes.call(first, path)
  for (const { executor } of nodes.nodes) executor.boot = () => clock.advance(bootMs)
  const timed = async (node: Nodes.Node, url = "", asking?: Nodes.Asking) => {
    const began = clock.now()
    const { status, text } = await Nodes.call(node, path + url, asking)
    assert.strictEqual(status, 200, text)
    return { ms: clock.now() - began, text }
  }
  /** Alternates GET and POST calls through the second node. */
  const visit = async (count: number, everyMs: number) => {
    const calls = []
    for (let at = 0; at < count; at++) {
      calls.push(timed(nodes.second, "", { method: at % 2 === 0 ? "GET" : "POST" }))
      await clock.advance(everyMs)
    }
    return Promise.all(calls)
  }
  const interrupt = async (afterMs: number, forMs: number) => {
    await clock.advance(afterMs)
    first.freeze(true)
    await clock.advance(forMs)
    first.freeze(false)
  }
  const starts = () => nodes.nodes.map(({ control }) => control.count("bundle"))
  return { ...nodes, interrupt, starts, timed, visit }
}

const slowest = (calls: ReadonlyArray<{ readonly ms: number }>): number => Math.max(...calls.map(({ ms }) => ms))

describe("A call to a warm peer", () => {
  it.each([0, 30, 90, 200])("starts no second instance at a round trip of %i ms", async (rttMs) => {
    await using nodes = await start(rttMs)
    const calls = await Promise.all(nodes.nodes.map((node) => nodes.timed(node)))
    assert.deepStrictEqual(nodes.starts(), [1, 0, 0])
    assert.isAtMost(slowest(calls), 4 * rttMs)
  })

  it.each(Array.from({ length: 12 }, (_, seed) => seed + 1))(
    "outlasts jitter and two retransmissions (seed %i)",
    async (seed) => {
      const random = Prng.make(seed)
      const rttMs = 10 + Prng.below(random, 190)
      const gapMs = 200 + Prng.below(random, 431)
      await using nodes = await start(rttMs)
      nodes.network.conditions.jitterMs = () => Prng.below(random, Math.ceil(rttMs / 4))
      const [calls] = await Promise.all([nodes.visit(40, 100), nodes.interrupt(1000 + Prng.below(random, 2000), gapMs)])
      assert.deepStrictEqual(nodes.starts(), [1, 0, 0])
      assert.isAtMost(slowest(calls), gapMs + 5 * rttMs)
    }
  )

  it.each([0, 30])("returns to a peer that recovers before a new instance is ready (%i ms)", async (rttMs) => {
    await using nodes = await start(rttMs)
    const [calls] = await Promise.all([nodes.visit(50, 100), nodes.interrupt(1000, 2000)])
    assert.deepStrictEqual(nodes.starts(), [1, 1, 0])
    assert.isAtMost(slowest(calls), 2100 + 2 * rttMs)
  })

  it.each([[0, 140], [30, 1000]])("leaves a peer that stays silent (%i ms, within %i ms)", async (rttMs, withinMs) => {
    await using nodes = await start(rttMs)
    await nodes.visit(50, 100)
    nodes.first.freeze(true)
    const { ms, text } = await nodes.timed(nodes.second)
    assert.strictEqual(text, "n2-0")
    assert.isAtMost(ms, bootMs + withinMs)
  })
})

describe("A call that a stale route sends to a cold peer", () => {
  it.each(["GET", "POST"])("returns to a warm instance: %s", async (method) => {
    await using nodes = await start(0)
    const { clock, cluster: { routes } } = nodes
    const cold = nodes.nodes[2] as Nodes.Node
    const warm = routes.get(app.version) ?? new Map()
    cold.control.check(app)
    routes.set(app.version, new Map([[cold.id, cold.control.self.bootId]]))
    const call = nodes.timed(nodes.second, "", { method })
    await clock.advance(20)
    routes.set(app.version, warm)

    const { ms, text } = await call
    assert.strictEqual(text, "n1-0")
    assert.isBelow(ms, bootMs / 2)
  })
})

describe("An app whose visitors use another node", () => {
  it("gets an instance there without delaying a call", async () => {
    await using nodes = await start(60)
    const calls = await nodes.visit(150, 250)
    assert.deepStrictEqual(calls.at(-1), { ms: 0, text: "n2-0" })
    assert.deepStrictEqual(nodes.starts(), [1, 1, 0])
    assert.isAtMost(slowest(calls), 4 * 60)
  })

  it("stays where it is if the link is fast, or the visits are rare or brief", async () => {
    for (const [rttMs, count, everyMs] of [[4, 150, 250], [60, 20, 3000], [60, 100, 10]] as const) {
      await using nodes = await start(rttMs)
      await nodes.visit(count, everyMs)
      await nodes.clock.advance(30_000)
      assert.deepStrictEqual(nodes.starts(), [1, 0, 0])
    }
  })

  it("stays where it is if that node has no room", async () => {
    await using nodes = await start(60)
    nodes.second.executor.places = 0
    await nodes.visit(150, 250)
    assert.deepStrictEqual(nodes.starts(), [1, 0, 0])
  })

  it("stays where it is if it serves WebSockets", async () => {
    await using nodes = await start(60)
    nodes.network.connect(nodes.second.port).resume().write(
      `GET ${path}/socket HTTP/1.1\r\nhost: a\r\nconnection: upgrade\r\nupgrade: websocket\r\n` +
        "sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    )
    await nodes.visit(150, 250)
    assert.deepStrictEqual(nodes.starts(), [1, 0, 0])
  })
})

describe("A large body on a 90 ms link", () => {
  const functions = [{
    ...Fakes.manifestOf("app", { bodyBytes: 64 * megabyte }),
    options: { singleInstance: true as const }
  }]
  const bytesPerMs = 10_000
  const transfers = {
    download: ["/download", {}],
    upload: ["", { method: "POST", body: new Uint8Array(40 * megabyte) }]
  } as const

  it.each(["download", "upload"] as const)("fills the link without delaying small calls: %s", async (kind) => {
    await using nodes = await start(90, functions)
    Object.assign(nodes.network.conditions, { bytesPerMs, bufferBytes: 4 * megabyte })
    await nodes.timed(nodes.second)
    const [large, small] = await Promise.all([
      nodes.timed(nodes.second, transfers[kind][0], transfers[kind][1]),
      nodes.clock.advance(1000).then(() => nodes.visit(20, 100))
    ])
    assert.isAtMost(large.ms, 40 * megabyte / bytesPerMs / 0.8)
    assert.isAtMost(slowest(small), 92)
  })
})
