/** Collects a request body in an `ArrayBuffer` of its own, with a single copy. */
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"

/** A client must send this much before its declared length is allocated. */
const largeBytes = 1024 * 1024

export class BodyBuffer {
  readonly #length: number | undefined
  readonly #chunks: Array<Uint8Array> = []
  #whole: Uint8Array | undefined
  #size = 0

  /** `length` is the body's exact size, if that is known and allowed. */
  constructor(length: number | undefined) {
    this.#length = length
  }

  push(chunk: Uint8Array): void {
    if (this.#length !== undefined && this.#size >= largeBytes) {
      this.#whole ??= this.#join(this.#length)
      this.#whole.set(chunk, this.#size)
      BufferGarbage.addInWorker(chunk.length)
    } else {
      this.#chunks.push(chunk)
    }
    this.#size += chunk.length
  }

  finish(): Uint8Array {
    return this.#whole ?? this.#join(this.#size)
  }

  #join(length: number): Uint8Array {
    const bytes = new Uint8Array(length)
    let offset = 0
    for (const chunk of this.#chunks.splice(0)) {
      bytes.set(chunk, offset)
      offset += chunk.length
    }
    return bytes
  }
}
