/** Sends mixed calls at a fixed rate and records losses: refused connections, resets, timeouts, wrong responses and
 * platform errors. */
import * as Http from "node:http"
import * as Https from "node:https"
import { setTimeout as sleep } from "node:timers/promises"
import { stopwatch } from "../../tools/Waiting.ts"

/** The test function, with a response and delay for each kind of call. */
export const source = `const sleep = (ms) => new Promise((done) => setTimeout(done, ms))
export default async (request) => {
  const kind = new URL(request.url).pathname.slice(1)
  if (kind === "echo") return new Response("echo " + (await request.text()).length)
  if (kind === "slow") await sleep(500)
  if (kind !== "stream") return new Response(kind)
  const parts = async function*() {
    for (let part = 0; part < 10; part++) {
      await sleep(50)
      yield new TextEncoder().encode("part " + part)
    }
  }
  return new Response(ReadableStream.from(parts()))
}`

const text = "x".repeat(20_000)
const parts = Array.from({ length: 10 }, (_, part) => `part ${part}`).join("")
const kinds = [
  { path: "plain", answer: "plain", takesMs: 0 },
  { path: "echo", body: text, answer: `echo ${text.length}`, takesMs: 0 },
  { path: "plain", body: "{}", answer: "plain", takesMs: 0 },
  { path: "slow", answer: "slow", takesMs: 500 },
  { path: "plain", answer: "plain", takesMs: 0 },
  { path: "stream", answer: parts, takesMs: 500 }
] as const
type Kind = typeof kinds[number]

export interface Loss {
  readonly url: string
  /** The node that handled the call, if the response names it. */
  readonly node: string | undefined
  readonly why: string
  readonly startedAt: number
  readonly endedAt: number
}

/** Longer than any call takes on a busy machine. */
const patienceMs = 60_000
const mostAtOnce = 2000

interface Answer {
  readonly status: number
  readonly body: string
  readonly release: string
  readonly node: string | undefined
  /** The timing reported by the platform. */
  readonly timing: string
}

/** Extracts the node from the error for a call that was lost before its response began. */
const lostOn = (body: string): string | undefined =>
  /the connection to ([^\s,]+)(?:, which had the call,)? was lost/.exec(body)?.[1]

/** The domain to request from a public listener, and the CA of its certificate if the URLs use HTTPS. */
export interface Site {
  readonly host: string
  readonly ca?: string
}

const send = (url: string, agent: Http.Agent | false, kind: Kind, site: Site | undefined): Promise<Answer> =>
  new Promise((done, failed) => {
    const method = "body" in kind ? "POST" : "GET"
    const options = { agent, method, ...site && { headers: { host: site.host }, ca: site.ca } }
    const request = (site?.ca === undefined ? Http : Https).request(`${url}/${kind.path}`, options, (response) => {
      let body = ""
      response.setEncoding("utf8").on("data", (text: string) => (body += text))
      const { headers, statusCode: status = 0 } = response
      const release = String(headers["x-release"] ?? "first")
      const node = headers["x-shoal-node"]?.toString()
      const timing = String(headers["server-timing"])
      response.on("end", () => done({ status, body, release, node: node ?? lostOn(body), timing }))
      response.on("error", ({ message }) => done({ status, body: `${message} after: ${body}`, release, node, timing }))
    })
    request.setTimeout(patienceMs, () => request.destroy(new Error("no answer in time")))
    request.on("error", ({ message }) => {
      failed(new Error(request.reusedSocket ? `${message}, on a connection that was kept` : message))
    })
    request.end("body" in kind ? kind.body : undefined)
  })

export class Load {
  readonly losses: Array<Loss> = []
  answered = 0
  /** The worst added latency in milliseconds, adjusted for machine load. */
  lateMs = 0
  /** Describes the slowest call. */
  latest = ""
  /** Counts plain responses by release. */
  readonly releases = new Map<string, number>()
  #urls: ReadonlyArray<string>
  private isRunning = true
  #open = 0
  readonly #agent: Http.Agent
  readonly #site: Site | undefined
  readonly #watch = stopwatch()
  readonly #ended: Promise<void>

  constructor(urls: ReadonlyArray<string>, perSecond: number, site?: Site) {
    this.#urls = urls
    this.#site = site
    // Setting a timeout makes the agent honor the server's keep-alive hint.
    const { Agent } = site?.ca === undefined ? Http : Https
    this.#agent = new Agent({ keepAlive: true, maxSockets: 200, timeout: patienceMs })
    this.#ended = this.#run(perSecond)
  }

  /** Takes a node out of rotation, as a load balancer would. */
  leave(url: string): void {
    this.#urls = this.#urls.filter((one) => !url.startsWith(one) && !one.startsWith(url))
  }

  async #run(perSecond: number): Promise<void> {
    const pauseMs = 10
    let n = 0
    for (let before = performance.now(); this.isRunning;) {
      await sleep(pauseMs)
      const now = performance.now()
      // Avoid a burst after this process stalls.
      const due = Math.min(Math.round((now - before) * perSecond / 1000), Math.ceil(perSecond * pauseMs / 200))
      if (due > 0) before = now
      for (let i = 0; i < due && this.#open < mostAtOnce; i++) void this.#call(n++)
    }
    while (this.#open > 0) await sleep(pauseMs)
    this.#agent.destroy()
    this.#watch[Symbol.dispose]()
  }

  async #call(n: number): Promise<void> {
    const url = this.#urls[n % this.#urls.length] ?? ""
    const kind = kinds[n % kinds.length] ?? kinds[0]
    const startedAt = performance.now()
    const watched = this.#watch.elapsed()
    const lose = (why: string, node?: string) =>
      this.losses.push({ url, node, why: `${kind.path}: ${why}`, startedAt, endedAt: performance.now() })
    this.#open++
    try {
      const { body, node, release, status, timing } = await send(
        url,
        Math.floor(n / kinds.length) % 2 === 0 ? this.#agent : false,
        kind,
        this.#site
      )
      // A deliberately failing release still returns the expected body.
      if (body !== kind.answer) lose(`${status} ${body.slice(0, 200)}`, node)
      else {
        this.answered++
        if (kind.path === "plain") this.releases.set(release, (this.releases.get(release) ?? 0) + 1)
        const lateMs = this.#watch.elapsed() - watched - kind.takesMs
        if (lateMs > this.lateMs) this.latest = `${kind.path} at ${url}, on ${node}: ${timing}`
        this.lateMs = Math.max(this.lateMs, lateMs)
      }
    } catch (error) {
      lose(error instanceof Error ? `${error.message}` : String(error))
    }
    this.#open--
  }

  async stop(): Promise<void> {
    this.isRunning = false
    await this.#ended
  }
}
