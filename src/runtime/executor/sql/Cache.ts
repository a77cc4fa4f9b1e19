/** The local file of a database, and SQLite's connection to it.
 *
 * A transaction only adds frames to the write-ahead log. They become a `Draft`, which reaches the file once the store has
 * it, or else is discarded. So the file only ever has commits that the store has. */
import * as Fs from "node:fs"
import { type Contents, pageBytes } from "../../../sdk/sql/Format.ts"
import { Connection, type Options } from "./Connection.ts"
import { checksum, Damaged, isSealed, PageFile, seal } from "./PageFile.ts"
import * as Patch from "./Patch.ts"

const walHeaderBytes = 32
const frameHeaderBytes = 24
const frameBytes = frameHeaderBytes + pageBytes
const blockFrames = 256

export interface Draft extends Contents {
  /** The position of each changed page in the log, and its checksum. */
  readonly frames: ReadonlyMap<number, { readonly offset: number; readonly sum: number }>
  /** Whether more pages are in use than before. */
  readonly grows: boolean
}

/** The first page has the size of the file, and that of its free list. */
const countUsed = (first: Buffer): number => first.readUInt32BE(28) - first.readUInt32BE(36)

export class Cache {
  readonly file: PageFile
  readonly #options: Options
  readonly #block = Buffer.alloc(blockFrames * frameBytes)
  #open: { readonly connection: Connection; readonly wal: number } | undefined

  constructor(path: string, options: Options = {}) {
    this.file = new PageFile(path)
    this.#options = options
  }

  get connection(): Connection {
    if (this.#open !== undefined) return this.#open.connection

    // SQLite would replay an old log over newer pages, and the next commit would store the result.
    const walPath = `${this.file.path}-wal`
    Fs.rmSync(walPath, { force: true })
    this.file.verify()
    // SQLite writes a first page to an empty file. The first draft replaces it.
    const connection = this.file.change([], () => new Connection(this.file, this.#options))
    this.#open = { connection, wal: Fs.openSync(walPath, "r+") }
    return connection
  }

  /** Discards any draft. Call it before changing the file, because SQLite caches pages and the schema. */
  disconnect(): void {
    if (this.#open === undefined) return
    const { connection, wal } = this.#open
    this.#open = undefined
    // Without frames, closing has nothing to move to the file. If it did write, `verify` would notice.
    Fs.ftruncateSync(wal)
    connection.close()
    Fs.closeSync(wal)
    if (this.file.pages === 0) this.file.clear()
  }

  /** Returns what the transactions since the last draft have changed. */
  capture(): Draft {
    const { file } = this
    const wal = this.#open?.wal
    const size = wal === undefined ? 0 : Fs.fstatSync(wal).size
    const frames = new Map<number, { readonly offset: number; readonly sum: number }>()
    let { pages, sum } = file
    if (wal === undefined || size === 0) return { frames, pages, sum, grows: false }

    // The frames after the last commit were spilled by a transaction that rolled back.
    const uncommitted = new Map(frames)
    for (let start = walHeaderBytes; start < size; start += this.#block.length) {
      const length = Fs.readSync(wal, this.#block, 0, this.#block.length, start)
      for (let at = 0; at + frameBytes <= length; at += frameBytes) {
        const number = this.#block.readUInt32BE(at) - 1
        const page = this.#block.subarray(at + frameHeaderBytes, at + frameBytes)
        uncommitted.set(number, { offset: start + at + frameHeaderBytes, sum: checksum(number, page) })
        if (this.#block.readUInt32BE(at + 4) === 0) continue

        pages = this.#block.readUInt32BE(at + 4)
        for (const [each, frame] of uncommitted) if (each < pages) frames.set(each, frame)
        uncommitted.clear()
      }
    }
    seal(wal)

    for (const [number, frame] of frames) sum ^= file.sumOf(number) ^ frame.sum
    const first = frames.get(0)
    const grows = first !== undefined && countUsed(this.#readFrame(0, first)) > countUsed(file.read(0, 1))
    return { frames, pages, sum, grows }
  }

  #readFrame(number: number, { offset, sum }: { readonly offset: number; readonly sum: number }): Buffer {
    const page = this.#block.subarray(0, pageBytes)
    Fs.readSync(this.#open?.wal ?? -1, page, 0, pageBytes, offset)
    if (checksum(number, page) !== sum) throw new Damaged(`the new page ${number + 1} fails its checksum`)
    return page
  }

  /** Yields the change to each page, after verifying both of its versions. */
  *patchesOf({ frames }: Draft): Generator<Buffer> {
    for (const [number, frame] of frames) {
      yield Patch.diff(number, this.file.read(number, 1), this.#readFrame(number, frame))
    }
  }

  /** Moves a draft into the file. */
  accept({ frames, pages }: Draft): void {
    if (this.#open === undefined || Fs.fstatSync(this.#open.wal).size === 0) return
    const { connection, wal } = this.#open
    if (!isSealed(wal)) throw new Damaged("another program has written the log")

    const sums = frames.entries().map(([number, { sum }]) => [number, sum] as const)
    this.file.change(sums, () => connection.own("PRAGMA wal_checkpoint(TRUNCATE)"))
    if (this.file.pages !== pages) this.file.resize(pages)
  }

  close(): void {
    this.disconnect()
    this.file.close()
  }
}
