/** A call that frees its instance by buffering the rest of the response if the receiver cannot keep up. The receiver
 * is either a client, or the link to the node that forwarded the call. */
import type { Release } from "../../../os/net/BufferLease.ts"
import { Call } from "../dispatch/Call.ts"
import type * as CallError from "../dispatch/CallError.ts"
import type { Outcome } from "../metrics/Outcomes.ts"
import { type Head, headerOf } from "./ResponseHeadCache.ts"
import { maxBodyBytes, maxStreamBytes, type Spool } from "./Spool.ts"
import { SpoolPipe } from "./SpoolPipe.ts"

export interface Driver {
  readonly spool: Spool
  readonly abandon: (call: Call) => void
  readonly fail: (call: Call, reason: CallError.Reason) => void
  readonly settle: (call: Call, outcome: Outcome) => void
}

/** Whether a response is only useful if it is current. Its function should notice a client that falls behind. */
const isLive = (head: Head): boolean =>
  /^(?:text\/event-stream|multipart\/x-mixed-replace)/i.test(headerOf(head, "content-type") ?? "")
  || headerOf(head, "x-accel-buffering") === "no"

export abstract class BufferedCall extends Call {
  /** Set once the response is being buffered. */
  #pipe: SpoolPipe | undefined
  #sentBytes = 0
  /** Set once the function has finished a buffered response. */
  #trailer: Uint8Array | undefined

  override get isFlushing(): boolean {
    return this.#trailer !== undefined
  }

  override get sentBytes(): number {
    return this.#pipe === undefined ? this.deliveredBytes : this.#sentBytes
  }

  /** Starts buffering, unless the response is exempt. */
  protected buffer(head: Head | undefined, driver: Driver): void {
    const { buffering } = this.pool.manifest.options ?? {}
    if (this.#pipe !== undefined || head === undefined || buffering === "off") return
    if (buffering === undefined && isLive(head)) return
    this.#sentBytes = this.deliveredBytes
    this.#pipe = new SpoolPipe(driver.spool, {
      write: (chunk, release) => {
        this.#sentBytes += chunk.length
        return this.send(chunk, release)
      },
      end: () => {
        this.sendEnd(this.#trailer ?? new Uint8Array(0))
        driver.settle(this, "ok")
      },
      onRoom: () => this.drained(),
      onError: () => driver.fail(this, "unavailable")
      // A player often asks for the rest of a video, and then reads only a little of it.
    }, head.length === undefined || head.status === 206 ? maxStreamBytes : maxBodyBytes)
    this.drained()
  }

  /** Continues once the receiver can take more. */
  protected resume(): void {
    if (this.#pipe === undefined) this.drained()
    else this.#pipe.resume()
  }

  override close(): void {
    super.close()
    this.#pipe?.close()
  }

  protected data(chunk: Uint8Array, release?: Release): boolean {
    return this.#pipe === undefined ? this.send(chunk, release) : this.#pipe.write(chunk, release)
  }

  finish(trailer: Uint8Array): void {
    if (this.#pipe === undefined) return this.sendEnd(trailer)
    this.#trailer = new Uint8Array(trailer)
    this.#pipe.end()
  }

  /** Passes data to the receiver. Returns false to signal backpressure, which lasts until `resume` is called. */
  protected abstract send(chunk: Uint8Array, release?: Release): boolean
  protected abstract sendEnd(trailer: Uint8Array): void
}
