/** Relays `/metrics` and authenticated `/system/*` requests to the control plane.
 *
 * Invariants: M5 (body size, upload time, concurrent requests and streaming responses are all bounded). */
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type { Grant } from "../../../contract/protocol/Grant.ts"
import { maxValueBytes } from "../../../contract/protocol/KvLink.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import * as DispatchState from "../dispatch/DispatchState.ts"
import type * as Exchange from "../http/Exchange.ts"
import { AdminAccess, type Options as AccessOptions } from "./AdminAccess.ts"
import * as DashboardAccess from "./DashboardAccess.ts"
import * as DashboardCall from "./DashboardCall.ts"

/** The default request size limit, which is large enough for a JSON body with a base64-encoded bundle. */
const defaultMaxBytes = 24 * 1024 * 1024
const maxRequests = 16
/** Maximum concurrent streaming responses, such as log tails. */
export const maxStreams = 128
/** Timeout for receiving a request body. */
const bodyMs = 300_000
const metricsMs = 1000
/** Writes to these paths copy data or run startup checks, which have their own time limits. */
const slowPaths =
  /^\/system\/(?:functions|projects|restore|bundles|files|volumes|baseline|sql|kv\/(?:value|import|namespaces|move|connect|prune))(?:\/|$)/
const bulkPaths = /^\/system\/(?:backup$|kv\/)/

export interface Options extends AccessOptions {
  readonly link: ControlLink
  readonly adminMs: number
  readonly maxBodyBytes?: number
  /** Returns the URL of the local listener. Agents omit it, because they have no functions to call. */
  readonly server?: () => string
  /** Responds as `/metrics` does. */
  readonly answerMetrics?: (exchange: Exchange.Exchange) => void
}

export class AdminRelay {
  readonly access: AdminAccess
  readonly #options: Options
  #requests = 0
  #streams = 0

  constructor(options: Options) {
    this.#options = options
    this.access = new AdminAccess(options)
  }

  accept(exchange: Exchange.Exchange, path: string, query: string): void {
    if (DashboardAccess.handleCors(exchange)) return
    const allowed = this.access.check(exchange, "the admin API")
    if (allowed !== undefined) this.#handle(exchange, path, query, allowed.grant)
  }

  #handle(exchange: Exchange.Exchange, path: string, query: string, grant: Grant | undefined): void {
    const { request } = exchange
    const routeMaxBytes = path === "/system/kv/value" ? maxValueBytes : defaultMaxBytes
    const { answerMetrics, maxBodyBytes: maxBytes = routeMaxBytes, server } = this.#options
    if (path === DashboardAccess.tokenPath) return DashboardAccess.respond(exchange, this.access.pageToken(exchange))
    if (path === "/system/metrics" && answerMetrics !== undefined) {
      if (grant?.functions === undefined) return answerMetrics(exchange)
      return exchange.error("forbidden", { message: "this request requires a token with access to all functions" })
    }
    if ((exchange.bodyLength ?? 0) > maxBytes) {
      return exchange.error("body-too-large", { message: `the request exceeds ${maxBytes} bytes` })
    }
    if (this.#requests >= maxRequests) return exchange.error("no-capacity")
    const done = this.#begin(exchange)
    const timer = setTimeout(() => exchange.error("request-timeout"), bodyMs)
    exchange.response.on("close", () => clearTimeout(timer))
    exchange.readBody(maxBytes, (body) => {
      clearTimeout(timer)
      if (this.access.isRevoked(exchange)) {
        return exchange.error("forbidden", { message: "the token was revoked or expired during the request" })
      }
      if (path === DashboardCall.path && server !== undefined) {
        return this.#call(exchange, { body, server: server(), grant }, done)
      }
      const method = request.method === "HEAD" ? "GET" : request.method ?? "GET"
      this.#ask(exchange, { method, path, query, body, callId: exchange.callId, ...(grant && { grant }) }, done)
    })
  }

  /** Counts the request as active until the returned function is called or the response closes. */
  #begin({ response }: Exchange.Exchange): () => void {
    let open = true
    const done = () => {
      if (open) this.#requests--
      open = false
    }
    this.#requests++
    response.on("close", done)
    return done
  }

  #ask(exchange: Exchange.Exchange, request: Link.AdminRequest, done: () => void): void {
    const { adminMs, link } = this.#options
    const { response } = exchange
    // A backup takes a snapshot of each volume before it responds.
    const isSlow = request.path === "/system/backup" || (request.method !== "GET" && slowPaths.test(request.path))
    const timeoutMs = isSlow ? Lifecycle.maxRequestMs : adminMs
    const isBulk = bulkPaths.test(request.path)
    if (isBulk) BufferGarbage.addInWorker(request.body?.length ?? 0)
    const transfer = request.body?.buffer instanceof ArrayBuffer ? [request.body.buffer] : undefined
    let isStreaming = false
    const onChunk = (chunk: Link.AdminHead | Uint8Array, acknowledge: () => void): void => {
      if (chunk instanceof Uint8Array) {
        if (isBulk) BufferGarbage.addInWorker(chunk.length)
        return void (this.access.isRevoked(exchange) ? response.destroy() : response.write(chunk, acknowledge))
      }
      done()
      isStreaming = this.#beginStream(exchange, chunk)
      if (isStreaming) acknowledge()
      else call.cancel()
    }
    const call = link.request("admin", request, { timeoutMs, onChunk, transfer }, (reply) => {
      if (isStreaming) return void (reply === true ? response.end() : response.destroy())
      if (typeof reply === "object") {
        return exchange.answer(reply.status, reply.contentType, reply.body, headers(reply, exchange))
      }
      exchange.error("unavailable", {
        message: "the node timed out while handling this admin request",
        begun: true,
        idempotent: DispatchState.isIdempotent(request.method)
      })
    })
    response.on("close", () => call.cancel())
  }

  #admitStream(exchange: Exchange.Exchange): boolean {
    if (this.#streams >= maxStreams) {
      this.#options.metrics.reject("streams")
      exchange.error("no-capacity", { message: `the node is already serving ${maxStreams} streams; try another node` })
      return false
    }
    this.#streams++
    exchange.response.on("close", () => this.#streams--)
    return true
  }

  /** Dashboard calls count as streams, because a function's response can be long-lived. */
  #call(exchange: Exchange.Exchange, call: DashboardCall.Options, done: () => void): void {
    if (exchange.request.method !== "POST") return exchange.error("method-not-allowed", {}, ["Allow", "POST"])
    done()
    if (this.#admitStream(exchange)) DashboardCall.run(exchange, call)
  }

  /** Sends the head of a streaming response. Returns false if the body is not wanted. */
  #beginStream(exchange: Exchange.Exchange, head: Link.AdminHead): boolean {
    const { request, response } = exchange
    if (response.destroyed || response.headersSent) return false
    if (request.method === "HEAD") exchange.answer(head.status, head.contentType, "", headers(head, exchange))
    if (request.method === "HEAD" || !this.#admitStream(exchange)) return false
    exchange.begin(head.status, head.contentType, headers(head, exchange))
    return true
  }

  /** Fetches the control plane's metrics and passes them to `use`. If the request fails or times out, passes an
   * empty string. */
  measure(exchange: Exchange.Exchange, use: (text: string) => void): void {
    const request = { method: "GET", path: "/metrics", query: "", body: undefined, callId: exchange.callId }
    this.#options.link.request("admin", request, { timeoutMs: metricsMs }, (reply) => {
      use(typeof reply === "object" && reply.status === 200 ? Buffer.from(reply.body).toString() : "")
    })
  }
}

const headers = ({ allow, headers = {} }: Link.AdminHead, { readable }: Exchange.Exchange): ReadonlyArray<string> => {
  const methods = allow?.flatMap((method) => method === "GET" ? ["GET", "HEAD"] : [method])
  const more = methods === undefined ? [] : ["Allow", methods.join(", ")]
  return [...Object.entries(headers).flat(), ...more, ...readable]
}
