/** Restarts five nodes in turn under load, and prints the results as JSON for `Leaving.test.ts`.
 *
 * The load balancer probes readiness every second, reuses connections and never retries. The rate is calibrated
 * against a bare server. */
import { spawn } from "node:child_process"
import { readdirSync, readFileSync } from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { ended, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

export interface Settings {
  readonly linger: string
  /** Whether to signal only the node or, like a service manager, all its processes. */
  readonly signal: "node" | "group"
  /** How many of the five nodes are restarted. */
  readonly nodes: number
  /** The balancer never notices that a node has stopped being ready. */
  readonly isBlind?: boolean
  /** Replaces the calibrated rate. */
  readonly perSecond?: number
}

export interface Played {
  readonly perSecond: number
  readonly calls: number
  readonly posts: number
  readonly streams: number
  /** The number of calls in flight on each node at shutdown. */
  readonly inflight: ReadonlyArray<number>
  readonly exits: ReadonlyArray<number | null | undefined>
  readonly failures: number
  /** The first few failures. */
  readonly failed: ReadonlyArray<string>
}

const size = 5
const checkMs = 1000
/** Caps concurrent calls in case the machine cannot sustain the rate. */
const mostOpen = 600
/** The number of two-second calls sent to each node before it stops. */
const held = 25

const code = `
const pause = (ms) => new Promise((done) => setTimeout(done, ms))
export default async (request) => {
  const query = new URL(request.url).searchParams
  const ms = Number(query.get("ms"))
  const text = await request.text()
  if (!query.has("stream")) {
    if (ms > 0) await pause(ms)
    return new Response("done " + text)
  }
  const encoder = new TextEncoder()
  let pieces = 0
  return new Response(new ReadableStream({
    async pull(controller) {
      if (pieces++ === 10) return controller.close()
      await pause(ms / 10)
      controller.enqueue(encoder.encode("piece "))
    }
  }))
}`

interface Backend {
  readonly name: string
  url: string
  agent: Http.Agent
  isReady: boolean
  open: number
}

class Balancer {
  readonly backends: Array<Backend> = []
  readonly failed: Array<string> = []
  failures = 0
  calls = 0
  open = 0
  #next = 0
  readonly #checking: NodeJS.Timeout
  readonly #isBlind: boolean

  constructor(isBlind: boolean) {
    this.#isBlind = isBlind
    this.#checking = setInterval(() => this.backends.forEach((backend) => this.#check(backend)), checkMs)
  }

  /** Updates a node's URL, since its port changes on restart. */
  use(name: string, url: string): void {
    const known = this.backends.find((backend) => backend.name === name)
    const fresh = { url, agent: new Http.Agent({ keepAlive: true }), isReady: false }
    if (known === undefined) this.backends.push({ name, open: 0, ...fresh })
    else Object.assign(known, fresh)
  }

  #check(backend: Backend): void {
    const { agent, url } = backend
    const become = (isReady: boolean) => {
      if (backend.url === url && (isReady || !this.#isBlind)) backend.isReady = isReady
    }
    Http.get(`${url}/readyz`, { agent }, (response) => {
      response.resume()
      become(response.statusCode === 200)
    }).on("error", () => become(false))
  }

  /** Calls the named node, or any ready one. */
  call(path: string, expected: string, options: { readonly body?: string; readonly to?: string } = {}): void {
    const ready = this.backends.filter((backend) => backend.isReady)
    const backend = options.to === undefined
      ? ready[this.#next++ % ready.length]
      : this.backends.find(({ name }) => name === options.to)
    if (backend === undefined) return this.#fail("no node is ready")
    this.calls++
    this.open++
    backend.open++
    const end = (failure?: string) => {
      if (isOver) return
      isOver = true
      this.open--
      backend.open--
      if (failure !== undefined) this.#fail(`${backend.name} ${options.body === undefined ? "GET" : "POST"} ${failure}`)
    }
    let isOver = false
    const method = options.body === undefined ? "GET" : "POST"
    const request = Http.request(`${backend.url}${path}`, { method, agent: backend.agent }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (piece: string) => (text += piece))
      response.on("end", () => {
        const isRight = response.statusCode === 200 && text === expected
        end(isRight ? undefined : `${response.statusCode} ${text.slice(0, 200)}`)
      })
      response.on("error", (error) => end(`answer broken off: ${error.message}`))
    })
    request.on("error", (error: NodeJS.ErrnoException) => end(`${error.code} ${error.message}`))
    request.end(options.body)
  }

  #fail(what: string): void {
    this.failures++
    if (this.failed.length < 20) this.failed.push(what)
  }

  close(): void {
    clearInterval(this.#checking)
    for (const { agent } of this.backends) agent.destroy()
  }
}

/** Measures a bare server's throughput in calls per second. */
const control = async (): Promise<number> => {
  const server = `require("node:http").createServer((q, s) => q.resume().on("end", () => s.end("done")))
    .listen(0, "127.0.0.1", function () { console.log(this.address().port) })`
  const child = spawn(process.execPath, ["-e", server], { stdio: ["ignore", "pipe", "inherit"] })
  const port = await new Promise<string>((done) => child.stdout.once("data", (text: Buffer) => done(`${text}`.trim())))
  const agent = new Http.Agent({ keepAlive: true })
  const until = performance.now() + 1000
  let calls = 0
  const ask = async (): Promise<void> => {
    while (performance.now() < until) {
      await new Promise<void>((done, failed) => {
        Http.get(`http://127.0.0.1:${port}/`, { agent }, (response) => response.resume().on("end", () => done()))
          .on("error", failed)
      })
      calls++
    }
  }
  await Promise.all(Array.from({ length: 20 }, ask))
  agent.destroy()
  child.kill("SIGKILL")
  return calls
}

/** Lists a process and its descendants. */
const family = (pid: number): ReadonlyArray<number> => {
  const children = readdirSync(`/proc/${pid}/task`).flatMap((task) =>
    readFileSync(`/proc/${pid}/task/${task}/children`, "utf8").split(" ").filter((id) => id !== "").map(Number)
  )
  return [pid, ...children.flatMap(family)]
}

const inflightOf = async (node: Node): Promise<number> =>
  Number(/^shoal_gateway_inflight(?:_calls)? (\d+)/m.exec((await node.call("/metrics")).body)?.[1] ?? 0)

const restart = async (cluster: LocalCluster, balancer: Balancer, { name, signal }: {
  readonly name: string
  readonly signal: Settings["signal"]
}): Promise<{ readonly exit: number | null | undefined; readonly inflight: number }> => {
  const node = cluster.node(name)
  for (let at = 0; at < held; at++) {
    const body = `held ${at}`
    if (at % 5 === 0) balancer.call("/function/work?ms=2000&stream", "piece ".repeat(10), { to: name })
    else balancer.call("/function/work?ms=2000", `done ${body}`, { to: name, body })
  }
  const inflight = await waitUntil(`calls on ${name}`, async () => {
    const found = await inflightOf(node)
    return found >= 20 && found
  })
  const pid = node.process.pid ?? 0
  const asked = signal === "node" ? [pid] : family(pid)
  for (const each of asked) process.kill(each, "SIGTERM")
  await ended(node)
  const next = await cluster.again(node)
  balancer.use(name, next.http)
  await waitUntil(`${name} serves again`, () => balancer.backends.every(({ isReady }) => isReady))
  await cluster.settled(size)
  return { exit: node.exit, inflight }
}

const play = async ({ isBlind = false, linger, nodes, signal, ...settings }: Settings): Promise<Played> => {
  const perSecond = settings.perSecond ?? Math.max(50, Math.min(500, Math.round(await control() / 10)))
  const cluster = await LocalCluster.start(size, { args: ["--profile", "local", "--linger", linger] })
  const balancer = new Balancer(isBlind)
  let load: NodeJS.Timeout | undefined
  try {
    const bundle = Buffer.from(code).toString("base64")
    await waitUntil("the function is deployed", async () => {
      const { status } = await cluster.node("n1").call("/system/functions", {
        method: "POST",
        body: JSON.stringify({ service: "work", bundle }),
        headers: { "content-type": "application/json" }
      })
      return status === 200
    })
    for (const node of cluster.nodes) balancer.use(node.name, node.http)
    await waitUntil("all nodes are ready", () => balancer.backends.every(({ isReady }) => isReady))
    let sent = 0
    let posts = 0
    let streams = 0
    const started = performance.now()
    let due = 0
    load = setInterval(() => {
      const all = (performance.now() - started) * perSecond / 1000
      // Avoid a burst after this process stalls.
      due = Math.max(due, all - perSecond / 10)
      for (; due < all; due++) {
        if (balancer.open > mostOpen) continue
        const ms = sent * 37 % 2000
        if (++sent % 5 === 0) {
          posts++
          balancer.call(`/function/work?ms=${ms}`, `done ${sent}`, { body: `${sent}` })
        } else if (sent % 50 === 1) {
          streams++
          balancer.call(`/function/work?ms=${ms}&stream`, "piece ".repeat(10))
        } else balancer.call("/function/work", "done ")
      }
    }, 10)
    await sleep(1000)
    const inflight: Array<number> = []
    const exits: Array<number | null | undefined> = []
    for (const { name } of cluster.nodes.slice(0, nodes)) {
      const left = await restart(cluster, balancer, { name, signal })
      inflight.push(left.inflight)
      exits.push(left.exit)
    }
    clearInterval(load)
    await waitUntil("the last answers", () => balancer.open === 0)
    const { calls, failed, failures } = balancer
    return { perSecond, calls, posts, streams, inflight, exits, failures, failed }
  } finally {
    clearInterval(load)
    balancer.close()
    await cluster.stop()
  }
}

process.stdout.write(JSON.stringify(await play(JSON.parse(process.argv[2] ?? "") as Settings)))
process.exit(0)
