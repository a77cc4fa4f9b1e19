/** A database file, with a checksum of each page. Nothing is synced, because the file never outlives its process.
 *
 * SQLite reads the file without these checksums. So each change here sets the modification time to zero, which lets
 * `verify` see any other write. */
import * as Fs from "node:fs"
import { crc32 } from "node:zlib"
import { type Contents, pageBytes } from "../../../sdk/sql/Format.ts"

/** The local file is not what the store has. Loading it again repairs that. */
export class Damaged extends Error {}

const zeroCrc = crc32(Buffer.alloc(pageBytes))
const scanPages = 256

/** A page of zeros adds nothing, so a file may grow without being written. */
export const checksum = (number: number, page: Uint8Array): number => Math.imul(crc32(page) ^ zeroCrc, 2 * number + 1)

export const seal = (descriptor: number): void => Fs.futimesSync(descriptor, 0, 0)

export const isSealed = (descriptor: number): boolean => Fs.fstatSync(descriptor).mtimeMs === 0

export class PageFile implements Contents {
  readonly path: string
  pages = 0
  /** The XOR of all pages' checksums. */
  sum = 0
  readonly #descriptor: number
  readonly #sums: Array<number> = []
  #isDamaged = false

  /** Starts with an empty file. */
  constructor(path: string) {
    this.path = path
    this.#descriptor = Fs.openSync(path, "w+", 0o600)
    seal(this.#descriptor)
  }

  sumOf(number: number): number {
    return this.#sums[number] ?? 0
  }

  /** Throws `Damaged` if anything else has written the file. */
  verify(): void {
    this.#isDamaged ||= !isSealed(this.#descriptor)
    if (this.#isDamaged) throw new Damaged("another program has written the file")
  }

  /** Like `verify`, for damage by the disk. */
  scan(): void {
    for (let number = 0; number < this.pages; number += scanPages) this.read(number, scanPages)
  }

  /** Throws `Damaged` if a page fails its checksum. The pages after the last one are zeros. */
  read(first: number, count: number): Buffer {
    const bytes = Buffer.alloc(count * pageBytes)
    const existing = Math.max(0, Math.min(count, this.pages - first))
    Fs.readSync(this.#descriptor, bytes, 0, existing * pageBytes, first * pageBytes)
    for (let at = 0; at < existing; at++) {
      const page = bytes.subarray(at * pageBytes, (at + 1) * pageBytes)
      if (checksum(first + at, page) === this.sumOf(first + at)) continue
      this.#isDamaged = true
      throw new Damaged(`page ${first + at + 1} fails its checksum`)
    }
    return bytes
  }

  write(first: number, bytes: Buffer): void {
    const sums = Array.from({ length: bytes.length / pageBytes }, (_, at): readonly [number, number] => [
      first + at,
      checksum(first + at, bytes.subarray(at * pageBytes, (at + 1) * pageBytes))
    ])
    this.change(sums, () => {
      const written = Fs.writeSync(this.#descriptor, bytes, 0, bytes.length, first * pageBytes)
      if (written < bytes.length) throw new Damaged("the disk is full")
    })
  }

  resize(pages: number): void {
    this.change([], () => Fs.ftruncateSync(this.#descriptor, pages * pageBytes))
    for (const sum of this.#sums.splice(pages)) this.sum ^= sum
    this.pages = pages
  }

  clear(): void {
    this.resize(0)
    this.#isDamaged = false
  }

  /** Lets `act` write the pages that have these new checksums. */
  change<A>(sums: Iterable<readonly [number: number, sum: number]>, act: () => A): A {
    this.#isDamaged ||= !isSealed(this.#descriptor)
    const wasDamaged = this.#isDamaged
    this.#isDamaged = true
    const result = act()
    seal(this.#descriptor)
    this.#isDamaged = wasDamaged

    for (const [number, sum] of sums) {
      while (this.#sums.length < number) this.#sums.push(0)
      this.sum ^= this.sumOf(number) ^ sum
      this.#sums[number] = sum
      this.pages = Math.max(this.pages, number + 1)
    }
    return result
  }

  close(): void {
    Fs.closeSync(this.#descriptor)
  }
}
