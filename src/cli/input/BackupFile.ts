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
import { abridge, pluralize } from "../../os/text/Phrase.ts"
import { describeNamespace, type SavedNamespace, type SavedVolume } from "../../platform/api/BackupSchemas.ts"
import * as Archive from "../../platform/backup/Archive.ts"
import type { OffsiteError } from "../../platform/backup/offsite/Destination.ts"
import * as Encryption from "../../platform/backup/offsite/Encryption.ts"
import { SummaryBuilder } from "../../platform/backup/offsite/SummaryBuilder.ts"
import type * as SecretSchemas from "../../platform/secrets/SecretSchemas.ts"
import type { TokenRecord } from "../../platform/tokens/TokenRecord.ts"
import { CommandError } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import type { Passphrase } from "./BackupSecrets.ts"

type Bytes = Stream.Stream<Uint8Array, CommandError | OffsiteError>

/** A list of an archive's functions and versions, built up as the archive is read. */
export class Inventory {
  readonly functions = new Map<string, Extract<Archive.Event, { readonly _tag: "End" }>>()
  readonly secrets: Array<SecretSchemas.Saved> = []
  readonly tokens: Array<TokenRecord> = []
  readonly volumes: Array<SavedVolume> = []
  readonly namespaces: Array<SavedNamespace> = []
  readonly contents = new SummaryBuilder()
  createdAt = ""
  #expected = 0
  #bytes = 0

  readonly add = (event: Archive.Event): Effect.Effect<void> =>
    Effect.sync(() => {
      this.contents.add(event)
      if (event._tag === "Header") {
        this.createdAt = DateTime.formatIso(event.createdAt)
        this.#expected = event.functions
      } else if (event._tag === "Secret") {
        this.secrets.push(event.saved)
      } else if (event._tag === "Token") {
        this.tokens.push(event.saved)
      } else if (event._tag === "Volume") {
        this.volumes.push(event.saved)
      } else if (event._tag === "Namespace") {
        this.namespaces.push(event.saved)
      } else if (event._tag === "Blob" || event._tag === "KvPart" || event._tag === "VolumeBlob") {
        this.#bytes += ("blob" in event ? event.blob : event).bytes.length
      } else if (event._tag === "End") {
        this.functions.set(event.saved.function.name, event)
      }
    })

  get progress(): string {
    return `${this.functions.size} of ${pluralize(this.#expected, "function")}, ${size(this.#bytes)}`
  }

  /** Returns the secrets that these functions use. */
  secretsOf(names: Iterable<string>): ReadonlyArray<SecretSchemas.Saved> {
    const versions = [...names].flatMap((name) => this.functions.get(name)?.saved.function.versions ?? [])
    const used = new Set(versions.flatMap(({ options }) => Object.values(options?.secrets ?? {})))
    return this.secrets.filter(({ name }) => used.has(name))
  }

  /** Lists the incomplete versions as `NAME@VERSION`, and the volumes and namespaces that have no copy. */
  missing(only?: Partial<Record<"functions" | "volumes" | "namespaces", ReadonlySet<string>>>): ReadonlyArray<string> {
    const copied = new Set(this.namespaces.filter(({ copy }) => copy !== null).map(({ name }) => name))
    return [
      ...[...this.functions].filter(([name]) => only?.functions?.has(name) ?? true)
        .flatMap(([name, { missing }]) => missing.map((id) => `${name}@${id.slice(0, 12)}`)),
      ...this.volumes.filter(({ name, snapshot }) => snapshot === null && (only?.volumes?.has(name) ?? true))
        .map(({ name }) => `the volume of ${name}`),
      ...[...only?.namespaces ?? this.namespaces.map(({ name }) => name)].filter((name) => !copied.has(name)).map(
        describeNamespace
      )
    ]
  }
}

export const size = (bytes: number): string =>
  bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`

export const formatTime = (at: number): string =>
  `${DateTime.formatIso(DateTime.makeUnsafe(at)).slice(0, 19).replace("T", " ")} UTC`

/** Joins the first few items for an error message. */
export const list = (items: ReadonlyArray<string>): string => abridge(items, 10)

const remedies: Readonly<Record<Archive.ArchiveError["reason"], string>> = {
  "not-a-backup":
    "Use a file written by `shoal backup`. If it was compressed or encrypted, decompress or decrypt it first.",
  "newer-format": "Upgrade Shoal to the version that wrote the backup.",
  truncated: "Get a fresh copy of the backup, or use another backup.",
  corrupt: "Get a fresh copy of the backup, or use another backup."
}

/** Opens a file. Every run of the stream uses the same handle, so the contents stay the same even if a newer backup
 * replaces the file. */
export const open = Effect.fnUntraced(function*(file: string, what: string = "the backup") {
  const unreadable = (cause: unknown): CommandError =>
    new CommandError({ message: SystemError.explainRead(cause, what, file) })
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
  return { path: file, bytes, mayBePlain: true } satisfies Input
})

export interface Input {
  readonly path: string
  readonly bytes: Bytes
  /** Anyone who can write to a destination could put an unencrypted archive there, but not an encrypted one. */
  readonly mayBePlain: boolean
}

export const keyFor = (path: string, passphrase: Passphrase | undefined) => (salt: string) =>
  passphrase === undefined
    ? Effect.fail(
      new CommandError({ reason: "backup-locked", message: `${path} is encrypted; pass --passphrase-file` })
    )
    : Effect.map(passphrase(salt), ({ key }) => key)

/** A backup that has been verified. Its `events` can be read again. */
export interface Verified {
  readonly path: string
  readonly events: Stream.Stream<Archive.Event, CommandError>
  readonly inventory: Inventory
}

/** Reads a whole backup, and decrypts it if necessary. */
export const verify = Effect.fnUntraced(function*(
  { mayBePlain, path, ...input }: Input,
  { isQuiet, passphrase }: { readonly isQuiet: boolean; readonly passphrase: Passphrase | undefined }
) {
  const bytes = Stream.catchTag(
    input.bytes,
    "OffsiteError",
    ({ message }) => Stream.fail(new CommandError({ message }))
  )
  const isPlain = mayBePlain && !Option.exists(yield* Stream.runHead(bytes), Encryption.isEncrypted)
  const events = Archive.read(isPlain ? bytes : Encryption.decrypt(bytes, keyFor(path, passphrase))).pipe(
    Stream.mapError((error) => {
      if (error._tag === "OffsiteError") return new CommandError({ reason: "backup-locked", message: error.message })
      if (error._tag !== "ArchiveError") return error
      const remedy = remedies[error.reason]
      return new CommandError({ reason: error.reason, message: `${path} ${error.message}`, remedy })
    })
  )
  const inventory = new Inventory()
  yield* Progress.unless(isQuiet, () => `verifying: ${inventory.progress}`, Stream.runForEach(events, inventory.add))
  return { path, events, inventory } satisfies Verified
})

/** The name of an incomplete backup that must not replace `file`. */
export const incompletePath = (file: string): string => `${file}.incomplete`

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
    /** Flushes the file, moves it into place, and returns its path and size. With `keepsExisting`, it goes beside any earlier one. */
    commit: Effect.fnUntraced(function*({ keepsExisting }: { readonly keepsExisting: boolean }) {
      const path = keepsExisting && existing !== undefined && existing.size > 0 ? incompletePath(target) : target
      yield* attempt(() => handle.sync())
      yield* attempt(() => Fs.rename(temporary, path))
      // Some file systems cannot sync a directory.
      yield* Effect.ignore(attempt(() => DataDirectory.sync(Path.dirname(target))))
      return { path: path === target ? file : path, bytes: (yield* attempt(() => handle.stat())).size }
    }, Effect.uninterruptible)
  }
})
