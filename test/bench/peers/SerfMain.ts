/** Compares events and queries on ten Shoal agents and ten Serf agents, with default settings on loopback.
 *
 * Each cluster is driven through its own API, so CLI startup is not measured. Exits with 1 if Shoal loses or repeats an
 * event. */
import { type ChildProcess, spawn } from "node:child_process"
import { EventEmitter, once } from "node:events"
import * as Http from "node:http"
import * as Net from "node:net"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import { text } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import * as Builds from "../Builds.ts"
import * as Goal from "../Goal.ts"

const size = 10
const burst = 3000
const inFlight = 15
const handler = "query:ping=echo '<pong>'"

interface Cluster {
  readonly publish: (payload: string) => Promise<unknown>
  /** Publishes several events in one request. */
  readonly publishAll?: (payloads: ReadonlyArray<string>) => Promise<unknown>
  /** Resolves when the query ends. */
  readonly query: () => Promise<unknown>
}

/** How often each `<marker>` has appeared in a response or an event stream. */
const counts = new Map<string, number>()
const seenByAll = new EventEmitter()

const scan = (stream: Readable): void => {
  let rest = ""
  stream.setEncoding("latin1").on("error", () => {}).on("data", (chunk: string) => {
    rest = (rest + chunk).replace(/<\w+>/g, (marker) => {
      counts.set(marker, (counts.get(marker) ?? 0) + 1)
      if (counts.get(marker) === size) seenByAll.emit(marker, performance.now())
      return ""
    }).slice(-20)
  })
}

const children: Array<ChildProcess> = []
const stop = (): void => children.splice(0).forEach((child) => child.kill("SIGKILL"))
process.on("exit", stop).on("SIGTERM", () => process.exit(1))

/** Starts an agent and returns the first line that matches `ready`. */
const launch = (command: string, args: ReadonlyArray<string>, ready: RegExp): Promise<string> =>
  new Promise((resolve, reject) => {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"], env: { PATH: process.env["PATH"] } })
    children.push(child.on("exit", () => reject(new Error(`${command} exited`))))
    createInterface(child.stdout).on("line", (line) => ready.test(line) && resolve(line))
  })

const request = (url: string, body?: unknown): Promise<Http.IncomingMessage> =>
  new Promise((resolve, reject) =>
    Http.request(url, { method: body === undefined ? "GET" : "POST" }, resolve).on("error", reject).end(
      JSON.stringify(body)
    )
  )

/** Sends a POST request, and resolves once the whole response has arrived. */
type Post = (body: unknown) => Promise<unknown>

const nodeClient = (url: URL): Post => async (body) => text(await request(url.href, body))

/** Writes to keep-alive sockets, with one request in flight on each. `node:http` costs far more than Serf's client. */
const socketClient = (url: URL): Post => {
  const idle: Array<Net.Socket> = []
  const open = () => Net.connect({ host: url.hostname, port: Number(url.port), noDelay: true }).setEncoding("latin1")
  return (body) =>
    new Promise((resolve, reject) => {
      const socket = idle.pop() ?? open()
      let response = ""
      socket.removeAllListeners("data").removeAllListeners("error").on("error", reject).on("data", (chunk: string) => {
        response += chunk
        if (!response.endsWith("}")) return
        if (response.startsWith("HTTP/1.1 202")) resolve(idle.push(socket))
        else reject(new Error(response))
      })
      const json = JSON.stringify(body)
      socket.write(
        `POST ${url.pathname} HTTP/1.1\r\nHost: ${url.host}\r\nContent-Length: ${json.length}\r\n\r\n${json}`
      )
    })
}

const startShoal = async (client: (url: URL) => Post): Promise<Cluster> => {
  const entry = Builds.current()
  const start = async (i: number, ...join: ReadonlyArray<string>) => {
    const flags = [
      `--name=n${i}`,
      "--bind=127.0.0.1:0",
      "--http=127.0.0.1:0",
      // Serf's RPC listener needs no token either.
      "--admin-auth=off",
      "--log-level=warn",
      "--json",
      "--on",
      handler
    ]
    const agent = JSON.parse(await launch(process.execPath, [entry, "agent", ...flags, ...join], /"ready"/))
    scan(await request(`http://${agent.http}/system/events`))
    return agent
  }
  const { gossip, http } = await start(0)
  await Promise.all(Array.from({ length: size - 1 }, (_, i) => start(i + 1, "--join", gossip)))
  const post = client(new URL(`http://${http}/system/events`))
  return {
    publish: (payload) => post({ name: "bench", payload }),
    publishAll: (payloads) => post({ name: "bench", payloads }),
    query: async () => {
      const response = await request(`http://${http}/system/queries`, { name: "ping" })
      scan(response)
      await once(response, "end")
    }
  }
}

type Packable = string | number | { readonly [key: string]: Packable }

/** Encodes the subset of MessagePack that Serf's RPC needs here: short strings, 16-bit integers and small maps. */
const pack = (value: Packable): ReadonlyArray<number> => {
  if (typeof value === "number") return [0xcd, value >> 8, value & 255]
  if (typeof value === "string") return [0xa0 + value.length, ...Buffer.from(value)]
  return [0x80 + Object.keys(value).length, ...Object.entries(value).flat().flatMap(pack)]
}

const connect = async (port: number) => {
  const socket = Net.connect({ host: "127.0.0.1", port, noDelay: true }).setMaxListeners(2 * inFlight)
  scan(socket)
  let seq = 0
  const call = (command: string, body: Packable) => {
    socket.write(Buffer.from([...pack({ Command: command, Seq: ++seq }), ...pack(body)]))
    return once(socket, "data")
  }
  await call("handshake", { Version: 1 })
  return { call, socket }
}

const startSerf = async (): Promise<Cluster> => {
  const [gossip, rpc] = [17_900, 17_300]
  for (let i = 0; i < size; i++) {
    const flags = [`-node=n${i}`, `-bind=127.0.0.1:${gossip + i}`, `-rpc-addr=127.0.0.1:${rpc + i}`, "-log-level=err"]
    await launch(
      "serf",
      ["agent", ...flags, `-join=127.0.0.1:${gossip}`, `-event-handler=${handler}`],
      /Join completed/
    )
    await (await connect(rpc + i)).call("stream", { Type: "user" })
  }
  const { call, socket } = await connect(rpc)
  return {
    publish: (payload) => call("event", { Name: "bench", Payload: payload }),
    query: async () => {
      await call("query", { Name: "ping" })
      while (!String(await once(socket, "data")).includes("done"));
    }
  }
}

const median = (values: ReadonlyArray<number>): number =>
  Math.round(values.toSorted((a, b) => a - b)[values.length >> 1] ?? NaN)

/** Times `action`, and the marker's arrival from all agents. */
const time = async (marker: string, action: () => Promise<unknown>) => {
  counts.delete(marker)
  const start = performance.now()
  const seen = once(seenByAll, marker, { signal: AbortSignal.timeout(5000) }).then(([at]) => at - start, () => Infinity)
  await action()
  return { ended: performance.now() - start, seen: await seen }
}

/** Publishes `burst` events, `inFlight` at a time, and waits for them to arrive. */
const sendBurst = async (prefix: string, send: (payloads: ReadonlyArray<string>) => Promise<unknown>) => {
  const markers = Array.from({ length: burst }, (_, i) => `<${prefix}${i}>`)
  const began = performance.now()
  for (let i = 0; i < burst; i += inFlight) await send(markers.slice(i, i + inFlight))
  const sent = performance.now()
  const delivered = () => markers.filter((marker) => counts.get(marker) === size).length
  while (delivered() < burst && performance.now() - sent < 30_000) await sleep(100)
  return { delivered: delivered(), sendMs: Math.round(sent - began), totalMs: Math.round(performance.now() - began) }
}

const measure = async (start: () => Promise<Cluster>) => {
  counts.clear()
  const { publish, publishAll, query } = await start()
  for (let i = 0; (await time(`<w${i}>`, () => publish(`<w${i}>`))).seen === Infinity; i++) {
    if (i === 10) throw new Error("the agents did not form a cluster")
  }
  await sleep(3000)
  const events: Array<number> = []
  for (let i = 0; i < 21; i++) {
    events.push((await time(`<e${i}>`, () => publish(`<e${i}>`))).seen)
    await sleep(100 + 10 * i) // samples every phase of the gossip interval
  }
  const queries: Array<Awaited<ReturnType<typeof time>>> = []
  for (let i = 0; i < 5; i++) queries.push(await time("<pong>", query))
  console.log(`  events take ${median(events)} ms; sending the burst`)
  const single = await sendBurst("b", (payloads) => Promise.all(payloads.map(publish)))
  const batched = publishAll && await sendBurst("c", publishAll)
  stop()
  return {
    eventMs: median(events),
    lastResponseMs: median(queries.map(({ seen }) => seen)),
    queryMs: median(queries.map(({ ended, seen }) => Math.max(ended, seen))),
    burstDelivered: single.delivered,
    burstSendMs: single.sendMs,
    burstTotalMs: single.totalMs,
    batchedDelivered: batched?.delivered,
    batchedSendMs: batched?.sendMs,
    batchedTotalMs: batched?.totalMs
  }
}

console.log("measuring Shoal with a node:http client")
const shoal = await measure(() => startShoal(nodeClient))
console.log("measuring Shoal with a raw socket client, like Serf's")
const raw = await measure(() => startShoal(socketClient))
console.log("measuring Serf, which takes over a minute")
const serf = await measure(startSerf)
console.table({ shoal, "shoal (raw client)": raw, serf })
const ratio = (ms = NaN): string => (ms / serf.burstSendMs).toFixed(1)
console.log("time to accept the burst, relative to Serf:")
console.log(`  node:http client: ${ratio(shoal.burstSendMs)}, or ${ratio(shoal.batchedSendMs)} in batches`)
console.log(`  raw client: ${ratio(raw.burstSendMs)}, or ${ratio(raw.batchedSendMs)} in batches`)
const isFaster = shoal.eventMs / serf.eventMs <= 0.5 && shoal.queryMs / serf.queryMs <= 0.5
Goal.report("events and queries take at most half of Serf's time", isFaster)
// An event or a query that does not reach every agent takes infinitely long.
const isComplete = [shoal, raw].every((run) =>
  run.burstDelivered === burst && run.batchedDelivered === burst && Number.isFinite(run.eventMs + run.queryMs)
)
process.exit(isComplete ? 0 : 1)
