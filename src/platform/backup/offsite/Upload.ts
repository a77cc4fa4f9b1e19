/** Stores one backup in a destination, reads it back, and only then deletes the backups that it replaces. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { randomBytes } from "node:crypto"
import type { Credentials, Location } from "../../api/OffsiteSchemas.ts"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import * as Archive from "../Archive.ts"
import * as Bucket from "./Bucket.ts"
import * as Destination from "./Destination.ts"
import { OffsiteError } from "./Destination.ts"
import * as Encryption from "./Encryption.ts"
import * as Folder from "./Folder.ts"

/** By default, a request is retried for about a minute. */
export const open = (
  location: Location,
  { credentials, retries = 7 }: { readonly credentials?: Credentials | undefined; readonly retries?: number }
): Effect.Effect<Destination.Destination, OffsiteError> =>
  !location.url.startsWith("s3://")
    ? Effect.succeed(Folder.make(location.url))
    : credentials === undefined
    ? Effect.fail(new OffsiteError({ message: "a bucket needs credentials" }))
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

export interface Backup<E> {
  readonly body: Stream.Stream<Uint8Array, E>
  /** The data that the backup lacks. It is read once `body` has ended. */
  readonly problems: ReadonlyArray<string>
}

export interface Options {
  readonly at: number
  readonly clusterId: string
  readonly keep: number
  readonly passphrase: PassphraseKey
}

export const store = Effect.fnUntraced(function*<E>(
  { list, put, read, remove }: Destination.Destination,
  { body, problems }: Backup<E>,
  { at: now, clusterId, keep, passphrase }: Options
) {
  // Names order the backups, so a clock that was once ahead must not make an older backup pass for the newest.
  const newest = Destination.backupsIn(yield* list).find((each) => each.clusterId === clusterId && each.mark)
  const at = Math.max(now, (newest?.at ?? -1) + 1)
  const name = Destination.nameOf(at, { clusterId, unique: randomBytes(4).toString("hex") })
  let bytes = 0
  yield* put(name, Stream.tap(Encryption.encrypt(body, passphrase), ({ length }) => Effect.sync(() => bytes += length)))
  yield* Stream.runDrain(Archive.read(Encryption.decrypt(read(name), () => Effect.succeed(passphrase.key)))).pipe(
    Effect.mapError(({ _tag, message }) =>
      new OffsiteError({ message: `cannot verify the upload: ${_tag === "ArchiveError" ? "it " : ""}${message}` })
    ),
    // If this fails too, a later backup deletes the object.
    Effect.tapError(() => Effect.ignore(remove(name)))
  )
  const mark = problems.length === 0 ? "verified" : "incomplete"
  yield* put(Destination.markOf(name, mark), Stream.empty)
  const prune = Effect.gen(function*() {
    for (const old of Destination.expired(Destination.backupsIn(yield* list), { name, clusterId, at, mark }, keep)) {
      if (old.mark !== undefined) yield* remove(Destination.markOf(old.name, old.mark))
      yield* remove(old.name)
    }
  })
  const warnings = yield* Effect.match(prune, {
    onSuccess: () => [],
    onFailure: ({ message }) => [`cannot delete old backups: ${message}`]
  })
  return { name, bytes, warnings }
})
