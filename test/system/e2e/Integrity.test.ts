/** Verifies every byte of thousands of concurrent bodies, on every path through the gateway. Buffers are reused, so a
 * mistake in their ownership would put the bytes of one call into another. Replay a failure with `SHOAL_SEED=N`. */
import { afterEach, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Http2 from "node:http2"
import * as Https from "node:https"
import { PassThrough, pipeline, type Readable, type Writable } from "node:stream"
import { setTimeout as sleep } from "node:timers/promises"
import * as Tls from "node:tls"
import * as Zlib from "node:zlib"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Builds from "../../bench/Builds.ts"
import * as Bodies from "./Bodies.ts"
import * as Site from "./Site.ts"

const seed = Number(process.env["SHOAL_SEED"] ?? 1)
const { pattern } = Bodies

let nodes: Site.Site | undefined
let secureContext: Tls.SecureContext
const routes = new Map<Bodies.Kind, Site.Routes>()
const agents = { plain: new Http.Agent({ keepAlive: true }), tls: new Https.Agent({ keepAlive: true }) }
const sessions = new Map<string, Http2.ClientHttp2Session>()

const start = async (entries: Readonly<Record<string, string>>): Promise<void> => {
  const { cluster, deploySingle, files } = nodes = await Site.start(2, {
    entries,
    hosts: Bodies.kinds.map(Site.tlsHost)
  })
  secureContext = Tls.createSecureContext({ ca: Fs.readFileSync(files.chain) })
  const flags = ["--concurrency=1000", "--memory=1024", "--timeout=5m"]
  await Promise.all(Bodies.kinds.map(async (kind) => {
    routes.set(kind, await deploySingle(kind, Bodies.write(cluster.folder, kind), flags))
  }))
}

afterEach(async () => {
  for (const each of [agents.plain, agents.tls, ...sessions.values()]) each.destroy()
  sessions.clear()
  await nodes?.cluster.stop()
})

const makePlan = (random: Prng.Prng, kind: Bodies.Kind) => {
  const pick = <A>(...choices: ReadonlyArray<A>): A => choices[Prng.below(random, choices.length)] as A
  const chance = (share: number) => Prng.float(random) < share
  // A third of the bodies are large enough for reusable buffers, and some exceed the flow control window.
  const slice = () => {
    const size = Math.floor(2 ** (chance(2 / 3) ? Prng.float(random) * 14 : 14 + Prng.float(random) * 6))
    const offset = Prng.below(random, pattern.length - size)
    return { offset, size, piece: Math.ceil(size / pick(1, 1, 2, 3, 7)), declared: chance(0.5) }
  }
  const protocol = pick(
    "HTTP/1.1",
    "HTTP/1.1",
    "HTTP/1.1",
    "HTTPS",
    "HTTP/2",
    kind === "worker" ? "HTTP/2" : "WebSocket"
  )
  const download = slice()
  return {
    kind,
    protocol,
    route: pick<keyof Site.Routes>("local", "forwarded"),
    download,
    upload: protocol === "WebSocket" ? download : chance(0.5) ? slice() : undefined,
    acceptsGzip: chance(0.5),
    type: chance(0.1) ? "text/plain" : "application/octet-stream",
    pauseMs: chance(0.2) ? Prng.below(random, 100) : 0,
    waitMs: 0,
    abort: chance(0.1) ? pick("upload", "download") : undefined
  }
}
type Plan = ReturnType<typeof makePlan>

/** Responses wrap around at the end of the pattern. */
const repeated = Buffer.concat([pattern, pattern, pattern, pattern])
const bytesOf = ({ offset, size }: Plan["download"]) => repeated.subarray(offset, offset + size)

interface Response {
  readonly status: unknown
  readonly headers: Http.IncomingHttpHeaders
  readonly body: Readable
}

/** Opens a call, and leaves it to the caller to send the request body. */
const open = (plan: Plan): { readonly input: Writable; readonly response: Promise<Response> } => {
  const { acceptsGzip, download, kind, protocol, route, type, upload } = plan
  const { plain, tls } = routes.get(kind)?.[route] ?? expect.unreachable()
  const path = `/?${Object.entries({ ...download, type }).map((pair) => pair.join("=")).join("&")}`
  const host = `${protocol === "HTTP/1.1" ? "" : "tls."}${kind}.test`
  const method = upload === undefined ? "GET" : "POST"
  const headers = {
    ...acceptsGzip ? { "accept-encoding": "gzip" } : {},
    ...upload?.declared === true ? { "content-length": upload.size } : {}
  }
  const secure = { host: "127.0.0.1", port: tls, servername: host, secureContext }
  if (protocol === "HTTP/2") {
    const key = `${host}:${tls}`
    const session = sessions.get(key) ?? Http2.connect(`https://${key}`, { ...secure, maxSessionMemory: 1024 })
    sessions.set(key, session)
    const input = session.request({ ...headers, ":method": method, ":path": path })
    // Iterating over an HTTP/2 stream that has already closed fails, even if it is complete.
    const body = input.pipe(new PassThrough()).on("close", () => input.destroy())
    input.on("error", (error) => body.destroy(error)).on("close", () => input.readableEnded || body.end())
    body.on("error", () => {})
    const response = once(input, "response").then(([headers]) => ({ status: headers[":status"], headers, body }))
    return { input, response }
  }
  const options = { method, path, headers: { ...headers, host } }
  const input = protocol === "HTTPS"
    ? Https.request({ ...options, ...secure, agent: agents.tls })
    : Http.request({ ...options, host: "127.0.0.1", port: plain, agent: agents.plain })
  const response = once(input, "response").then(([body]) => ({ status: body.statusCode, headers: body.headers, body }))
  return { input, response }
}

/** Compares each chunk as it arrives, so that the start of an aborted body is verified too. */
const verify = async (body: Readable, { abort, download, pauseMs, protocol, waitMs }: Plan): Promise<void> => {
  const expected = bytesOf(download)
  let at = 0
  await sleep(pauseMs + waitMs)
  for await (const chunk of body) {
    if (!expected.subarray(at, at + chunk.length).equals(chunk)) throw new Error(`wrong bytes after position ${at}`)
    at += chunk.length
    if (abort === "download" && at > expected.length / 3) return
    if (protocol === "WebSocket" && at === expected.length) return
    if (pauseMs > 0) await sleep(pauseMs / 10)
  }
  if (at !== expected.length) throw new Error(`the body ended after ${at} bytes`)
}

const echo = async (plan: Plan): Promise<void> => {
  const key = { "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==", "sec-websocket-version": "13" }
  const headers = { host: `${plan.kind}.test`, connection: "Upgrade", upgrade: "websocket", ...key }
  const request = Http.get({
    host: "127.0.0.1",
    port: routes.get(plan.kind)?.[plan.route].plain,
    headers,
    agent: false
  })
  request.on("response", ({ statusCode }) => request.emit("error", new Error(`status ${statusCode}`)))
  const [, socket] = await once(request, "upgrade")
  socket.write(bytesOf(plan.download))
  await verify(socket, plan)
}

const run = async (plan: Plan): Promise<void> => {
  if (plan.protocol === "WebSocket") return echo(plan)
  const { abort, pauseMs, upload } = plan
  const { input, response } = open(plan)
  const sent = upload === undefined ? Buffer.alloc(0) : bytesOf(upload)
  if (abort === "upload" && upload !== undefined) {
    response.catch(() => {})
    input.on("error", () => {}).write(sent.subarray(0, sent.length >> 1))
    await sleep(200 + pauseMs)
    return void input.destroy()
  }
  for (let at = 0; upload !== undefined && at < sent.length; at += upload.piece) {
    input.write(sent.subarray(at, at + upload.piece))
  }
  input.end()
  const { body, headers, status } = await response
  if (status !== 200) throw new Error(`status ${String(status)}: ${(await body.toArray()).join("")}`)
  if (headers["x-crc"] !== String(Zlib.crc32(sent))) throw new Error("the function received wrong bytes")
  await verify(headers["content-encoding"] === "gzip" ? pipeline(body, Zlib.createGunzip(), () => {}) : body, plan)
}

const makePlans = (callsPerKind: number): ReadonlyArray<Plan> => {
  const random = Prng.make(seed)
  return Array.from({ length: callsPerKind }, () => Bodies.kinds.map((kind) => makePlan(random, kind))).flat()
}

/** Bodies that fit neither in the gateway's memory nor in socket buffers, for clients that start reading late. */
const makeLargePlans = (): ReadonlyArray<Plan> =>
  makePlans(12).filter(({ protocol }) => protocol !== "WebSocket").map((plan, at) => ({
    ...plan,
    download: { ...plan.download, size: 9_000_000 + at, piece: 100_003 },
    upload: plan.upload && { ...plan.upload, size: 3_000_000 + at, piece: 100_003 },
    type: "application/octet-stream",
    pauseMs: 0,
    waitMs: 2000
  }))

/** Runs large calls, and checks that the node spills them to disk and frees all space afterward. */
const runSpilled = async (name: string, route: Plan["route"]): Promise<void> => {
  const buffered = async (medium: string) => {
    const { body = "" } = await nodes?.cluster.node(name).call("/metrics") ?? {}
    return Number(new RegExp(`buffered_bytes\\{medium="${medium}"\\} (\\d+)`).exec(body)?.[1])
  }
  await Promise.all([
    runAll(makeLargePlans().map((plan) => ({ ...plan, route }))),
    expect.poll(() => buffered("disk")).toBeGreaterThan(0)
  ])
  await expect.poll(async () => await buffered("disk") + await buffered("memory")).toBe(0)
}

const runAll = async (plans: ReadonlyArray<Plan>): Promise<void> => {
  const failures: Array<string> = []
  const calls: Array<Promise<unknown>> = []
  for (const plan of plans) {
    calls.push(run(plan).catch((error) => failures.push(`${String(error)} in ${JSON.stringify(plan)}`)))
    // Let connections open, so that they do not overflow the listen backlog.
    if (calls.length % 100 === 0) await sleep(10)
  }
  await Promise.all(calls)
  expect(failures.slice(0, 5), `${failures.length} calls failed with SHOAL_SEED=${seed}`).toEqual([])
}

it("delivers every byte to the right call, despite slow readers and aborts", async () => {
  await start({})
  await runAll(makePlans(700))
  await runSpilled("n1", "local")
  await runSpilled("n2", "forwarded")
})

it.each([["to", "n1"], ["from", "n2"]])(
  "delivers every byte of calls forwarded %s the previous release",
  async (_, old) => {
    await start({ [old]: Builds.recorded() })
    for (const kind of Bodies.kinds) {
      expect((await nodes?.cluster.node("n2").call(`/function/${kind}`))?.headers["x-shoal-node"]).toBe("n1")
    }
    await runAll(makePlans(100).map((plan) => ({ ...plan, route: "forwarded" })))
    if (old === "n1") await runSpilled("n2", "forwarded")
    else await runAll(makeLargePlans().map((plan) => ({ ...plan, route: "forwarded" })))
  }
)
