/** Stores one backup in a destination, reads it back, and only then deletes the backups that it replaces. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Struct from "effect/Struct"
import { randomBytes } from "node:crypto"
import type { Credentials, Location } from "../../api/OffsiteSchemas.ts"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import * as Archive from "../Archive.ts"
import * as BackupPlan from "./BackupPlan.ts"
import * as Bucket from "./Bucket.ts"
import * as Destination from "./Destination.ts"
import { OffsiteError } from "./Destination.ts"
import * as Encryption from "./Encryption.ts"
import * as Folder from "./Folder.ts"
import * as Marks from "./Marks.ts"
import { SummaryBuilder } from "./SummaryBuilder.ts"

/** By default, a request is retried for about a minute. */
export const open = (
  location: Location,
  { credentials, retries = 7 }: { readonly credentials?: Credentials | undefined; readonly retries?: number }
): Effect.Effect<Destination.Destination, OffsiteError> =>
  !location.url.startsWith("s3://")
    ? Effect.succeed(Folder.make(location.url))
    : credentials === undefined
    ? Effect.fail(
      new OffsiteError({ message: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the bucket's credentials" })
    )
    : Effect.succeed(Bucket.make(location, { credentials, retries }))

/** Checks that objects can be listed, written, read and deleted. */
export const probe = Effect.fnUntraced(function*({ list, put, read, remove }: Destination.Destination) {
  const [name, content] = [`${Destination.prefix}probe-${randomBytes(8).toString("hex")}`, randomBytes(16)]
  // Some services create a missing bucket on the first write.
  yield* Effect.andThen(list, put(name, Stream.succeed(content)))
  const found = yield* Effect.tapError(Stream.mkUint8Array(read(name)), () => Effect.ignore(remove(name)))
  yield* remove(name)
  if (!content.equals(found)) return yield* new OffsiteError({ message: "the destination changes what it stores" })
})

export interface Options {
  readonly at: number
  readonly clusterId: string
  readonly round: string
  readonly keep: number
  readonly passphrase: PassphraseKey
}

/** Returns the backups to delete once `added` is among `stored`. */
export const findExpired = Effect.fnUntraced(function*(
  destination: Destination.Destination,
  { added, keep, passphrase, stored }: Pick<Options, "keep"> & {
    readonly added: BackupPlan.Retained
    readonly stored: ReadonlyArray<BackupPlan.Stored>
    readonly passphrase: PassphraseKey | undefined
  }
) {
  const own = stored.filter(({ clusterId }) => clusterId === added.clusterId)
  // Verified backups alone are simply counted.
  if (passphrase === undefined || !own.some(({ mark }) => mark === "incomplete")) {
    return BackupPlan.expired(own, added, keep)
  }
  const outline = Effect.fnUntraced(function*(backup: BackupPlan.Stored) {
    const summary = yield* Marks.read(destination, backup, () => Effect.succeed(passphrase.key))
    return { ...backup, summary: summary && Struct.omit(summary, ["functions", "namespaces"]) }
  })
  return BackupPlan.expired(yield* Effect.forEach(own, outline, { concurrency: 4 }), added, keep)
})

export const store = Effect.fnUntraced(function*<E>(
  destination: Destination.Destination,
  body: Stream.Stream<Uint8Array, E>,
  { at: now, clusterId, keep, passphrase, round }: Options
) {
  const { list, put, read, remove } = destination
  // Names order the backups, so a clock that was once ahead must not make an older backup pass for the newest.
  const newest = Destination.backupsIn(yield* list).find((each) => each.clusterId === clusterId && each.mark)
  const at = Math.max(now, (newest?.at ?? -1) + 1)
  const name = Destination.nameOf(at, { clusterId, unique: randomBytes(4).toString("hex") })
  let bytes = 0
  yield* put(name, Stream.tap(Encryption.encrypt(body, passphrase), ({ length }) => Effect.sync(() => bytes += length)))
  const contents = new SummaryBuilder()
  yield* Archive.read(Encryption.decrypt(read(name), () => Effect.succeed(passphrase.key))).pipe(
    Stream.runForEach((event) => Effect.sync(() => contents.add(event))),
    Effect.mapError(({ _tag, message }) =>
      new OffsiteError({ message: `cannot verify the upload: ${_tag === "ArchiveError" ? "it " : ""}${message}` })
    ),
    // If this fails too, a later backup deletes the object.
    Effect.tapError(() => Effect.ignore(remove(name)))
  )
  const summary = { ...contents.summary, round }
  const mark = yield* Marks.write(destination, name, { summary, passphrase })
  const prune = Effect.gen(function*() {
    const stored = Destination.backupsIn(yield* list)
    const added = { name, clusterId, at, mark, summary }
    const expired = yield* findExpired(destination, { added, stored, keep, passphrase })
    if (expired.length === 0) return
    yield* Effect.annotateLogs(Effect.logInfo("deleting old off-site backups"), {
      count: expired.length,
      oldest: expired.at(-1)?.name,
      newest: expired[0]?.name
    })
    for (const old of expired) {
      if (old.mark !== undefined) yield* remove(Destination.markOf(old.name, old.mark))
      yield* remove(old.name)
    }
  })
  const warnings = yield* Effect.match(prune, {
    onSuccess: () => [],
    onFailure: ({ message }) => [`cannot delete old backups: ${message}`]
  })
  return { name, bytes, warnings: [...warnings, ...yield* destination.warnings] }
})
