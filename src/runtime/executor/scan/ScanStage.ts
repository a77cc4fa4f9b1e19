/** Copies the files that have changed to a scratch directory while the app is paused, so that they can be read later.
 *
 * A large SQLite database with a write-ahead log is not copied. While a read transaction is open, SQLite writes to the
 * database only what is also in the log, so the log at the pause and the database after it give the state at the pause. */
import * as Fs from "node:fs"
import type { DatabaseSync } from "node:sqlite"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as DatabaseCopy from "./DatabaseCopy.ts"
import * as Scan from "./Scan.ts"
import { toPath } from "./ScanNames.ts"

const { chunkBytes } = Volume
/** A smaller database is copied in a few milliseconds. */
const minOnlineBytes = 16 * 1024 * 1024
/** How long to copy before the speed is used to predict whether the rest will be done in time. */
const sampleMs = 250
const zeros = Buffer.alloc(chunkBytes)

/** The copy would take longer than the pause may. */
export class TooSlow extends Error {}

interface Reader {
  readonly ino: number
  readonly descriptor: number
  readonly database: DatabaseSync
}

/** Lists the chunks of a database that its log may change. The first is always included, because SQLite reads it. */
const chunksIn = (log: string): ReadonlySet<number> => {
  const descriptor = Scan.open(log)
  const found = new Set([0])
  const header = Buffer.alloc(32)
  const frame = Buffer.alloc(24)
  Fs.readSync(descriptor, header, 0, header.length, 0)
  const pageBytes = header.readUInt32BE(8)
  for (let at = header.length; Fs.readSync(descriptor, frame, 0, frame.length, at) === frame.length;) {
    // Frames with another salt are left from before the log restarted.
    if (!frame.subarray(8, 16).equals(header.subarray(16, 24))) break
    found.add(Math.floor(Math.max(0, frame.readUInt32BE(0) - 1) * pageBytes / chunkBytes))
    at += frame.length + pageBytes
  }
  Fs.closeSync(descriptor)
  return found
}

export class Stage {
  readonly #scratch: string
  readonly #readers = new Map<string, Reader>()
  readonly #copies = new Map<string, string>()
  #room: number
  #pace = { began: 0, deadline: 0, copied: 0, total: 0 }

  /** It writes at most `room` bytes. */
  constructor(scratch: string, room: number) {
    this.#scratch = scratch
    this.#room = room
  }

  /** Closing a descriptor for such a file would release the lock on it. */
  isLocked(path: string): boolean {
    return this.#readers.has(path)
  }

  /** Starts a read transaction if that spares the copy. Call it before the pause, because it may wait for the app. */
  async lock({ file, path, sidecars, stats }: Scan.Found): Promise<void> {
    if (stats.size < minOnlineBytes || !sidecars.includes("-wal") || !file.isWellFormed()) return
    const descriptor = Scan.open(file)
    const database = DatabaseCopy.usesLog(descriptor) ? await DatabaseCopy.lock({ file, descriptor }) : "no log"
    if (typeof database === "string") Fs.closeSync(descriptor)
    else this.#readers.set(path, { ino: Fs.fstatSync(descriptor).ino, descriptor, database })
  }

  /** Copies files, and the journals that each one lists. Throws `TooSlow` if that cannot be done within `withinMs`. */
  async copy(files: ReadonlyArray<Scan.Found>, withinMs: number, onError: Scan.OnError): Promise<void> {
    const isOnline = ({ path, stats }: Scan.Found) => this.#readers.get(path)?.ino === stats.ino
    const total = files.reduce((sum, each) => sum + (isOnline(each) ? 0 : each.stats.size), 0)
    this.#pace = { began: performance.now(), deadline: performance.now() + withinMs, copied: 0, total }
    for (const found of files) {
      const copy = `${this.#scratch}/${this.#copies.size}.copy`
      try {
        if (!isOnline(found)) {
          this.#unlock(found.path)
          this.#copyFile(found.file, copy)
        }
        for (const suffix of found.sidecars) if (suffix !== "-shm") this.#copyFile(found.file + suffix, copy + suffix)
      } catch (cause) {
        if (cause instanceof TooSlow) throw cause
        onError(found.path, cause)
        for (const suffix of Volume.sidecars) Fs.rmSync(copy + suffix, { force: true })
        continue
      }
      this.#copies.set(found.path, copy)
      // Recovery looks at the live super-journal of a transaction that spans databases.
      if (!isOnline(found) && found.sidecars.includes("-journal")) {
        await DatabaseCopy.recover(copy).catch((cause) => onError(found.path, cause))
      }
    }
  }

  /** Returns the content that a file had during the pause, or undefined if it could not be copied. */
  async read(path: string): Promise<Iterable<Buffer> | undefined> {
    const copy = this.#copies.get(path)
    const reader = this.#readers.get(path)
    if (copy === undefined) return undefined
    const hasLog = Fs.existsSync(`${copy}-wal`)
    const changed = hasLog ? chunksIn(`${copy}-wal`) : new Set<number>()
    if (reader !== undefined) this.#copyChunks(reader.descriptor, copy, changed)
    if (hasLog) await DatabaseCopy.recover(copy)
    return this.#chunksOf(path, copy, changed)
  }

  close(): void {
    for (const path of this.#readers.keys()) this.#unlock(path)
    for (const name of Fs.readdirSync(this.#scratch)) {
      if (name.includes(".copy")) Fs.rmSync(`${this.#scratch}/${name}`)
    }
  }

  *#chunksOf(path: string, copy: string, changed: ReadonlySet<number>): Generator<Buffer> {
    const descriptor = Scan.open(copy)
    const reader = this.#readers.get(path)
    const { size } = Fs.fstatSync(descriptor)
    const buffer = Buffer.allocUnsafe(Math.min(size, chunkBytes))
    Fs.rmSync(copy)
    for (let at = 0; at < size; at += chunkBytes) {
      const source = reader === undefined || changed.has(at / chunkBytes) ? descriptor : reader.descriptor
      const chunk = buffer.subarray(0, Math.min(chunkBytes, size - at))
      yield chunk.fill(0, Fs.readSync(source, chunk, 0, chunk.length, at))
    }
    Fs.closeSync(descriptor)
    this.#unlock(path)
  }

  #unlock(path: string): void {
    const reader = this.#readers.get(path)
    if (reader === undefined) return
    this.#readers.delete(path)
    reader.database.close()
    Fs.closeSync(reader.descriptor)
  }

  #write(descriptor: number, chunk: Buffer, position: number): void {
    if ((this.#room -= chunk.length) < 0) throw Object.assign(new Error("no space for the copy"), { code: "ENOSPC" })
    for (let at = 0; at < chunk.length;) at += Fs.writeSync(descriptor, chunk, at, chunk.length - at, position + at)
  }

  /** Makes a sparse file with the source's length and only some of its chunks. */
  #copyChunks(source: number, copy: string, chunks: ReadonlySet<number>): void {
    const target = Fs.openSync(copy, "w", 0o600)
    const buffer = Buffer.allocUnsafe(chunkBytes)
    const { size } = Fs.fstatSync(source)
    Fs.ftruncateSync(target, size)
    for (const index of chunks) {
      const position = index * chunkBytes
      // A damaged log can name any position.
      if (position >= size) continue
      this.#write(target, buffer.subarray(0, Fs.readSync(source, buffer, 0, chunkBytes, position)), position)
    }
    Fs.closeSync(target)
  }

  #copyFile(file: string, copy: string): void {
    const descriptors = [Scan.open(file)]
    try {
      const [source = 0] = descriptors
      const { size } = Fs.fstatSync(source)
      if (size > chunkBytes && reflink(file, copy)) return this.#advance(size)
      const target = Fs.openSync(copy, "w", 0o600)
      descriptors.push(target)
      let position = 0
      for (const chunk of Scan.chunksOf(source)) {
        if (!chunk.equals(zeros)) this.#write(target, chunk, position)
        position += chunk.length
        this.#advance(chunk.length)
      }
      if (position >= chunkBytes) Fs.ftruncateSync(target, position)
    } finally {
      for (const descriptor of descriptors) Fs.closeSync(descriptor)
    }
  }

  #advance(bytes: number): void {
    const { began, deadline, total } = this.#pace
    const now = performance.now()
    const neededMs = (now - began) * total / (this.#pace.copied += bytes)
    // Small files are slow for their size, so only a large amount of data gives a prediction.
    const isHopeless = now - began > sampleMs && this.#pace.copied > minOnlineBytes && neededMs > 2 * (deadline - began)
    if (now > deadline || isHopeless) throw new TooSlow()
  }
}

/** Returns false unless the file system can share the file's blocks with the copy, as Btrfs and XFS can. */
const reflink = (file: string, copy: string): boolean => {
  try {
    Fs.copyFileSync(toPath(file), copy, Fs.constants.COPYFILE_FICLONE_FORCE)
    Fs.chmodSync(copy, 0o600)
    return true
  } catch {
    return false
  }
}
