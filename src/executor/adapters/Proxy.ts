/** Forwards calls to an HTTP server on a loopback port, reusing connections where that is safe.
 *
 * Invariants: F1, M5 (there are never more idle connections than there were concurrent calls). */
import * as Net from "node:net"
import type { Call } from "../Call.ts"
import type { Handler } from "../Handler.ts"
import * as LogCapture from "../LogCapture.ts"
import * as StackTraces from "../StackTraces.ts"
import { CallSocket } from "./CallSocket.ts"

export interface Options {
  readonly host: string
  readonly port: number
  /** Called when the server appears to have hung or stopped listening. */
  readonly onUnresponsive?: (cause: string) => void
}

/** How long to keep an idle connection. This is shorter than the keep-alive timeout of common servers, so that a server
 * does not close a connection just as it is being reused. */
const IdleMs = 1000
/** A server is unresponsive once this many calls in a row have timed out or been refused. */
const MaxFailures = 3

const headerOf = ({ head }: Call, name: string): string | undefined => head.headers.find(([key]) => key === name)?.[1]

/** Whether a response starts with a complete, non-1xx head that permits connection reuse. */
const keepsAlive = (chunk: Buffer): boolean => {
  const head = chunk.toString("latin1", 0, Math.max(0, chunk.indexOf("\r\n\r\n")))
  return /^HTTP\/1\.1 [2-5]/.test(head) && !/^connection:.*\bclose\b/im.test(head)
}

/** Adds `X-Forwarded-Proto` to a request head, since the server cannot otherwise tell that the client used HTTPS. */
const withScheme = (call: Call, head: Buffer): Buffer =>
  call.origin.startsWith("https:") && headerOf(call, "x-forwarded-proto") === undefined
    ? Buffer.from(head.toString("latin1").replace("\r\n", "\r\nx-forwarded-proto: https\r\n"), "latin1")
    : head

class Upstream {
  readonly #options: Options
  readonly #idle = new Set<Net.Socket>()
  #failures = 0

  constructor(options: Options) {
    this.#options = options
  }

  get port(): number {
    return this.#options.port
  }

  takeIdle(): Net.Socket | undefined {
    for (const socket of this.#idle) {
      this.#idle.delete(socket)
      if (socket.readyState === "open") return socket.setTimeout(0).removeAllListeners("data")
    }
    return undefined
  }

  connect(): Net.Socket {
    const { host, port } = this.#options
    // The connection outlives the call, so it must not keep the call's context alive.
    const socket = LogCapture.currentCall.exit(() => Net.connect({ host, port, noDelay: true }))
    socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.code === "ECONNREFUSED") this.noteFailure()
    })
    return socket.on("timeout", () => socket.destroy()).on("close", () => this.#idle.delete(socket))
  }

  release(socket: Net.Socket): void {
    this.#idle.add(socket.setTimeout(IdleMs).on("data", () => socket.destroy()).resume())
  }

  noteResponse(): void {
    this.#failures = 0
  }

  noteFailure(): void {
    if (++this.#failures !== MaxFailures) return
    this.#options.onUnresponsive?.(`the app did not respond to ${MaxFailures} consecutive calls`)
  }
}

/** One request and its response. */
class Exchange {
  readonly #upstream: Upstream
  readonly #call: Call
  readonly #client: CallSocket
  #server: Net.Socket
  #canRetry: boolean
  #requestHead: Buffer | undefined
  /** The request body bytes that have not been sent yet. Negative for a chunked body. */
  #unsent: number
  /** Undefined until the response begins. */
  #keepsAlive: boolean | undefined

  constructor(upstream: Upstream, call: Call) {
    const idle = upstream.takeIdle()
    this.#upstream = upstream
    this.#call = call
    this.#client = new CallSocket(call)
    this.#client.assignedPort = upstream.port
    this.#server = idle ?? upstream.connect()
    // A reused connection may turn out to be closed. Only GET and HEAD calls have no body, and those are safe to retry.
    this.#canRetry = idle !== undefined && call.body === undefined
    this.#unsent = Number(headerOf(call, "content-length") ?? 0)
  }

  async run(): Promise<void> {
    this.#attach()
    this.#client.on("data", this.#onRequestData).on("drain", () => this.#server.resume())
    this.#client.on("end", () => this.#server.end())
    void this.#client.begin()
    let isReusable = false
    try {
      await this.#client.answered
      // Some servers wrongly send a body after a HEAD response. The next call would read that body as its own response,
      // so never reuse the connection after HEAD.
      isReusable = this.#keepsAlive === true && this.#unsent === 0 && this.#call.head.method !== "HEAD" &&
        !this.#client.destroyed
    } finally {
      this.#server.off("data", this.#onResponseData).off("drain", this.#onDrain).off("close", this.#onClose)
      if (isReusable && this.#server.readyState === "open") this.#upstream.release(this.#server)
      else this.#server.destroy()
      this.#client.off("data", this.#onRequestData).destroy()
      if (this.#keepsAlive === undefined && this.#call.hasTimedOut) this.#upstream.noteFailure()
    }
  }

  #attach(): void {
    this.#server.on("data", this.#onResponseData).on("drain", this.#onDrain).on("close", this.#onClose).resume()
  }

  readonly #onRequestData = (data: Buffer): void => {
    const chunk = this.#requestHead === undefined ? withScheme(this.#call, data) : data
    this.#unsent -= chunk.length - (this.#requestHead === undefined ? chunk.indexOf("\r\n\r\n") + 4 : 0)
    this.#requestHead ??= chunk
    if (!this.#server.write(chunk)) this.#client.pause()
  }

  readonly #onResponseData = (chunk: Buffer): void => {
    this.#keepsAlive ??= keepsAlive(chunk)
    this.#canRetry = false
    this.#upstream.noteResponse()
    if (!this.#client.write(chunk)) this.#server.pause()
  }

  readonly #onDrain = (): void => void this.#client.resume()

  readonly #onClose = (): void => {
    const { errored } = this.#server
    if (this.#canRetry) {
      this.#canRetry = false
      this.#server = this.#upstream.connect()
      this.#attach()
      if (this.#requestHead !== undefined) this.#server.write(this.#requestHead)
    } else if (errored === null || this.#keepsAlive !== undefined) this.#client.end()
    else this.#client.fail(new StackTraces.UsageError(`the connection to the app failed: ${errored.message}`))
  }
}

export const make = (options: Options): Handler => {
  const upstream = new Upstream(options)
  return (call) => {
    call.awaits = "the server's response"
    return new Exchange(upstream, call).run()
  }
}
