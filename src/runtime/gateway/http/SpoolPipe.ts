/** Passes a body from a fast sender to a slow receiver, buffering it in memory and then in a file of its own.
 *
 * The file is a ring, and its bytes are always older than those in memory. Bytes leave memory only once they are on
 * disk, so a full or failing disk loses nothing: the pipe applies backpressure instead.
 *
 * Invariants: M5 (at most `Spool.memoryPerBody` plus what the sender has in flight, and `capacity` bytes on disk). */
import type { FileHandle } from "node:fs/promises"
import type { Lease, Release } from "../../../os/net/BufferLease.ts"
import * as BufferPool from "../../../os/net/BufferPool.ts"
import * as SystemError from "../../../os/SystemError.ts"
import type { Spool } from "./Spool.ts"

export interface Ends {
  /** Passes a chunk to the receiver. If it returns false, nothing more is passed until `resume` is called. */
  readonly write: (chunk: Uint8Array, release: Release | undefined) => boolean
  readonly end: () => void
  /** Called when the sender may write again. */
  readonly onRoom: () => void
  /** Called if buffered bytes cannot be read back. */
  readonly onError: () => void
}

const readBytes = 128 * 1024
/** The memory that a chunk costs in addition to its bytes. */
const chunkOverhead = 256

export class SpoolPipe {
  /** If false, the sender has to wait whenever the receiver does. */
  isBuffering = true
  readonly #spool: Spool
  readonly #ends: Ends
  #chunks: Array<Lease> = []
  #memoryBytes = 0
  #file: FileHandle | undefined
  #capacity: number
  #fileBytes = 0
  /** The ends of the ring. They wrap around at `#capacity`. */
  #written = 0
  #read = 0
  #isWriting = false
  #isReading = false
  #hasDiskFailed = false
  #isBlocked = true
  #hasEnded = false
  #isClosed = false

  /** Nothing is passed on until `resume` is called. */
  constructor(spool: Spool, ends: Ends, capacity: number) {
    this.#spool = spool
    this.#ends = ends
    this.#capacity = capacity
  }

  /** Whether the pipe is making room by writing to disk. */
  get isSpilling(): boolean {
    return this.#isWriting
  }

  get #isEmpty(): boolean {
    return this.#chunks.length === 0 && this.#read === this.#written
  }

  get #hasRoom(): boolean {
    return this.isBuffering ? this.#memoryBytes <= this.#spool.memoryPerBody : this.#isEmpty && !this.#isBlocked
  }

  /** Returns false if the sender must wait for `onRoom`. */
  write(bytes: Uint8Array, release?: Release): boolean {
    if (this.#isClosed) return true
    if (this.#isEmpty && !this.#isBlocked) this.#isBlocked = !this.#ends.write(bytes, release)
    else {
      // A view would keep a much larger buffer alive.
      const isView = 2 * bytes.length < bytes.buffer.byteLength
      this.#chunks.push(isView ? { bytes: new Uint8Array(bytes), release: undefined } : { bytes, release })
      this.#charge(bytes.length + chunkOverhead)
      this.#spill()
    }
    return this.#hasRoom
  }

  end(): void {
    this.#hasEnded = true
    this.#pump()
  }

  /** Continues once the receiver can take more. */
  resume(): void {
    this.#isBlocked = false
    this.#pump()
  }

  /** Discards whatever is still buffered. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#chunks = []
    this.#charge(-this.#memoryBytes)
    if (!this.#isWriting) this.#closeFile()
  }

  #closeFile(): void {
    this.#spool.diskBytes -= this.#fileBytes
    this.#file?.close().catch((error: Error) => this.#spool.report(error.message))
  }

  #charge(bytes: number): void {
    this.#memoryBytes += bytes
    this.#spool.memoryBytes += bytes
  }

  #pump(): void {
    while (!this.#isBlocked && !this.#isClosed && !this.#isReading) {
      if (this.#file !== undefined && this.#read < this.#written) void this.#readFile(this.#file)
      const chunk = this.#isReading || this.#isWriting ? undefined : this.#chunks.shift()
      if (chunk === undefined) break
      this.#charge(-chunk.bytes.length - chunkOverhead)
      this.#isBlocked = !this.#ends.write(chunk.bytes, chunk.release)
    }
    if (this.#isClosed) return
    if (this.#hasEnded && this.#isEmpty) {
      this.close()
      return this.#ends.end()
    }
    this.#spill()
    if (!this.#hasEnded && this.#hasRoom) this.#ends.onRoom()
  }

  #spill(): void {
    if (!this.isBuffering || this.#hasRoom || this.#isWriting || this.#hasDiskFailed) return
    if (this.#written - this.#read < this.#capacity) void this.#writeFile()
  }

  async #writeFile(): Promise<void> {
    this.#isWriting = true
    try {
      const file = this.#file ??= await this.#spool.createFile()
      if (this.#read === this.#written) this.#read = this.#written = 0
      const position = this.#written % this.#capacity
      const room = Math.min(this.#capacity - position, this.#capacity - (this.#written - this.#read))
      const chunks = this.#peek(room)
      const growth = chunks.reduce((end, { length }) => end + length, position) - this.#fileBytes
      // Only a ring that has not wrapped around can grow, so it can still shrink to the size of its file.
      if (growth > 0 && !this.#spool.reserve(growth)) this.#capacity = this.#fileBytes
      else if (!this.#isClosed) {
        this.#fileBytes += Math.max(0, growth)
        const { bytesWritten } = await file.writev(chunks, position)
        this.#written += bytesWritten
        if (!this.#isClosed) this.#drop(bytesWritten)
      }
    } catch (error) {
      this.#hasDiskFailed = true
      this.#spool.report(SystemError.messageOf(error))
    }
    this.#isWriting = false
    if (this.#isClosed) this.#closeFile()
    else this.#pump()
  }

  /** Returns the oldest bytes in memory, up to `most`. */
  #peek(most: number): Array<Uint8Array> {
    const found: Array<Uint8Array> = []
    for (const { bytes } of this.#chunks) {
      if (most <= 0) break
      found.push(bytes.subarray(0, most))
      most -= bytes.length
    }
    return found
  }

  /** Removes the oldest bytes from memory. */
  #drop(count: number): void {
    let whole = 0
    this.#charge(-count)
    for (const { bytes, release } of this.#chunks) {
      if (count < bytes.length) {
        this.#chunks[whole] = { bytes: bytes.subarray(count), release }
        break
      }
      count -= bytes.length
      whole++
      release?.()
    }
    this.#chunks.splice(0, whole)
    this.#charge(-whole * chunkOverhead)
  }

  async #readFile(file: FileHandle): Promise<void> {
    this.#isReading = true
    const position = this.#read % this.#capacity
    const length = Math.min(readBytes, this.#written - this.#read, this.#capacity - position)
    const { bytes, release } = BufferPool.shared.take(length)
    const problem = await file.read(bytes, 0, length, position).then(
      // The rest of a pooled buffer holds the bytes of other bodies.
      ({ bytesRead }) => bytesRead === length ? undefined : "a spool file is shorter than expected",
      (error: Error) => error.message
    )
    this.#isReading = false
    if (this.#isClosed) return
    if (problem !== undefined) {
      this.close()
      this.#spool.report(problem)
      return this.#ends.onError()
    }
    this.#read += length
    this.#isBlocked = !this.#ends.write(bytes, release)
    this.#pump()
  }
}
