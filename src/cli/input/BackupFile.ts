/** Reads, verifies and writes backup files on the local disk. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { randomUUID } from "node:crypto"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as SystemError from "../../os/SystemError.ts"
import type { SavedVolume } from "../../platform/api/BackupSchemas.ts"
import * as Archive from "../../platform/backup/Archive.ts"
import type { OffsiteError } from "../../platform/backup/offsite/Destination.ts"
import * as Encryption from "../../platform/backup/offsite/Encryption.ts"
import type * as SecretSchemas from "../../platform/secrets/SecretSchemas.ts"
import type { TokenRecord } from "../../platform/tokens/TokenRecord.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"
import * as BackupLocation from "./BackupLocation.ts"
import * as BackupSecrets from "./BackupSecrets.ts"

type Bytes = Stream.Stream<Uint8Array, CommandError | OffsiteError>

export const count = (amount: number, noun: string): string => `${amount} ${noun}${amount === 1 ? "" : "s"}`

/** A list of an archive's functions and versions, built up as the archive is read. */
export class Inventory {
  readonly functions = new Map<string, { readonly versions: number; readonly missing: ReadonlyArray<string> }>()
  readonly secrets: Array<SecretSchemas.Saved> = []
  readonly tokens: Array<TokenRecord> = []
  readonly volumes: Array<SavedVolume> = []
  /** The names of the secrets that each function's versions use. */
  readonly #references = new Map<string, ReadonlyArray<string>>()
  createdAt = ""
  #expected = 0
  #bytes = 0

  readonly add = (event: Archive.Event): Effect.Effect<void> =>
    Effect.sync(() => {
      if (event._tag === "Header") {
        this.createdAt = DateTime.formatIso(event.createdAt)
        this.#expected = event.functions
      } else if (event._tag === "Secret") {
        this.secrets.push(event.saved)
      } else if (event._tag === "Token") {
        this.tokens.push(event.saved)
      } else if (event._tag === "Volume") {
        this.volumes.push(event.saved)
      } else if (event._tag === "Blob" || event._tag === "VolumeBlob") {
        this.#bytes += ("blob" in event ? event.blob : event).bytes.length
      } else if (event._tag === "End") {
        const { missing, saved: { function: { name, versions } } } = event
        this.#references.set(name, versions.flatMap(({ options }) => Object.values(options?.secrets ?? {})))
        this.functions.set(name, { versions: versions.length - missing.length, missing })
      }
    })

  get progress(): string {
    return `${this.functions.size} of ${count(this.#expected, "function")}, ${size(this.#bytes)}`
  }

  /** Returns the secrets that these functions use, or all secrets if no function is named. */
  secretsOf(names: ReadonlyArray<string>): ReadonlyArray<SecretSchemas.Saved> {
    const used = new Set(names.flatMap((name) => this.#references.get(name) ?? []))
    return names.length === 0 ? this.secrets : this.secrets.filter(({ name }) => used.has(name))
  }

  /** The functions, and the volumes that outlived theirs. */
  get names(): ReadonlyArray<string> {
    return [...new Set([...this.functions.keys(), ...this.volumes.map(({ name }) => name)])]
  }

  /** Lists the incomplete versions of these functions as `NAME@VERSION`, and their volumes that have no snapshot. */
  missing(names: Iterable<string> = this.names): ReadonlyArray<string> {
    return [...names].flatMap((name) => [
      ...this.functions.get(name)?.missing.map((id) => `${name}@${id.slice(0, 12)}`) ?? [],
      ...this.volumes.some((each) => each.name === name && each.snapshot === null) ? [`the volume of ${name}`] : []
    ])
  }
}

export const size = (bytes: number): string =>
  bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`

/** Joins the first few items for an error message. */
export const list = (items: ReadonlyArray<string>): string =>
  items.slice(0, 10).join(", ") + (items.length > 10 ? ` and ${items.length - 10} more` : "")

const remedies: Readonly<Record<Archive.ArchiveError["reason"], string>> = {
  "not-a-backup":
    "Use a file written by `shoal backup`. If it was compressed or encrypted, decompress or decrypt it first.",
  "newer-format": "Upgrade Shoal to the version that wrote the backup.",
  truncated: "Get a fresh copy of the backup, or use another backup.",
  corrupt: "Get a fresh copy of the backup, or use another backup."
}

/** Opens a file. Every run of the stream uses the same handle, so the contents stay the same even if a newer backup
 * replaces the file. */
const openFile = Effect.fnUntraced(function*(file: string) {
  const unreadable = (cause: unknown): CommandError =>
    new CommandError({ message: SystemError.explainRead(cause, "the backup", file) })
  const stats = yield* Effect.tryPromise({ try: () => Fs.stat(file), catch: unreadable })
  if (!stats.isFile()) return yield* new CommandError({ message: `${file} is not a regular file` })
  const handle = yield* Effect.acquireRelease(
    Effect.tryPromise({ try: () => Fs.open(file), catch: unreadable }),
    (handle) => Effect.promise(() => handle.close())
  )
  const bytes = Stream.unfold(0, (position) =>
    Effect.map(
      Effect.tryPromise({
        try: () => handle.read({ buffer: new Uint8Array(256 * 1024), position }),
        catch: unreadable
      }),
      ({ buffer, bytesRead }) =>
        bytesRead === 0 ? undefined : [buffer.subarray(0, bytesRead), position + bytesRead] as const
    ))
  return { path: file, bytes }
})

interface Flags extends BackupLocation.Flags {
  readonly file: string
  readonly passphraseFile?: string | undefined
}

const locate = Effect.fnUntraced(function*({ file, ...flags }: Flags) {
  const isDirectory = yield* Effect.promise(() => Fs.stat(file).then((_) => _.isDirectory(), () => false))
  if (!isDirectory && !file.startsWith("s3://")) return yield* openFile(file)
  return yield* BackupLocation.pick(isDirectory ? Path.resolve(file) : file, flags)
})

/** Opens a backup file, or one in a bucket or a directory. Its `events` can be read more than once. */
export const open = Effect.fnUntraced(function*(server: URL, flags: Flags) {
  const found: { readonly path: string; readonly earlier?: string | undefined; readonly bytes: Bytes } = yield* locate(
    flags
  )
  const { earlier, path } = found
  const bytes = Stream.catchTag(
    found.bytes,
    "OffsiteError",
    ({ message }) => Stream.fail(new CommandError({ message }))
  )
  const session = yield* Session
  let key: string | undefined
  const keyFor = Effect.fnUntraced(function*(salt: string) {
    if (flags.passphraseFile === undefined) {
      return yield* new CommandError({
        reason: "backup-locked",
        message: `${path} is encrypted; pass --passphrase-file`
      })
    }
    return key ??= (yield* BackupSecrets.deriveKey(server, flags.passphraseFile, salt)).key
  }, Effect.provideService(Session, session))
  const isEncrypted = Option.exists(yield* Stream.runHead(bytes), Encryption.isEncrypted)
  // Anyone who can write to a bucket could put an unencrypted archive there, but not an encrypted one.
  const isPlain = !isEncrypted && path === flags.file && !path.startsWith("s3://")
  const events = Archive.read(isPlain ? bytes : Encryption.decrypt(bytes, keyFor)).pipe(
    Stream.mapError((error) => {
      if (error._tag === "OffsiteError") return new CommandError({ reason: "backup-locked", message: error.message })
      if (error._tag !== "ArchiveError") return error
      const remedy = earlier === undefined ? remedies[error.reason] : `Restore the one before it: ${earlier}`
      return new CommandError({ reason: error.reason, message: `${path} ${error.message}`, remedy })
    })
  )
  return { path, events }
})

/** Creates a temporary file that only its owner can read. `commit` renames it to `file`. If the scope closes before
 * `commit`, the temporary file is deleted. */
export const create = Effect.fnUntraced(function*(file: string) {
  const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, CommandError> =>
    Effect.tryPromise({
      try: run,
      catch: (cause) => new CommandError({ message: `cannot write ${file}: ${SystemError.explainFile(cause, file)}` })
    })
  const existing = yield* Effect.orElseSucceed(attempt(() => Fs.stat(file)), () => undefined)
  if (existing?.isFile() === false) return yield* new CommandError({ message: `${file} is not a regular file` })
  const target = existing === undefined ? file : yield* attempt(() => Fs.realpath(file))
  const temporary = `${target}.${randomUUID().slice(0, 8)}.tmp`
  const handle = yield* Effect.acquireRelease(
    attempt(() => Fs.open(temporary, "wx", 0o600)),
    (handle) => Effect.ignore(attempt(() => handle.close().finally(() => Fs.rm(temporary, { force: true }))))
  )
  return {
    append: (bytes: Uint8Array): Effect.Effect<void, CommandError> => attempt(() => handle.appendFile(bytes)),
    /** Flushes the file, moves it into place and returns its size in bytes. */
    commit: Effect.uninterruptible(Effect.gen(function*() {
      yield* attempt(() => handle.sync())
      yield* attempt(() => Fs.rename(temporary, target))
      // Some file systems cannot sync a directory.
      yield* Effect.ignore(attempt(() => DataDirectory.sync(Path.dirname(target))))
      return (yield* attempt(() => handle.stat())).size
    }))
  }
})
