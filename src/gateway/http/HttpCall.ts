/** A call of a client: body from the request, answer into the response.
 *
 * Boundary: HTTP/1.1 by `node:http`; what is said about the call in headers is composed here. A short answer that came
 * whole leaves in one write with its length; a longer one is streamed as far as the client reads.
 * Invariants: F1 (an answer, an error in JSON, or a closed connection when the answer had begun). */
import { Body } from "../dispatch/Body.ts"
import * as Call from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type * as InstancePool from "../dispatch/InstancePool.ts"
import * as Hop from "../forward/Hop.ts"
import * as Cors from "./Cors.ts"
import type * as Exchange from "./Exchange.ts"
import * as ResponseHeadCache from "./ResponseHeadCache.ts"

export interface Driver {
  readonly now: () => number
  readonly draining: boolean
  readonly abandon: (call: Call.Call) => void
  readonly fail: (call: Call.Call, reason: CallError.Reason) => void
  readonly settle: (call: Call.Call, outcome: string) => void
}

export interface Options {
  readonly asked: Call.Asked
  readonly exchange: Exchange.Exchange<Exchange.Answer>
  readonly pool: InstancePool.InstancePool
  readonly arrivedAt: number
  readonly self: string
  readonly driver: Driver
  readonly grants: Cors.Grants
}

/** Longer bodies are not worth being copied twice. */
const joinedBytes = 8 * 1024

/** Every byte is one character and the other way around. */
const latin1 = ({ buffer, byteLength, byteOffset }: Uint8Array): string =>
  Buffer.from(buffer, byteOffset, byteLength).toString("latin1")

/** With two decimals, less the zeros at the end; whole numbers become text much faster than others. */
const text = (milliseconds: number): string => {
  const hundredths = Math.round(milliseconds * 100)
  const rest = hundredths % 100
  const whole = (hundredths - rest) / 100
  if (rest === 0) return `${whole}`
  return rest % 10 === 0 ? `${whole}.${rest / 10}` : `${whole}.${rest < 10 ? "0" : ""}${rest}`
}

/** Shared by all responses. */
function drained(this: Exchange.Answer): void {
  this.call?.drained()
}

export class HttpCall extends Call.Call {
  readonly #exchange: Exchange.Exchange<Exchange.Answer>
  readonly #driver: Driver
  readonly #self: string
  readonly #grants: Cors.Grants
  #head: ResponseHeadCache.Head | undefined
  #told: Hop.Told | undefined
  #held: Array<Uint8Array> = []
  #sent = false
  /** The answer, once it is sent in parts. */
  #parts: Exchange.Response | undefined
  /** Bytes the reply may still have by its own `content-length`; undefined when it named none. */
  #left: number | undefined

  constructor(options: Options) {
    const { arrivedAt, asked, driver, exchange, pool } = options
    super(asked, pool, { arrivedAt, deadline: arrivedAt + pool.manifest.limits.timeoutMs })
    this.#exchange = exchange
    this.#driver = driver
    this.#self = options.self
    this.#grants = options.grants
    exchange.response.call = this
    if (exchange.hasBody) this.#takeBody()
  }

  override get status(): number | undefined {
    return this.#head?.status
  }

  #takeBody(): void {
    const { request } = this.#exchange
    const body = new Body(
      { took: () => {}, pause: () => void request.pause(), resume: () => void request.resume() },
      { limit: this.pool.manifest.limits.bodyBytes, announced: this.#exchange.bodyLength }
    )
    this.body = body
    if (request.body !== undefined) {
      body.push(request.body)
      return body.end()
    }
    this.#exchange.wantBody()
    request.on("data", (chunk: Uint8Array) => {
      if (!this.done && !body.push(chunk)) this.#driver.fail(this, "body-too-large")
    })
    request.on("end", () => {
      if (!this.done) body.end()
    })
  }

  localHead(raw: Uint8Array, told: Hop.Told): boolean {
    return this.#take(this.pool.heads.read(raw), told)
  }

  remoteHead(raw: Uint8Array): boolean {
    const reply = Hop.decodeReply(raw)
    if (reply !== undefined) this.start = reply.told.start
    return this.#take(reply && ResponseHeadCache.of(reply.head), reply?.told)
  }

  #take(head: ResponseHeadCache.Head | undefined, told: Hop.Told | undefined): boolean {
    if (head === undefined || told === undefined || head.status < 200) return false
    this.#head = head
    this.#told = told
    // What was sent together follows in the same turn of the loop: then one write will do.
    if (this.upstream?.isWhole !== true && begun.push(this) === 1) setImmediate(flush)
    return true
  }

  protected data(chunk: Uint8Array): boolean {
    if (this.#sent) return this.#write(chunk)
    this.#held.push(chunk)
    return true
  }

  finish(trailer: Uint8Array): void {
    const { response } = this.#exchange
    if (this.#sent) {
      if (this.#left !== undefined && this.#left > 0) response.destroy()
      else response.end()
      return
    }
    const whole = this.#held.length === 1 ? this.#held[0] : Buffer.concat(this.#held)
    const length = whole?.length ?? 0
    if (!this.#sendHead(length, Hop.decodeTrailer(trailer))) return
    if (whole === undefined || length === 0) response.end()
    // As text it leaves joined to the head, in one cheap write instead of one that gathers two pieces.
    else if (length <= joinedBytes) response.end(latin1(whole), "latin1")
    else response.end(whole)
  }

  /** Sends what is held: the rest of the answer takes longer. */
  flush(): void {
    if (this.#sent || this.done || this.#head === undefined) return
    const response = this.#parts = this.#exchange.response.parts()
    if (response === undefined) return this.#driver.abandon(this)
    const held = this.#held
    this.#held = []
    if (!this.#sendHead(undefined, undefined)) return
    if (this.#isBodiless(this.#head.status)) {
      // The answer is complete, whatever the function still has to say.
      response.end()
      this.upstream?.cancel()
      return this.#driver.settle(this, "ok")
    }
    response.on("drain", drained)
    // Their credit was given when they were held: at most one window.
    for (const chunk of held) this.#write(chunk)
    // Bytes of the head are characters, as in every other write of one; `flushHeaders` would encode them as UTF-8.
    if (held.length === 0) response.write("", "latin1")
  }

  #isBodiless(status: number): boolean {
    return this.#exchange.request.method === "HEAD" || status === 204 || status === 304
  }

  #write(chunk: Uint8Array): boolean {
    const response = this.#parts
    if (response === undefined) return true
    if (this.#left === undefined) return response.write(chunk)
    const fitting = chunk.length <= this.#left ? chunk : chunk.subarray(0, this.#left)
    // More than it announced would be read as the next answer on this connection.
    if (fitting.length < chunk.length) {
      this.#driver.abandon(this)
      response.destroy()
      return true
    }
    this.#left -= fitting.length
    return response.write(fitting)
  }

  /** False: the head cannot be sent, and an error was sent in its place. */
  #sendHead(whole: number | undefined, execMs: number | undefined): boolean {
    const { request, response } = this.#exchange
    const { origin } = request.headers
    const head = this.#head
    const told = this.#told
    if (head === undefined || told === undefined) return false
    const flat = head.fields.slice()
    if (origin !== undefined) Cors.learn(this.#grants, { name: this.pool.manifest.name, origin }, flat)
    const bodiless = this.#isBodiless(head.status)
    const declared = whole === undefined || bodiless ? head.length : whole
    if (declared !== undefined && head.status !== 204) flat.push("Content-Length", String(declared))
    this.#left = bodiless ? undefined : declared
    const route = this.placedAt - this.arrivedAt
    flat.push(
      "X-Call-Id",
      this.asked.callId,
      "X-Shoal-Start",
      told.start,
      "X-Shoal-Node",
      told.node,
      "X-Shoal-Version",
      this.pool.manifest.version,
      "X-Shoal-Hops",
      told.node === this.#self ? "0" : "1",
      "Server-Timing",
      `route;dur=${text(route)}, queue;dur=${text(told.queue)}, init;dur=${text(told.init)}, exec;dur=${
        text(execMs ?? told.exec)
      }`
    )
    this.#exchange.finishHead(flat)
    try {
      response.writeHead(head.status, flat)
    } catch {
      // A name or value that HTTP forbids; nothing was written.
      this.replied = false
      this.#driver.fail(this, "bad-reply")
      return false
    }
    this.#sent = true
    return true
  }

  fail(reason: CallError.Reason, detail: CallError.Detail): void {
    if (this.#sent) this.#exchange.response.destroy()
    else this.#exchange.error(reason, detail)
    this.#sent = true
  }

  refuse(): void {
    this.#exchange.error("no-capacity")
  }
}

/** Calls whose answers have begun in this turn of the loop. */
let begun: Array<HttpCall> = []

const flush = (): void => {
  const calls = begun
  begun = []
  for (const call of calls) call.flush()
}
