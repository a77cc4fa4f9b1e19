/** The stream that carries one call, between two nodes or between a gateway and an instance. `runtime/mux` implements it.
 * PURE.
 *
 * Flow control is per stream and direction: a sender may have one window of bytes outstanding until the receiver
 * calls `consumed`. Stream callbacks must not throw, and must be assigned in `onOpen` or right after `open`. */
import type { Release } from "../../os/net/BufferLease.ts"

/** A complete request or response as text. */
export interface TextMessage {
  readonly head: string
  readonly trailer: string
  readonly data: string
}

/** One of several parties that share a connection. */
export interface StreamOwner {
  /** Counts its open streams. */
  inflight: number
  /** Wraps the handling of each frame for its streams. */
  run?<A>(job: () => A): A
}

export interface MuxStream {
  readonly id: number
  /** Sends the response head. Only the server calls this, once, before any data. */
  head(bytes: Uint8Array): void
  /** Sends an interim head. Only the server calls this. Hints beyond the first few are dropped. */
  hint?(bytes: Uint8Array): void
  /** Sends or queues data. Returns false if no more can be sent for now, in which case wait for `onWritable`.
   * `release` may be called once the chunk has been sent. */
  write(chunk: Uint8Array, release?: Release): boolean
  end(trailer?: Uint8Array): void
  /** Sends a complete response, using a single frame if the response is short. The client must run the same Shoal
   * release. */
  answer(reply: TextMessage): void
  error(code: string, message: string): void
  cancel(): void
  /** Acknowledges bytes received through `onData`. The peer stops sending once a window is unacknowledged. */
  consumed(bytes: number): void
  /** Gives an open stream its owner. */
  assign?(owner: StreamOwner): void
  /** Once true, callbacks no longer fire and writes are dropped. */
  readonly finished: boolean
  /** True once this side has sent its head. */
  readonly headSent?: boolean
  /** True if the peer's message arrived in one frame. In that case, `onData` and `onEnd` fire right after the head. */
  readonly isWhole: boolean
  onHead: ((head: Uint8Array, isHint?: boolean) => void) | undefined
  /** The receiver owns the chunk. See `BufferPool` for when to call `release`. */
  onData: ((chunk: Uint8Array, release?: Release) => void) | undefined
  onEnd: ((trailer: Uint8Array) => void) | undefined
  onError: ((code: string, message: string) => void) | undefined
  onCancel: (() => void) | undefined
  onWritable: (() => void) | undefined
}

/** Creates a stream that discards writes and never responds. */
export const makeNullStream = (): MuxStream => ({
  id: 0,
  finished: false,
  isWhole: false,
  head: () => {},
  write: () => true,
  end: () => {},
  answer: () => {},
  error: () => {},
  cancel: () => {},
  consumed: () => {},
  onHead: undefined,
  onData: undefined,
  onEnd: undefined,
  onError: undefined,
  onCancel: undefined,
  onWritable: undefined
})
