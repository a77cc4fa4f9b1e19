/** Accounts for the memory and disk space that buffered bodies use on this node, and creates their files.
 *
 * A file is unlinked before anything is written to it. No other process can open it, and the kernel frees it even if
 * the node crashes.
 *
 * Invariants: M5 (buffered bodies are bounded; see `limits`). */
import { randomUUID } from "node:crypto"
import * as Fs from "node:fs/promises"
import * as Os from "node:os"
import * as Path from "node:path"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import type { Log } from "../Log.ts"

export interface Limits {
  /** The memory for all bodies. Beyond it, each body may keep only `minMemoryBytes`. */
  readonly memoryBytes: number
  readonly maxMemoryBytes: number
  readonly minMemoryBytes: number
  /** The disk space for all bodies. They also never use more than a quarter of the space that is free. */
  readonly diskBytes: number
}

const KiB = 1024
const MiB = KiB * KiB

/** The disk space for one body. The rest of a larger body waits for its receiver. */
export const maxBodyBytes = 256 * MiB
/** The disk space for a response that may be endless, or that may never be read to its end. */
export const maxStreamBytes = 16 * MiB

export const limits: Limits = {
  memoryBytes: 32 * MiB,
  maxMemoryBytes: 2 * MiB,
  minMemoryBytes: 32 * KiB,
  diskBytes: 1024 * MiB
}

export interface Options {
  /** Defaults to the temporary directory. */
  readonly directory: string | undefined
  readonly limits?: Partial<Limits> | undefined
  readonly log: Log
  readonly now: () => number
}

export class Spool {
  memoryBytes = 0
  diskBytes = 0
  readonly #options: Options
  readonly #logThrottle = new LogThrottle()
  readonly #directory: string
  readonly #limits: Limits
  #diskLimit = 0

  constructor(options: Options) {
    this.#options = options
    this.#directory = options.directory ?? Os.tmpdir()
    this.#limits = { ...limits, ...options.limits }
  }

  /** How much a body may keep in memory right now. */
  get memoryPerBody(): number {
    const { maxMemoryBytes, memoryBytes, minMemoryBytes } = this.#limits
    return this.memoryBytes < memoryBytes ? maxMemoryBytes : minMemoryBytes
  }

  async createFile(): Promise<Fs.FileHandle> {
    await Fs.mkdir(this.#directory, { recursive: true, mode: 0o700 })
    const { bavail, bsize } = await Fs.statfs(this.#directory)
    this.#diskLimit = Math.min(this.#limits.diskBytes, Math.floor((bavail * bsize + this.diskBytes) / 4))
    const path = Path.join(this.#directory, `body-${randomUUID()}`)
    const file = await Fs.open(path, "wx+", 0o600)
    try {
      await Fs.unlink(path)
      return file
    } catch (error) {
      await file.close()
      throw error
    }
  }

  /** Takes disk space for a file. Returns false if there is not enough. */
  reserve(bytes: number): boolean {
    const fits = this.diskBytes + bytes <= this.#diskLimit
    if (fits) this.diskBytes += bytes
    else this.report(`buffered bodies have reached their limit of ${Math.floor(this.#diskLimit / MiB)} MiB on disk`)
    return fits
  }

  report(cause: string): void {
    const { log, now } = this.#options
    if (!this.#logThrottle.due("spool", now())) return
    const remedy = `free up space in ${this.#directory}, or add a node`
    log({
      level: "warn",
      message: "cannot buffer bodies on disk; slow clients occupy instances",
      fields: { cause, remedy }
    })
  }
}
