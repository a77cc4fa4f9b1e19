/** Tracks the copies of volumes on this node's disk, and decides whether apps may use one.
 *
 * Each copy has a marker file. Invariants: V1 (a copy is used only if the record names it, it is on the disk, it has not
 * been handed to another node, and it is at least as new as the record). */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as Problems from "../../library/actor/Problems.ts"
import type { Store, StoreError } from "../../library/cluster/Store.ts"
import { VolumeRecord } from "./VolumeRecord.ts"
import { failed, type VolumeError } from "./VolumeRpc.ts"
import type { Disk } from "./Volumes.ts"

const Copy = Schema.Struct({
  name: Manifest.FunctionName,
  id: Schema.String,
  generation: Schema.Int,
  revision: Schema.Int,
  /** Set until the first app uses the copy, which has no data of its own until then. */
  isUnused: Schema.optionalKey(Schema.Literal(true)),
  /** When an unfinished copy was last written to. */
  draftAt: Schema.optionalKey(Schema.Finite),
  /** The record that takes this copy's place. Once it is set, the copy is never used again. */
  successor: Schema.optionalKey(VolumeRecord),
  /** Whether a snapshot or the successor has all of the copy's data. */
  isSaved: Schema.optionalKey(Schema.Boolean)
})
export type Copy = typeof Copy.Type & {
  /** The paths that have the notice of a deleted directory. Only `verify` sets it. */
  readonly emptied?: ReadonlyArray<string>
}

const Json = Schema.fromJsonString(Copy)

export const nameOf = ({ id, name }: Pick<Copy, "id" | "name">): string => `${name}.${id}`

/** A path whose directory was deleted starts again with only this file. As part of the data, it outlasts restarts, moves
 * and restores, until an operator removes it. */
export const emptiedNotice = ".shoal-deleted"

export const emptiedKey = (name: string): string => `emptied ${name}`

export const describeEmptied = (name: string, paths: ReadonlyArray<string>): string =>
  `the directory of ${paths.join(", ")} was deleted from the volume of ${name}, so its backups are incomplete`

export const make = (store: Store["Service"], disk: Disk, self: string) => {
  const attempt = <A>(effect: Effect.Effect<A, StoreError>): Effect.Effect<A, VolumeError> =>
    Effect.mapError(effect, ({ message }) => failed(`${self} ${message}`))
  const read = (path: string): Effect.Effect<Copy | undefined, VolumeError> =>
    Effect.map(
      attempt(store.read(path)),
      (bytes) =>
        Option.getOrUndefined(Option.flatMap(bytes, (_) => Schema.decodeOption(Json)(new TextDecoder().decode(_))))
    )
  const pathOf = (copy: Pick<Copy, "id" | "name">): string => `copies/${nameOf(copy)}`

  /** Reports the paths that an app has deleted through `..`, for as long as they have their notice. */
  const reportEmptied = (copy: Copy, paths: ReadonlyArray<string>): Effect.Effect<void> =>
    paths.length === 0 ? Problems.resolve(emptiedKey(copy.name)) : Problems.report(emptiedKey(copy.name), {
      check: "volumes",
      message: describeEmptied(copy.name, paths),
      remedy: `Earlier snapshots have its files: see \`shoal volume list ${copy.name}\`, and restore one. ` +
        `To accept the deletion, remove ${emptiedNotice} from that directory, and take a snapshot.`,
      isWarning: true
    })

  /** Returns the copy that the record names. The error is shown to visitors. */
  const verify = Effect.fnUntraced(function*(name: Manifest.FunctionName, { id, paths, revision }: VolumeRecord) {
    const unusable = (problem: string) => failed(`the volume of ${name} on ${self} ${problem}`)
    const copy = yield* read(pathOf({ name, id }))
    const present = copy === undefined ? [] : yield* disk.list(nameOf(copy))
    if (copy?.successor !== undefined) return yield* unusable("is being replaced")
    const missing = paths.filter((path) => !present.some((entry) => entry.name === Volume.directoryOf(path)))
    if (copy === undefined || (missing.length > 0 && missing.length === paths.length)) {
      return yield* unusable("is missing from the disk")
    }
    if (copy.revision < revision) return yield* unusable("is older than its latest snapshot")
    const emptied = paths.filter((path) =>
      missing.includes(path) || present.some((entry) => entry.name === Volume.directoryOf(path) && entry.isEmptied)
    )
    yield* reportEmptied(copy, emptied)
    for (const path of missing) yield* disk.recreate(nameOf(copy), Volume.directoryOf(path))
    const verified: Copy = { ...copy, emptied }
    return verified
  })

  return {
    verify,
    list: Effect.flatMap(
      attempt(store.list("copies/")),
      (paths) => Effect.map(Effect.forEach(paths, read), (all) => all.filter((copy) => copy !== undefined))
    ),
    save: (copy: Copy): Effect.Effect<void, VolumeError> =>
      attempt(
        store.replace(pathOf(copy), new TextEncoder().encode(Result.getOrThrow(Schema.encodeResult(Json)(copy))))
      ),
    remove: (copy: Copy): Effect.Effect<void, VolumeError> =>
      Effect.andThen(disk.remove(nameOf(copy)), attempt(store.remove(pathOf(copy))))
  }
}

export type Copies = ReturnType<typeof make>
