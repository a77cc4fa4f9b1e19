/** Requests below `/system` and for `/metrics`: guarded and bounded here, answered by the control plane.
 *
 * Boundary: `AdminAccess` decides who may ask, the control plane what is answered. An answer that continues is sent as fast as its
 * client takes it.
 * Invariants: M5 (bodies, their number and their time are bounded, and so are answers that continue). */
import type * as Link from "../../functions/protocol/Link.ts"
import type { ControlLink } from "../ControlLink.ts"
import * as DispatchState from "../dispatch/DispatchState.ts"
import type * as Exchange from "../http/Exchange.ts"
import { AdminAccess, type Options as AccessOptions } from "./AdminAccess.ts"
import * as DashboardAccess from "./DashboardAccess.ts"
import * as DashboardCall from "./DashboardCall.ts"

/** A deployed bundle as base64 inside JSON. */
const maxBytes = 24 * 1024 * 1024
const maxRequests = 16
/** Answers that continue, at once: logs that are followed, for instance. */
export const maxStreams = 128
/** For a body to arrive. */
const bodyMs = 300_000
const metricsMs = 1000

export interface Options extends AccessOptions {
  readonly link: ControlLink
  readonly adminMs: number
  /** Where this node answers clients. */
  readonly server: () => string
}

type Question = Omit<Link.ToControl & { readonly _tag: "Admin" }, "id">
type Reply = Link.ToGateway & { readonly _tag: "AdminReply" }

export class AdminRelay {
  readonly #options: Options
  readonly #access: AdminAccess
  #requests = 0
  #streams = 0

  constructor(options: Options) {
    this.#options = options
    this.#access = new AdminAccess(options)
  }

  /** Answers that continue, now. */
  get streams(): number {
    return this.#streams
  }

  accept(exchange: Exchange.Exchange, path: string, query: string): void {
    if (!DashboardAccess.greet(exchange)) this.#access.check(exchange, () => this.#handle(exchange, path, query))
  }

  #handle(exchange: Exchange.Exchange, path: string, query: string): void {
    const { request } = exchange
    if (path === DashboardAccess.tokenPath) return DashboardAccess.respond(exchange, this.#access.pageToken(exchange))
    if ((exchange.bodyLength ?? 0) > maxBytes) return exchange.error("body-too-large")
    if (this.#requests >= maxRequests) return exchange.error("no-capacity")
    const done = this.#begin(exchange)
    const timer = setTimeout(() => exchange.error("request-timeout"), bodyMs)
    exchange.response.on("close", () => clearTimeout(timer))
    exchange.takeBody(maxBytes, (body) => {
      clearTimeout(timer)
      if (this.#access.isRevoked(exchange)) {
        return exchange.error("forbidden", { message: "the token's key was removed" })
      }
      if (path === DashboardCall.path) return this.#call(exchange, body, done)
      const method = request.method === "HEAD" ? "GET" : request.method ?? "GET"
      this.#ask(exchange, { _tag: "Admin", method, path, query, body, callId: exchange.callId }, done)
    })
  }

  /** Counts the request until the result is called, or its client has gone. */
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

  #ask(exchange: Exchange.Exchange, question: Question, done: () => void): void {
    const { adminMs, link } = this.#options
    const id = link.ask(question, adminMs, (answer) => {
      if (answer?._tag !== "AdminReply") {
        const idempotent = DispatchState.isIdempotent(question.method)
        return exchange.error("unavailable", { message: "no answer in time", begun: true, idempotent })
      }
      if (answer.continues !== true) {
        return exchange.answer(answer.status, answer.contentType, answer.body, headers(answer, exchange))
      }
      done()
      this.#stream(exchange, answer)
    })
    exchange.response.on("close", () => link.gone(id))
  }

  #admitStream(exchange: Exchange.Exchange): boolean {
    if (this.#streams >= maxStreams) {
      this.#options.metrics.reject("streams")
      exchange.error("no-capacity", { message: `the node sends ${maxStreams} streams already; ask another one` })
      return false
    }
    this.#streams++
    exchange.response.on("close", () => this.#streams--)
    return true
  }

  /** A function may answer for as long as it likes. */
  #call(exchange: Exchange.Exchange, body: Uint8Array | undefined, done: () => void): void {
    if (exchange.request.method !== "POST") return exchange.error("method-not-allowed", {}, ["Allow", "POST"])
    done()
    if (this.#admitStream(exchange)) DashboardCall.run(exchange, body, this.#options.server())
  }

  /** What is not followed here ends at its source. */
  #stream(exchange: Exchange.Exchange, answer: Reply): void {
    const { link } = this.#options
    const { request, response } = exchange
    if (response.destroyed || response.headersSent) return
    if (request.method === "HEAD") {
      return exchange.answer(answer.status, answer.contentType, "", headers(answer, exchange))
    }
    if (!this.#admitStream(exchange)) return
    exchange.begin(answer.status, answer.contentType, headers(answer, exchange))
    link.follow(answer.id, {
      part: (body) => {
        if (this.#access.isRevoked(exchange)) response.destroy()
        else response.write(body, () => link.taken(answer.id, body.length))
      },
      end: (whole) => void (whole ? response.end() : response.destroy())
    })
  }

  /** The control plane's as text; nothing when it does not answer in time. */
  measure(exchange: Exchange.Exchange, use: (text: string) => void): void {
    const question = {
      _tag: "Admin",
      method: "GET",
      path: "/metrics",
      query: "",
      body: undefined,
      callId: exchange.callId
    } as const
    this.#options.link.ask(
      question,
      metricsMs,
      (answer) => use(answer?._tag === "AdminReply" && answer.status === 200 ? Buffer.from(answer.body).toString() : "")
    )
  }
}

const headers = ({ allow, headers = {} }: Reply, { readable }: Exchange.Exchange): ReadonlyArray<string> => {
  const methods = allow?.flatMap((method) => method === "GET" ? ["GET", "HEAD"] : [method])
  const more = methods === undefined ? [] : ["Allow", methods.join(", ")]
  return [...Object.entries(headers).flat(), ...more, ...readable]
}
