/** Buffers a request body in the worker. As the function reads or discards the body, the gateway is allowed to send
 * more.
 *
 * Invariants: M5 (at most one flow control window of data is buffered). */
import { young } from "../../../os/v8/Closures.ts"
import type * as Mux from "../../mux/Mux.ts"

/** Receives the next chunk, or undefined at the end of the body. */
export type Reader = (chunk: Uint8Array | undefined) => void

export class RequestBody {
  /** May consume a chunk as it arrives, which avoids a copy. It must keep no reference to the chunk, and returns false
   * to have it buffered instead. */
  borrow: ((chunk: Uint8Array) => boolean) | undefined
  readonly #stream: Mux.MuxStream
  readonly #chunks: Array<Uint8Array> = []
  #ended = false
  #wanted = true
  #failed: Error | undefined
  #waiting: (() => void) | undefined
  #reject: ((error: Error) => void) | undefined
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined

  constructor(stream: Mux.MuxStream) {
    this.#stream = stream
    stream.onData = young((chunk) => {
      if (!this.#wanted || (this.#chunks.length === 0 && this.borrow?.(chunk))) return stream.consumed(chunk.length)
      this.#chunks.push(Buffer.from(chunk))
      this.#wake()
    })
    stream.onEnd = young(() => {
      this.#ended = true
      this.#wake()
    })
  }

  /** Passes the next chunk to `reader`, unless the call has failed. Only one read may be pending. */
  read(reader: Reader): void {
    if (this.#failed !== undefined) return
    const chunk = this.#chunks.shift()
    if (chunk === undefined && !this.#ended) {
      this.#waiting = young(() => this.read(reader))
      return
    }
    if (chunk !== undefined) this.#stream.consumed(chunk.length)
    reader(chunk)
  }

  /** Resolves to true when the first chunk arrives, or to false if the body is empty. */
  hasData(): Promise<boolean> {
    return new Promise((resolve) => {
      const poll = (): void => {
        if (this.#chunks.length > 0 || this.#ended) resolve(this.#chunks.length > 0)
        else this.#waiting = poll
      }
      poll()
    })
  }

  /** Reads the whole body into a new, unpooled buffer. */
  readAll(): Promise<Uint8Array<ArrayBuffer>> {
    const taken: Array<Uint8Array> = []
    let length = 0
    return new Promise((resolve, reject) => {
      const poll = (): void => {
        for (const chunk of this.#chunks.splice(0)) {
          taken.push(chunk)
          length += chunk.length
          this.#stream.consumed(chunk.length)
        }
        if (!this.#ended) {
          this.#waiting = poll
          return
        }
        const bytes = new Uint8Array(length)
        let at = 0
        for (const chunk of taken) {
          bytes.set(chunk, at)
          at += chunk.length
        }
        resolve(bytes)
      }
      if (this.#failed !== undefined) return reject(this.#failed)
      this.#reject = reject
      poll()
    })
  }

  readable(): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#controller = controller
          if (this.#failed !== undefined) controller.error(this.#failed)
        },
        pull: (controller) =>
          this.read((chunk) => chunk === undefined ? controller.close() : controller.enqueue(chunk)),
        cancel: () => this.drop()
      },
      { highWaterMark: 0 }
    )
  }

  /** Discards the rest of the body. */
  drop(): void {
    this.#wanted = false
    this.#waiting = undefined
    for (const chunk of this.#chunks.splice(0)) this.#stream.consumed(chunk.length)
  }

  /** Fails pending reads when the call is aborted. */
  fail(error: Error): void {
    this.#failed = error
    this.#waiting = undefined
    this.#chunks.length = 0
    this.#controller?.error(error)
    this.#reject?.(error)
  }

  #wake(): void {
    const waiting = this.#waiting
    this.#waiting = undefined
    waiting?.()
  }
}
