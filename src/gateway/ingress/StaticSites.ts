/** Serves static sites from the gateway, without an instance. Loaded on first use.
 *
 * Invariants: F1, M5 (pending requests and open files are limited, and a client that stops reading is disconnected). */
import * as Fs from "node:fs/promises"
import type * as Link from "../../functions/protocol/Link.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import type { Exchange, ResponseSink } from "../http/Exchange.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as FileResponse from "./FileResponse.ts"
import * as FileStream from "./FileStream.ts"
import { type Content, SiteFiles } from "./SiteFiles.ts"
import * as SiteIndex from "./SiteIndex.ts"

const maxPending = 8192
const maxStreams = 1024

export interface Options {
  readonly self: string
  readonly dispatcher: Dispatcher
  readonly metrics: GatewayMetrics
}

export interface Request {
  readonly exchange: Exchange<ResponseSink>
  readonly manifest: Link.Version
  /** During a rollout, the other version that is receiving traffic. */
  readonly peer: Link.Version | undefined
  /** The path and query, relative to the site's root. */
  readonly url: string
  readonly counted: string | undefined
  readonly arrivedAt: number
}

type Outcome = "ok" | "aborted" | CallError.Reason

const fail = ({ exchange }: Request, reason: CallError.Reason, message?: string): Outcome => {
  exchange.error(reason, { message })
  return reason
}

export class StaticSites {
  readonly #options: Options
  readonly #files: SiteFiles
  #pending = 0
  #streams = 0

  constructor(options: Options) {
    this.#options = options
    this.#files = new SiteFiles(options.dispatcher.local)
  }

  /** Responds to a request and counts it as a call. Never rejects. */
  async serve(request: Request): Promise<void> {
    const outcome = this.#pending++ >= maxPending
      ? fail(request, "no-capacity")
      : await this.#respond(request).catch(() => this.#retry(request))
    this.#pending--
    const { dispatcher, metrics } = this.#options
    const ms = dispatcher.now() - request.arrivedAt
    const isError = outcome !== "ok" && outcome !== "aborted"
    metrics.call(outcome, "warm", ms / 1000)
    metrics.functions.count(request.manifest.name, ms, isError)
    if (request.counted !== undefined) metrics.functions.count(request.counted, ms, isError)
  }

  async #retry(request: Request): Promise<Outcome> {
    try {
      const { manifest, peer } = request
      await Promise.all([this.#files.repair(manifest), peer && this.#files.repair(peer)])
      return await this.#respond(request)
    } catch (error) {
      // System errors are reduced to their code, because their messages contain local paths.
      const cause = error instanceof Error ? "code" in error ? error.code : error.message : error
      return fail(request, "unavailable", `cannot read the site's files: ${String(cause)}`)
    }
  }

  /** Never rejects after the response has started, so a failed attempt is safe to retry. */
  async #respond(request: Request): Promise<Outcome> {
    const { arrivedAt, exchange, manifest, peer, url } = request
    const { headers, method } = exchange.request
    if (method !== "GET" && method !== "HEAD") {
      return this.#text(request, 405, "Method Not Allowed", ["Allow", "GET, HEAD"])
    }
    const path = SiteIndex.pathOf(url)
    let site = await this.#files.open(manifest, arrivedAt)
    // During a rollout, a page may request a hashed asset that exists only in the other version, so look there too.
    if (
      peer?.options?.static !== undefined && path !== undefined && !path.endsWith(".html") && !site.has(path)
    ) {
      const other = await this.#files.open(peer, arrivedAt).catch(() => undefined)
      if (other?.has(path) === true) site = other
    }
    const sent = exchange.url.split("?", 1)[0] ?? ""
    const found = SiteIndex.resolve(site, {
      path,
      hasSlash: sent.endsWith("/"),
      acceptsHtml: headers.accept?.includes("text/html") === true,
      spa: manifest.options?.static?.spa === true
    })
    if (found._tag === "NotFound") return this.#text(request, 404, "Not Found", [])
    if (found._tag === "AddSlash") {
      // A relative redirect works behind any proxy and cannot point to another host.
      const location = `.${sent.slice(sent.lastIndexOf("/"))}/${exchange.url.slice(sent.length)}`
      return this.#text(request, 301, "Moved Permanently", ["Location", location])
    }
    const { fields, location } = FileResponse.select(site, found.path, headers)
    const content = await this.#files.read(location)
    const plan = found.status === 200
      ? FileResponse.plan(content, headers)
      : { status: found.status, fields: [], start: 0, length: content.size }
    return this.#send(request, content, { ...plan, fields: [...fields, ...plan.fields] })
  }

  #commonHeaders({ manifest: { version } }: Request): ReadonlyArray<string> {
    const { self } = this.#options
    return [
      "Cache-Control",
      "no-cache",
      "X-Content-Type-Options",
      "nosniff",
      "X-Shoal-Node",
      self,
      "X-Shoal-Version",
      version
    ]
  }

  #text(request: Request, status: number, text: string, fields: ReadonlyArray<string>): Outcome {
    request.exchange.answer(status, "text/plain; charset=utf-8", text, [...fields, ...this.#commonHeaders(request)])
    return "ok"
  }

  /** Returns false if the exchange has already ended. */
  #writeHead(request: Request, { fields, length, status }: FileResponse.Plan): boolean {
    const { exchange } = request
    if (exchange.response.destroyed || exchange.response.headersSent) return false
    const head = [...fields, ...this.#commonHeaders(request), "X-Call-Id", exchange.callId]
    if (status !== 304) head.push("Content-Length", String(length))
    exchange.finishHead(head)
    exchange.response.writeHead(status, head)
    return true
  }

  #send(request: Request, { body, location }: Content, plan: FileResponse.Plan): Outcome | Promise<Outcome> {
    const { exchange } = request
    if (body === undefined && plan.length > 0 && exchange.request.method !== "HEAD") {
      if (this.#streams >= maxStreams) return fail(request, "no-capacity", "too many downloads are in progress")
      this.#streams++
      return this.#stream(request, location, plan).finally(() => this.#streams--)
    }
    if (!this.#writeHead(request, plan)) return "aborted"
    exchange.response.end(body?.subarray(plan.start, plan.start + plan.length))
    return "ok"
  }

  async #stream(request: Request, location: string, plan: FileResponse.Plan): Promise<Outcome> {
    const { exchange, manifest } = request
    const file = await Fs.open(location)
    const response = exchange.response.destroyed ? undefined : exchange.response.parts()
    if (response === undefined || !this.#writeHead(request, plan)) return file.close().then(() => "aborted")
    const isComplete = await FileStream.send(file, response, { ...plan, stallMs: manifest.limits.timeoutMs })
    await file.close().catch(() => {})
    return isComplete ? "ok" : "aborted"
  }
}
