/** Collects the file that is to replace a database. There is one at a time, so an abandoned one is soon overwritten. */
import * as Fs from "node:fs"
import { crc32 } from "node:zlib"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import { pageBytes } from "../../../sdk/sql/Format.ts"
import type { PageFile } from "./PageFile.ts"

const blockBytes = 256 * pageBytes
const interrupted = "the upload was interrupted by another, or by a change of the database's node: try again"

export class Uploads {
  readonly #path: string
  #current: string | undefined

  constructor(path: string) {
    this.#path = path
  }

  /** A part may arrive more than once. */
  receive(body: Buffer): SqlLink.Outcome<null> {
    const start = body.indexOf("\n") + 1
    const { offset, upload }: SqlLink.Upload = JSON.parse(body.toString("utf8", 0, start))
    if (offset > 0 && upload !== this.#current) return { error: interrupted }
    if (offset > KvLink.defaultStoreBytes) return { error: "the file exceeds the limit of 1 GiB" }

    const descriptor = Fs.openSync(this.#path, upload === this.#current ? "r+" : "w", 0o600)
    this.#current = upload
    try {
      Fs.writeSync(descriptor, body, start, body.length - start, offset)
      return { result: null }
    } finally {
      Fs.closeSync(descriptor)
    }
  }

  /** Whether a file has exactly the bytes of the upload. */
  matches(file: PageFile, { upload }: SqlLink.Replacement): boolean {
    if (upload !== this.#current || Fs.statSync(this.#path).size !== file.pages * pageBytes) return false

    const block = Buffer.alloc(blockBytes)
    const descriptor = Fs.openSync(this.#path, "r")
    try {
      for (let offset = 0; offset < file.pages * pageBytes; offset += blockBytes) {
        const bytes = block.subarray(0, Fs.readSync(descriptor, block, 0, blockBytes, offset))
        if (!bytes.equals(file.read(offset / pageBytes, bytes.length / pageBytes))) return false
      }
      return true
    } finally {
      Fs.closeSync(descriptor)
    }
  }

  /** Fills a file with the upload. Returns the problem if that is not what its sender has. */
  copyTo(file: PageFile, { crc, size, upload }: SqlLink.Replacement): string | undefined {
    if (upload !== this.#current || Fs.statSync(this.#path).size !== size) return interrupted
    if (size % pageBytes !== 0) return `the file must consist of pages of ${pageBytes} bytes`

    file.clear()
    let found = 0
    const block = Buffer.alloc(blockBytes)
    const descriptor = Fs.openSync(this.#path, "r")
    try {
      for (let offset = 0; offset < size; offset += blockBytes) {
        const bytes = block.subarray(0, Fs.readSync(descriptor, block, 0, blockBytes, offset))
        found = crc32(bytes, found)
        file.write(offset / pageBytes, bytes)
      }
    } finally {
      Fs.closeSync(descriptor)
    }

    if (found !== crc) return "the upload was damaged: try again"
    // The page size, WAL mode, no reserved bytes and no auto-vacuum.
    const header = file.read(0, 1)
    const isUsable = header.toString("hex", 16, 21) === "1000020200" && header.readUInt32BE(52) === 0
    return isUsable ? undefined : "the file must be a SQLite database in WAL mode, without auto-vacuum"
  }

  clear(): void {
    this.#current = undefined
    Fs.rmSync(this.#path, { force: true })
  }
}
