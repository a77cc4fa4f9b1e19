/** The body of one request in a worker: what has come and was not read yet.
 *
 * Boundary: it takes the data of a call's stream from the first moment, also while the call waits for its turn, and
 * becomes a `ReadableStream` only for a handler that wants one. Credit goes back as the function reads, or at once when
 * it does not want the rest.
 * Invariants: M5 (it holds at most one window of its stream). */
import type * as Mux from "../functions/protocol/Mux.ts"

/** Takes the next chunk, or undefined at the end. */
export type Reader = (chunk: Uint8Array | undefined) => void

export class RequestBody {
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
    stream.onData = (chunk) => {
      if (!this.#wanted) return stream.consumed(chunk.length)
      this.#chunks.push(chunk)
      this.#wake()
    }
    stream.onEnd = () => {
      this.#ended = true
      this.#wake()
    }
  }

  /** Gives the next chunk, now or when it has come; never after `fail`. One reader waits at a time. */
  read(reader: Reader): void {
    if (this.#failed !== undefined) return
    const chunk = this.#chunks.shift()
    if (chunk === undefined && !this.#ended) {
      this.#waiting = () => this.read(reader)
      return
    }
    if (chunk !== undefined) this.#stream.consumed(chunk.length)
    reader(chunk)
  }

  /** Whether there is anything in it, once that is known. */
  filled(): Promise<boolean> {
    return new Promise((resolve) => {
      const look = (): void => {
        if (this.#chunks.length > 0 || this.#ended) resolve(this.#chunks.length > 0)
        else this.#waiting = look
      }
      look()
    })
  }

  /** All of it, in a buffer of its own. */
  whole(): Promise<Uint8Array<ArrayBuffer>> {
    const taken: Array<Uint8Array> = []
    let length = 0
    return new Promise((resolve, reject) => {
      const look = (): void => {
        for (const chunk of this.#chunks.splice(0)) {
          taken.push(chunk)
          length += chunk.length
          this.#stream.consumed(chunk.length)
        }
        if (!this.#ended) {
          this.#waiting = look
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
      look()
    })
  }

  readable(): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>({
      start: (controller) => {
        this.#controller = controller
        if (this.#failed !== undefined) controller.error(this.#failed)
      },
      pull: (controller) => this.read((chunk) => chunk === undefined ? controller.close() : controller.enqueue(chunk)),
      cancel: () => this.drop()
    }, { highWaterMark: 0 })
  }

  /** Nobody reads the rest. */
  drop(): void {
    this.#wanted = false
    this.#waiting = undefined
    for (const chunk of this.#chunks.splice(0)) this.#stream.consumed(chunk.length)
  }

  /** The call was given up: what still reads fails. */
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
