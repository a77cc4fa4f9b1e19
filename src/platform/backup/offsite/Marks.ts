/** Writes and reads the object that marks a backup as verified or incomplete. It holds the backup's encrypted summary. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Listed } from "../../api/OffsiteSchemas.ts"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import { isForeign, type Mark, type Owner, type Stored } from "./BackupPlan.ts"
import { backupsIn, type Destination, markOf, type OffsiteError, regroup } from "./Destination.ts"
import * as Encryption from "./Encryption.ts"
import { Summary } from "./Summary.ts"

const SummaryJson = Schema.fromJsonString(Summary)
/** With these pieces, a summary has up to 16 MiB. */
const pieceBytes = 64 * 1024
const maxPieces = 256

type KeyFor<E> = (salt: string) => Effect.Effect<string, E>

export const write = (
  { put }: Destination,
  name: string,
  { passphrase, summary }: { readonly summary: Summary; readonly passphrase: PassphraseKey }
): Effect.Effect<Mark, OffsiteError> => {
  const mark = summary.gaps.length === 0 ? "verified" : "incomplete"
  const text = Result.getOrThrow(Schema.encodeResult(SummaryJson)(summary))
  return Effect.as(put(markOf(name, mark), Encryption.encrypt(Stream.succeed(Buffer.from(text)), passphrase)), mark)
}

/** Returns undefined if the mark has no summary that this passphrase opens. */
export const read = Effect.fnUntraced(
  function*<E>(destination: Destination, { mark, name }: Stored, keyFor: KeyFor<E>) {
    if (mark === undefined) return undefined
    const pieces = Stream.take(regroup(destination.read(markOf(name, mark)), () => pieceBytes), maxPieces)
    const encrypted = yield* Stream.mkUint8Array(pieces)
    const keyOrFailure = (salt: string) => Effect.mapError(keyFor(salt), (error) => ({ _tag: "NoKey", error }) as const)
    return yield* Stream.mkUint8Array(Encryption.decrypt(Stream.succeed(encrypted), keyOrFailure)).pipe(
      Effect.map((plain) => Option.getOrUndefined(Schema.decodeOption(SummaryJson)(new TextDecoder().decode(plain)))),
      Effect.catch((failure) => failure._tag === "NoKey" ? Effect.fail(failure.error) : Effect.undefined)
    )
  }
)

/** Lists the backups in a destination, newest first. Without a passphrase, the gaps of incomplete ones are unknown. */
export const list = Effect.fnUntraced(
  function*<E>(destination: Destination, keyFor: KeyFor<E> | undefined, owner?: Owner) {
    const describe = Effect.fnUntraced(function*(backup: Stored) {
      const { at, clusterId, mark, name } = backup
      const summary = mark === "incomplete" && keyFor !== undefined
        ? yield* read(destination, backup, keyFor)
        : undefined
      const namespaceGaps = summary?.gaps.filter(({ kind }) => kind === "namespace") ?? []
      return {
        name,
        clusterId,
        takenAt: DateTime.formatIso(DateTime.makeUnsafe(at)),
        state: mark ?? "unverified",
        gaps: mark === "verified" ? [] : summary?.gaps.filter(({ kind }) => kind !== "namespace") ?? null,
        ...namespaceGaps.length > 0 && { namespaceGaps },
        ...owner && isForeign(owner, backup) && { isForeign: true as const }
      } satisfies Listed
    })
    return yield* Effect.forEach(backupsIn(yield* destination.list), describe, { concurrency: 4 })
  }
)
