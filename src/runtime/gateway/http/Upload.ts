/** Reads a request body that did not arrive with its head. The body is buffered until `Uploads` releases it, and
 * streamed from then on. */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as BufferPool from "../../../os/net/BufferPool.ts"
import { NodeHttp } from "../../../os/net/NodeHttp.ts"
import { Body } from "../dispatch/Body.ts"
import { Pace } from "../dispatch/Pace.ts"
import type * as Exchange from "./Exchange.ts"
import * as LargeReads from "./LargeReads.ts"
import { maxBodyBytes, type Spool } from "./Spool.ts"
import { SpoolPipe } from "./SpoolPipe.ts"
import type * as UploadPolicy from "./UploadPolicy.ts"

export interface Options {
  readonly exchange: Exchange.Exchange<Exchange.ResponseSink>
  readonly manifest: Link.Version
  readonly arrivedAt: number
  /** Starts the call. */
  readonly onRelease: (body: Body) => void
}

export interface Owner {
  readonly spool: Spool
  onEnd(upload: Upload): void
  onClose(upload: Upload): void
  fail(upload: Upload, reason: "body-too-large" | "unavailable"): void
}

export class Upload implements UploadPolicy.Upload {
  readonly options: Options
  readonly pace = new Pace()
  readonly body: Body
  readonly pipe: SpoolPipe
  received = 0
  isPaused = false
  #isClosed = false

  constructor(options: Options, owner: Owner) {
    const { exchange, manifest: { limits } } = this.options = options
    const { request, response } = exchange
    const body = this.body = new Body(
      { took: () => {}, pause: () => {}, resume: () => pipe.resume(), close: () => owner.onClose(this) },
      { limit: Infinity, announced: exchange.bodyLength }
    )
    body.pace = this.pace
    const pipe: SpoolPipe = this.pipe = new SpoolPipe(owner.spool, {
      write: (chunk, release) => body.push(chunk, release) && !body.isPaused,
      end: () => body.end(),
      onRoom: () => this.#setPaused(false),
      onError: () => owner.fail(this, "unavailable")
    }, maxBodyBytes)
    exchange.sendContinue()
    // `node:http` copies each chunk, whereas HTTP/2 chunks are views of the connection's buffer.
    const ownsChunks = request instanceof NodeHttp.IncomingMessage
    if (ownsChunks && body.large) LargeReads.enable(request.socket)
    request.on("data", (chunk: Uint8Array) => {
      if (this.#isClosed) return
      if ((this.received += chunk.length) > limits.bodyBytes) return owner.fail(this, "body-too-large")
      this.#setPaused(!pipe.write(chunk, ownsChunks ? BufferPool.disposer(chunk) : undefined))
    })
    request.on("end", () => {
      if (this.#isClosed) return
      pipe.end()
      owner.onEnd(this)
    })
    response.once("close", () => owner.onClose(this))
  }

  get headers(): Exchange.Request["headers"] {
    return this.options.exchange.request.headers
  }

  get length(): number | undefined {
    return this.options.exchange.bodyLength
  }

  get isFull(): boolean {
    return this.isPaused && !this.pipe.isSpilling
  }

  get isHeld(): boolean {
    return this.pipe.isBuffering
  }

  release(): void {
    this.pipe.isBuffering = false
    this.pipe.resume()
    this.options.onRelease(this.body)
  }

  close(): void {
    this.#isClosed = true
    this.pipe.close()
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.isPaused) return
    this.isPaused = isPaused
    if (isPaused) this.options.exchange.request.pause()
    else this.options.exchange.request.resume()
  }
}
