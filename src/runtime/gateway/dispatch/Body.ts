/** Streams a request body with backpressure, and buffers small bodies so that the call can be retried.
 *
 * Invariants: M5 (buffers at most one flow control window before a stream is attached, and at most `replayBytes`
 * afterward). */
import type { Lease } from "../../../os/net/BufferLease.ts"
import { young } from "../../../os/v8/Closures.ts"
import type * as Mux from "../../mux/Mux.ts"
import * as DispatchState from "./DispatchState.ts"
import type { Pace } from "./Pace.ts"

export interface Source {
  /** Acknowledges bytes that were passed on, so that the source can send more. */
  readonly took: (bytes: number) => void
  readonly pause: () => void
  readonly resume: () => void
  /** Called when the call has ended. */
  readonly close?: () => void
}

export class Body {
  /** How the sender kept up before the call started, if the body was held back. */
  pace: Pace | undefined
  readonly #source: Source
  readonly #limit: number
  readonly #announced: number | undefined
  #kept: Array<Lease> | undefined = []
  #keptBytes = 0
  #owed = 0
  #received = 0
  #paused = false
  #ended = false
  #stream: Mux.MuxStream | undefined

  constructor(source: Source, length: { readonly limit: number; readonly announced: number | undefined }) {
    this.#source = source
    this.#limit = length.limit
    this.#announced = length.announced
  }

  /** Whether the body may be too large to replay. */
  get large(): boolean {
    if (this.#ended) return this.#received > DispatchState.replayBytes
    return this.#announced === undefined || this.#announced > DispatchState.replayBytes
  }

  get replayable(): boolean {
    return this.#kept !== undefined
  }

  get hasEnded(): boolean {
    return this.#ended
  }

  /** Whether the current stream has been given the whole body. */
  get isSent(): boolean {
    return this.#ended && this.#stream !== undefined
  }

  get isPaused(): boolean {
    return this.#paused
  }

  get received(): number {
    return this.#received
  }

  /** Stops buffering for retries. */
  commit(): void {
    this.#kept = undefined
  }

  /** Appends a chunk. Returns false if the body exceeds its size limit. A chunk that is sent while it is kept for a
   * retry is never released. */
  push(chunk: Uint8Array, release?: Mux.Release): boolean {
    this.#received += chunk.length
    if (this.#received > this.#limit) return false
    const stream = this.#stream
    this.#keptBytes += chunk.length
    if (this.#kept !== undefined) {
      if (stream === undefined || this.#keptBytes <= DispatchState.replayBytes) {
        this.#kept.push({ bytes: chunk, release })
      } else this.#kept = undefined
    }
    if (stream === undefined) {
      this.#owed += chunk.length
      if (this.#keptBytes >= DispatchState.replayBytes) this.#pause()
    } else if (stream.write(chunk, this.#kept === undefined ? release : undefined)) this.#source.took(chunk.length)
    else {
      this.#owed += chunk.length
      this.#pause()
    }
    return true
  }

  end(): void {
    this.#ended = true
    this.#stream?.end()
  }

  /** Sends the buffered chunks and all future ones to a stream. The body must still be replayable. */
  attach(stream: Mux.MuxStream): void {
    this.#stream = stream
    stream.onWritable = young(() => this.#resume())
    const kept = this.#kept ?? []
    if (this.#keptBytes > DispatchState.replayBytes) this.#kept = undefined
    let writable = true
    for (const { bytes, release } of kept) writable = stream.write(bytes, this.replayable ? undefined : release)
    if (this.#ended) stream.end()
    else if (writable) this.#resume()
  }

  detach(): void {
    if (this.#stream !== undefined) this.#stream.onWritable = undefined
    this.#stream = undefined
  }

  close(): void {
    this.#source.close?.()
  }

  #pause(): void {
    if (this.#paused) return
    this.#paused = true
    this.#source.pause()
  }

  #resume(): void {
    const owed = this.#owed
    this.#owed = 0
    if (owed > 0) this.#source.took(owed)
    if (!this.#paused) return
    this.#paused = false
    this.#source.resume()
  }
}

const noSender: Source = { took: () => {}, pause: () => {}, resume: () => {} }

/** Wraps a body that is already complete. */
export const inMemory = (bytes: Uint8Array): Body => {
  const body = new Body(noSender, { limit: bytes.length, announced: bytes.length })
  body.push(bytes)
  body.end()
  return body
}
