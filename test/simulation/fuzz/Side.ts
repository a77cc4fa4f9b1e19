/** A gateway router with in-memory sockets and stub functions. */
import * as Net from "node:net"
import type { ControlApi, ControlLink, GatewayApi } from "../../../src/contract/LinkApi.ts"
import * as Channel from "../../../src/os/Channel.ts"
import * as Clock from "../../../src/os/Clock.ts"
import * as Tcp from "../../../src/os/net/Tcp.ts"
import type { Call } from "../../../src/runtime/gateway/dispatch/Call.ts"
import { Dispatcher } from "../../../src/runtime/gateway/dispatch/Dispatcher.ts"
import * as FunctionIndex from "../../../src/runtime/gateway/dispatch/FunctionIndex.ts"
import * as RouteCache from "../../../src/runtime/gateway/dispatch/RouteCache.ts"
import { PeerPool } from "../../../src/runtime/gateway/forward/PeerPool.ts"
import type * as FastParser from "../../../src/runtime/gateway/http/FastParser.ts"
import { Spool } from "../../../src/runtime/gateway/http/Spool.ts"
import { GatewayMetrics } from "../../../src/runtime/gateway/metrics/GatewayMetrics.ts"
import { Router } from "../../../src/runtime/gateway/Router.ts"
import { Unsealer } from "../../../src/runtime/gateway/Unsealer.ts"
import { ValueFeed } from "../../../src/runtime/gateway/ValueFeed.ts"
import * as Mux from "../../../src/runtime/mux/Mux.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"

export type Read = typeof FastParser.read

interface Written {
  readonly chunk: Buffer | string
  readonly encoding: BufferEncoding
}

/** The server side of a connection. */
export class Socket extends Net.Socket {
  /** The output, as one character per byte. */
  sent = ""
  #received = 0

  constructor(address: string) {
    super({ allowHalfOpen: true })
    Object.defineProperties(this, { remoteAddress: { value: address }, bytesRead: { get: () => this.#received } })
    this.on("error", () => {})
  }

  override _read(): void {}

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: () => void): void {
    this._writev([{ chunk, encoding }], done)
  }

  override _writev(chunks: ReadonlyArray<Written>, done: () => void): void {
    for (const { chunk, encoding } of chunks) {
      this.sent += (typeof chunk === "string" ? Buffer.from(chunk, encoding) : chunk).toString("latin1")
    }
    done()
  }

  override _final(done: () => void): void {
    done()
  }

  receive(bytes: Buffer): void {
    this.#received += bytes.length
    if (!this.destroyed) this.push(Buffer.from(bytes))
  }
}

const functions = ["whole", "late", "parts", "nothing"].map((name) => Fakes.functionOf(Fakes.manifestOf(name)))
const head = Fakes.bytesOf(`{"status":200,"headers":[["content-type","text/plain"],["x-a","b"]]}`)
const emptyHead = Fakes.bytesOf(`{"status":204,"headers":[]}`)
const trailer = Fakes.bytesOf("{\"execMs\":1.500}")
const told = { start: "warm", node: "n1", queue: 0, init: 0, exec: 0 } as const
/** The delay for slow responses. */
const lateTurns = 3

/** Collects a request body. */
const streamOf = (onEnd: (body: string) => void): Mux.MuxStream => {
  const chunks: Array<Uint8Array> = []
  return {
    ...Mux.makeNullStream(),
    write: (chunk) => chunks.push(chunk) > 0,
    end: () => onEnd(Buffer.concat(chunks).toString("latin1"))
  }
}

const makeDispatcher = (link: ControlLink, metrics: GatewayMetrics, values: ValueFeed): Dispatcher => {
  const now = () => 0
  const times = {
    setTimer: Clock.system.setTimer,
    skipMs: 1,
    connectMs: 1,
    idleMs: 1,
    pingAfterIdleMs: 1,
    locateMs: 1,
    waitMs: 1,
    catchUpMs: 0,
    bundleMs: 1,
    wake: () => {}
  }
  const hello = () => {
    throw new Error("there are no other nodes")
  }
  return new Dispatcher({
    kv: { issue: () => Promise.reject(new Error("no function has bindings")) },
    ...times,
    values,
    unsealer: new Unsealer(values, undefined),
    masks: undefined,
    self: "n1",
    executor: new Fakes.FakeExecutor("n1", () => {}),
    link,
    peers: new PeerPool({ ...times, self: "n1", tcp: Tcp.plain, hello, metrics, now }),
    metrics,
    now,
    log: () => {},
    maxCalls: Infinity,
    spool: new Spool({ directory: undefined, log: () => {}, now }),
    routes: RouteCache.make({ capacity: 1, freshMs: 1 })
  })
}

/** A control link that knows only the stub functions. */
const linkOf = (): ControlLink => {
  const [link, control] = Channel.pair<ControlApi, GatewayApi>()
  control.handle({ resolve: (_, reply) => reply.end("not-found") })
  return link
}

export class Side {
  /** The calls that reached functions, by client address. */
  readonly calls = new Map<string, Array<unknown>>()
  /** The number of requests that took the fast path. */
  plain = 0
  readonly #router: Router
  readonly #dispatcher: Dispatcher
  #turns = 0
  readonly #due: Array<{ readonly at: number; readonly what: () => void }> = []

  /** Omit `read` to disable the fast path. */
  constructor(read: Read | undefined) {
    const link = linkOf()
    const metrics = new GatewayMetrics()
    const values = new ValueFeed()
    this.#dispatcher = makeDispatcher(link, metrics, values)
    this.#dispatcher.begin = (call) => this.#begin(call)
    // Deferred calls would outlast the turns that a comparison waits for.
    this.#dispatcher.admission.admit = () => true
    this.#router = new Router({
      self: "n1",
      bootId: 1,
      bound: new Set(),
      hasWorkflowsOf: () => false,
      isMixed: () => false,
      dispatcher: this.#dispatcher,
      values,
      link,
      metrics,
      adminMs: 1,
      resolveMs: 1,
      gauges: () => ({ inflight: 0, queued: 0, instances: 0, spares: 0, routes: 0, peers: 0, clients: 0 }),
      explainNotReady: () => undefined,
      canRoute: () => true,
      isYielded: () => false,
      fastHttp: read !== undefined,
      read: read && ((text, size) => {
        const found = read(text, size)
        if (found !== undefined) this.plain++
        return found
      })
    })
    FunctionIndex.update(this.#router.functions, { functions, removed: [] })
  }

  connect(address: string): Socket {
    const socket = new Socket(address)
    this.calls.set(address, [])
    this.#router.server.emit("connection", socket)
    return socket
  }

  /** Advances one turn. Delays are counted in turns so that both gateways stay in step. */
  turn(): void {
    this.#turns++
    while ((this.#due[0]?.at ?? Infinity) <= this.#turns) this.#due.shift()?.what()
  }

  #begin(call: Call): void {
    const { base, callId, client = "", headers, method, origin, url } = call.info
    this.#dispatcher.calls.add(call)
    const seen = { method, url, headers, origin, base, isNamed: callId === "its-own", body: "" }
    this.calls.get(client)?.push(seen)
    const answer = (body: string) => {
      seen.body = body
      this.#answer(call, body)
    }
    if (call.body === undefined) answer("none")
    else call.body.attach(streamOf(answer))
  }

  #answer(call: Call, body: string): void {
    const { name } = call.pool.manifest
    const finish = () => {
      if (call.done) return
      call.finish(trailer)
      this.#dispatcher.settle(call, "ok")
    }
    const begin = () => {
      if (call.done) return
      call.localHead(name === "nothing" ? emptyHead : head, told)
      if (name !== "nothing") call.deliver(Fakes.bytesOf(`<${body}>`))
      if (name === "parts") this.#later(finish)
      else finish()
    }
    if (name === "late") this.#later(begin)
    else begin()
  }

  #later(what: () => void): void {
    this.#due.push({ at: this.#turns + lateTurns, what })
  }
}
