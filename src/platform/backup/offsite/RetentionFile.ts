/** Records a cluster's schedule and `keep` in the destination, so that they still apply when the cluster returns to
 * it. The file is not encrypted, because a preview has no passphrase while backups are off. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Retention } from "../../api/OffsiteSchemas.ts"
import { type Destination, type OffsiteError, prefix, regroup } from "./Destination.ts"

const RetentionJson = Schema.fromJsonString(Retention)
const maxBytes = 4096

export interface Listing {
  readonly clusterId: string
  readonly names: ReadonlyArray<string>
}

const nameOf = ({ clusterId }: Listing): string => `${prefix}${clusterId}.retention`

/** Returns undefined if the file is missing or malformed. */
export const read = Effect.fnUntraced(
  function*(destination: Destination, listing: Listing): Effect.fn.Return<Retention | undefined, OffsiteError> {
    if (!listing.names.includes(nameOf(listing))) return undefined
    const bytes = yield* Stream.runHead(regroup(destination.read(nameOf(listing)), () => maxBytes))
    return Option.getOrUndefined(Option.flatMap(bytes, (found) => Schema.decodeOption(RetentionJson)(found.toString())))
  }
)

export const write = Effect.fnUntraced(
  function*(
    destination: Destination,
    listing: Listing,
    { keep, schedule }: Retention
  ): Effect.fn.Return<void, OffsiteError> {
    const recorded = yield* read(destination, listing)
    if (recorded?.keep === keep && recorded.schedule === schedule) return
    if (listing.names.includes(nameOf(listing))) yield* destination.remove(nameOf(listing))
    const text = Result.getOrThrow(Schema.encodeResult(RetentionJson)({ keep, schedule }))
    yield* destination.put(nameOf(listing), Stream.succeed(Buffer.from(`${text}\n`)))
  }
)
