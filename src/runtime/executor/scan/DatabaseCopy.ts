/** Copies a SQLite database that may be in use, without writing to it or to its journals.
 *
 * Some drivers lock in ways that this process cannot see, so SQLite would mistake their active journal for the remains
 * of a crash and roll it back. The files are therefore copied as bytes, checked for concurrent changes, and recovered
 * in the copy. A read lock helps an attempt to succeed, but consistency never depends on it. */
import * as Fs from "node:fs"
import type { DatabaseSync } from "node:sqlite"
import { setTimeout as sleep } from "node:timers/promises"
import * as Url from "node:url"
import * as Volume from "../../../contract/protocol/Volume.ts"
import * as SystemError from "../../../os/SystemError.ts"

export interface Source {
  readonly file: string
  /** The open database. Closing any other descriptor for it would release this process's POSIX locks. */
  readonly descriptor: number
}

const { O_NOFOLLOW, O_NONBLOCK, O_RDONLY } = Fs.constants
const timeoutMs = 30_000
const lockTimeoutMs = 5000
/** Without write-ahead logging, a read lock blocks the app's writes, so a quiet database is copied without one. */
const unlockedAttempts = 3
/** Writes within one tick of the kernel's clock can have the same timestamp. */
const tickMs = 11
const headerBytes = 32
/** The byte of a database's header that selects write-ahead logging. */
const walVersion = { offset: 19, value: 2 }

/** Returns undefined if the file does not exist. */
const withFile = <A>(file: string, use: (descriptor: number) => A): A | undefined => {
  let descriptor: number
  try {
    descriptor = Fs.openSync(file, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
  } catch (cause) {
    if (SystemError.codeOf(cause) === "ENOENT") return undefined
    throw cause
  }
  try {
    return use(descriptor)
  } finally {
    Fs.closeSync(descriptor)
  }
}

/** The header includes a database's change counter, a log's salt or a journal's nonce. */
const readHeader = (descriptor: number): string | undefined => {
  const header = Buffer.alloc(headerBytes)
  return Fs.readSync(descriptor, header, 0, headerBytes, 0) === headerBytes ? header.toString("hex") : undefined
}

const fingerprint = (descriptor: number): string =>
  `${readHeader(descriptor)} ${Fs.fstatSync(descriptor, { bigint: true }).ctimeNs}`

const copyBytes = (descriptor: number, target: string): void => {
  const { size } = Fs.fstatSync(descriptor)
  const buffer = Buffer.allocUnsafe(Volume.chunkBytes)
  for (let position = 0; position < size; position += buffer.length) {
    Fs.appendFileSync(target, buffer.subarray(0, Fs.readSync(descriptor, buffer, 0, buffer.length, position)))
  }
}

/** SQLite rejects the content of a database or of its journal. */
export class Damaged extends Error {}

/** The result codes that a private copy can owe only to its content: `ERROR`, `READONLY`, `CORRUPT` and `NOTADB`. */
const damageCodes: ReadonlyArray<number> = [1, 8, 11, 26]

const execute = async (target: string, sql: string): Promise<void> => {
  const database = new (await import("node:sqlite")).DatabaseSync(target)
  try {
    database.exec(sql)
  } catch (cause) {
    const isDamage = cause instanceof Error && "errcode" in cause && damageCodes.includes(Number(cause.errcode) & 0xff)
    throw isDamage ? new Damaged(cause.message, { cause }) : cause
  } finally {
    database.close()
  }
}

/** Applies or rolls back the copy's journal, so that the database is a single file. */
export const recover = async (target: string): Promise<void> => {
  await execute(target, "pragma schema_version")
  // Closing does not report a failed checkpoint, but an explicit one does.
  if (Fs.existsSync(`${target}-wal`)) await execute(target, "pragma wal_checkpoint")
  if (Fs.existsSync(`${target}-wal`)) throw new Error("cannot apply its write-ahead log; check the free disk space")
}

/** Checkpoints may run meanwhile: until the log restarts with a new header, it has every page that they write. */
const copyWithLog = async ({ descriptor, file }: Source, target: string, header: string): Promise<boolean> => {
  copyBytes(descriptor, target)
  withFile(`${file}-wal`, (log) => copyBytes(log, `${target}-wal`))
  if (withFile(`${file}-wal`, readHeader) !== header) return false
  await recover(target)
  return true
}

/** While the database does not change, its journal has the original of every uncommitted page. */
const copyWithJournal = async ({ descriptor, file }: Source, target: string, before: string): Promise<boolean> => {
  if (Date.now() - Fs.fstatSync(descriptor).ctimeMs < 2 * tickMs) await sleep(tickMs)
  const isTorn = withFile(`${file}-journal`, (journal) => {
    const header = readHeader(journal)
    if (header !== undefined) copyBytes(journal, `${target}-journal`)
    return readHeader(journal) !== header
  })
  const isUnchanged = (): boolean => fingerprint(descriptor) === before
  if (isTorn === true || !isUnchanged()) return false
  copyBytes(descriptor, target)
  if (isUnchanged() && Fs.existsSync(`${target}-journal`)) await recover(target)
  // This comes last, because recovery looks at the live super-journal of a transaction that spans databases.
  return isUnchanged()
}

/** Returns false if a concurrent write spoiled the copy. */
const attempt = (source: Source, target: string): Promise<boolean> => {
  for (const suffix of ["", ...Volume.sidecars]) Fs.rmSync(target + suffix, { force: true })
  const before = fingerprint(source.descriptor)
  const log = withFile(`${source.file}-wal`, readHeader)
  return log === undefined ? copyWithJournal(source, target, before) : copyWithLog(source, target, log)
}

export const usesLog = (descriptor: number): boolean => {
  const version = Buffer.alloc(1)
  Fs.readSync(descriptor, version, 0, 1, walVersion.offset)
  return version[0] === walVersion.value
}

/** Starts a read transaction, or returns the reason why SQLite cannot. */
export const lock = async ({ descriptor, file }: Source): Promise<DatabaseSync | string> => {
  // Even a read-only connection would create an empty log for a closed database.
  if (usesLog(descriptor) && !Fs.existsSync(`${file}-shm`)) return "its write-ahead log is not shared"
  const url = new URL("?mode=ro&readonly_shm=1", Url.pathToFileURL(file))
  const database = new (await import("node:sqlite")).DatabaseSync(url, { readOnly: true, timeout: lockTimeoutMs })
  try {
    database.exec("begin; pragma schema_version")
    return database
  } catch (cause) {
    database.close()
    return String(cause)
  }
}

/** Writes the database's committed state to `target`, and may leave journals beside it. */
export const write = async (source: Source, target: string): Promise<void> => {
  for (let count = 0; count < unlockedAttempts; count++) if (await attempt(source, target)) return
  let obstacle = "the app does not use POSIX locks"
  for (const deadline = performance.now() + timeoutMs; performance.now() < deadline; await sleep(tickMs)) {
    const reader = await lock(source)
    try {
      // A log can restart once more after the lock is taken.
      if (await attempt(source, target) || await attempt(source, target)) return
    } finally {
      if (typeof reader === "string") obstacle = reader
      else reader.close()
    }
  }
  throw new Error(`it kept changing and could not be locked (${obstacle}); try again when the app writes less`)
}
