/** Stores one backup in a destination, reads it back, and only then deletes the backups that it replaces. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { randomBytes } from "node:crypto"
import type { Credentials, Location } from "../../api/OffsiteSchemas.ts"
import type * as Lineage from "../Lineage.ts"
import * as Bucket from "./Bucket.ts"
import * as Destination from "./Destination.ts"
import { OffsiteError } from "./Destination.ts"
import * as Encryption from "./Encryption.ts"
import * as Folder from "./Folder.ts"
import * as Marks from "./Marks.ts"
import * as Pruning from "./Pruning.ts"
import * as Verification from "./Verification.ts"

/** By default, a request is retried for about a minute. */
export const open = (
  location: Location,
  { credentials, retries = 7 }: { readonly credentials?: Credentials | undefined; readonly retries?: number }
): Effect.Effect<Destination.Destination, OffsiteError, Scope.Scope> =>
  !location.url.startsWith("s3://")
    ? Folder.open(location.url)
    : credentials === undefined
    ? Effect.fail(
      new OffsiteError({ message: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the bucket's credentials" })
    )
    : Effect.succeed(Bucket.make(location, { credentials, retries }))

/** Checks that objects can be listed, written, read and deleted. */
export const probe = Effect.fnUntraced(function*({ list, put, read, remove }: Destination.Destination) {
  const name = `${Destination.prefix}probe-${randomBytes(8).toString("hex")}`
  const content = randomBytes(16)
  // Some services create a missing bucket on the first write.
  yield* Effect.andThen(list, put(name, Stream.succeed(content)))
  const found = yield* Effect.tapError(Stream.mkUint8Array(read(name)), () => Effect.ignore(remove(name)))
  yield* remove(name)
  if (!content.equals(found)) return yield* new OffsiteError({ message: "the destination changes what it stores" })
})

/** The lineage must already include the new backup. */
export interface Options extends Pruning.Rules, Lineage.Origin {
  readonly round: string
  readonly wasOverdue?: boolean
}

export const store = Effect.fnUntraced(function*<E>(
  destination: Destination.Destination,
  body: Stream.Stream<Uint8Array, E>,
  options: Options
) {
  const { put, remove } = destination
  const { at, clusterId, lineage, passphrase, round, writer } = options
  const name = Destination.nameOf(options)
  let bytes = 0
  yield* put(name, Stream.tap(Encryption.encrypt(body, passphrase), ({ length }) => Effect.sync(() => bytes += length)))
  const contents = yield* Verification.run(destination, name, passphrase).pipe(
    Effect.mapError((failure) =>
      new OffsiteError({ message: `cannot verify the upload: ${Verification.explain(failure)}` })
    ),
    // If this fails too, a later backup examines the object.
    Effect.tapError(() => Effect.ignore(remove(name)))
  )
  const summary = { ...contents, round, lineage, ...options.wasOverdue === true && { wasOverdue: true as const } }
  const mark = yield* Marks.write(destination, name, { summary, passphrase })
  const warnings = yield* Pruning.run(destination, { name, clusterId, at, writer, mark, summary }, options)
  return { name, bytes, warnings: [...warnings, ...yield* destination.warnings] }
})
