/** A pool of HTTP/1.1 connections to an app's server on a loopback port.
 *
 * All connections read into one buffer. Its bytes are copied before any receiver runs.
 *
 * Invariants: F1 (every call ends exactly once), M5 (there are never more idle connections than there were concurrent
 * calls). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import type * as Mux from "../../mux/Mux.ts"
import { StreamTable } from "../../mux/StreamTable.ts"
import { AppSocket } from "./AppSocket.ts"
import { type CallOptions, type Connection, type Pool, UpstreamCall } from "./UpstreamCall.ts"

export interface Options {
  readonly host: string
  readonly port: number
  /** Called when the server appears to have hung or stopped listening. */
  readonly onUnresponsive?: (cause: string) => void
  /** Called when the server answers probes, but its calls hang long past their timeout. */
  readonly onStuck?: (cause: string) => void
}

/** How long to keep an idle connection. This is shorter than the keep-alive timeout of common servers, so that a server
 * does not close a connection just as it is being reused. */
const IdleMs = 1000
/** How many connections a server may refuse, or how many calls may time out, without a single byte from the server. */
const MaxFailures = 3
/** How many probes in a row a server may answer without answering a call. */
const MaxProbes = 2
/** How long a silent server has to answer a probe, unless its calls have less. */
const ProbeMs = 5000

/** How long after its timeout a call may still be merely slow. */
const patienceOf = ({ timeoutMs }: Executor.CallHead): number => Math.max(30_000, 10 * timeoutMs)

const readBuffer = Buffer.allocUnsafeSlow(256 * 1024)

export class Upstream implements Pool {
  readonly port: number
  readonly calls = new StreamTable<UpstreamCall>()
  readonly #options: Options
  /** Oldest first. Using them in turn gives each the most time to reveal stray bytes or a close. */
  readonly #idle: Array<Connection> = []
  #timer: NodeJS.Timeout | undefined
  reads = 0
  #refusals = 0
  #timeouts = 0
  #probes = 0
  /** The socket of a timed-out call that is being watched. */
  #overdue: AppSocket | undefined

  constructor(options: Options) {
    this.#options = options
    this.port = options.port
  }

  /** Sends a call. It must not be used after `close`. */
  call(head: Executor.CallHead, options?: CallOptions): Mux.MuxStream {
    return new UpstreamCall(this, head, options)
  }

  /** Fails every call and closes every connection. */
  close(code: string, message: string): void {
    this.#expire(Infinity)
    this.#overdue?.destroy()
    for (const call of this.calls.takeAll()) call.error(code, message)
  }

  takeIdle(now: number): Connection | undefined {
    for (;;) {
      const connection = this.#idle.shift()
      if (connection === undefined) return undefined
      if (now - connection.idleSince < IdleMs && connection.socket.readyState === "open") return connection
      connection.socket.destroy()
    }
  }

  connect(): Connection {
    const { host, port } = this.#options
    const callback = (length: number): boolean => {
      // Bytes that no call asked for must not become the next call's response.
      if (connection.call === undefined) socket.destroy()
      return connection.call?.receive(readBuffer.subarray(0, length)) ?? true
    }
    const socket: AppSocket = new AppSocket({ onread: { buffer: readBuffer, callback } }).setNoDelay().connect({
      host,
      port
    })
    const connection: Connection = { socket, call: undefined, idleSince: 0 }
    socket.on("drain", () => connection.call?.onWritable?.()).on("close", () => connection.call?.closed())
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED") this.#noteRefusal()
    })
    return connection
  }

  release(connection: Connection, now: number): void {
    connection.idleSince = now
    this.#idle.push(connection)
    this.#timer ??= setTimeout(() => this.#expire(performance.now()), IdleMs).unref()
  }

  #expire(now: number): void {
    clearTimeout(this.#timer)
    const fresh = this.#idle.findIndex(({ idleSince }) => now - idleSince < IdleMs)
    for (const { socket } of this.#idle.splice(0, fresh === -1 ? Infinity : fresh)) socket.destroy()
    const [oldest] = this.#idle
    this.#timer = oldest && setTimeout(() => this.#expire(performance.now()), oldest.idleSince + IdleMs - now).unref()
  }

  noteRead(): void {
    this.reads++
    this.#refusals = this.#timeouts = this.#probes = 0
  }

  #noteRefusal(): void {
    if (++this.#refusals === MaxFailures) this.#options.onUnresponsive?.(`the app refused ${MaxFailures} connections`)
  }

  noteSilence(head: Executor.CallHead, socket: AppSocket | undefined): void {
    const isSuspect = this.#probes >= MaxProbes
    if (!isSuspect) this.#overdue?.destroy()
    const isSent = socket?.readyState === "open" && socket.writableLength === 0
    if (isSuspect && isSent && this.#overdue?.destroyed !== false) this.#watch(head, socket)
    else socket?.destroy()
    if (++this.#timeouts === MaxFailures && this.#options.onUnresponsive !== undefined) this.#probe(head)
  }

  /** Tells a slow server from a stuck one by waiting for a late response, which destroys the socket. The socket stays
   * fully open, because an asynchronous server closes a half-closed one even while its handler hangs. */
  #watch(head: Executor.CallHead, socket: AppSocket): void {
    const timer = setTimeout(() => {
      const isStuck = !socket.destroyed && this.#probes >= MaxProbes
      socket.destroy()
      if (!isStuck) return
      this.#options.onStuck?.(`${this.#probes * MaxFailures + this.#timeouts} calls in a row got no response`)
    }, patienceOf(head)).unref()
    this.#overdue = socket.once("close", () => clearTimeout(timer))
  }

  /** Slow calls do not prove that the server has hung, since nothing else may have been asked of it. Any response to
   * this request, even an error, proves that it is running. Its calls may still all wait for a leaked lock. */
  #probe({ callId, origin, timeoutMs }: Executor.CallHead): void {
    const { reads } = this
    const probes = this.#probes + 1
    const headers = HeaderBlock.line("user-agent", "shoal-health-check")
    const head = { callId, origin, headers, method: "OPTIONS", url: "/", timeoutMs: Infinity, depth: 0, hasBody: false }
    const probe = new UpstreamCall(this, head)
    const timer = setTimeout(() => {
      probe.cancel()
      if (this.reads !== reads) return
      this.#options.onUnresponsive?.(`the app stopped responding: ${MaxFailures} calls and a probe got no answer`)
    }, Math.min(ProbeMs, Math.max(1000, timeoutMs))).unref()
    probe.onHead = probe.onError = () => {
      clearTimeout(timer)
      probe.cancel()
      this.#timeouts = 0
      this.#probes = probes
    }
  }
}
