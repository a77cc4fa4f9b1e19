/** A place outside the cluster that stores backups, and the names of the objects there.
 *
 * A backup is named after its time and its cluster. A small object beside it marks it as verified, so an upload that
 * was cut off or damaged never counts as a copy. */
import * as DateTime from "effect/DateTime"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Mark, Stored } from "./BackupPlan.ts"
import type { Mount } from "./FolderMessages.ts"

/** A destination or a backup in it cannot be used. */
export class OffsiteError extends Schema.TaggedError<OffsiteError>()("OffsiteError", {
  message: Schema.String,
  isTransient: Schema.optionalKey(Schema.Boolean),
  isFull: Schema.optionalKey(Schema.Boolean),
  /** The status of a bucket's response. */
  status: Schema.optionalKey(Schema.Int)
}) {}

export interface Destination {
  /** Stores an object, or leaves nothing if it fails. */
  readonly put: <E>(name: string, content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E | OffsiteError>
  readonly read: (name: string) => Stream.Stream<Uint8Array, OffsiteError>
  /** Lists at least the names that start with `prefix`. */
  readonly list: Effect.Effect<ReadonlyArray<string>, OffsiteError>
  readonly remove: (name: string) => Effect.Effect<void, OffsiteError>
  /** Only a directory has one. */
  readonly mount?: Effect.Effect<Mount, OffsiteError>
  /** Problems with the destination's configuration that its responses so far have shown. */
  readonly warnings: Effect.Effect<ReadonlyArray<string>>
}

export const prefix = "shoal-"

const pattern = /^shoal-(\d{4}-\d\d-\d\d)T(\d\d)(\d\d)(\d\d)(\d{3})Z-([0-9a-f]{12})-([0-9a-f]{8})\.backup$/

/** `writer` has 8 hex digits. See `Lineage`. */
export const nameOf = ({ at, clusterId, writer }: Pick<Stored, "at" | "clusterId" | "writer">): string =>
  `${prefix}${DateTime.formatIso(DateTime.makeUnsafe(at)).replace(/[:.]/g, "")}-${clusterId}-${writer}.backup`

export const markOf = (name: string, mark: Mark): string => `${name}.${mark}`

/** Finds the backups among `names`, newest first. */
export const backupsIn = (names: ReadonlyArray<string>): ReadonlyArray<Stored> => {
  const all = new Set(names)
  return [...all].sort().reverse().flatMap((name) => {
    const [, day, hour, minute, second, ms, clusterId, writer = ""] = pattern.exec(name) ?? []
    const mark = (["verified", "incomplete"] as const).find((each) => all.has(markOf(name, each)))
    return clusterId === undefined
      ? []
      : { name, clusterId, writer, mark, at: Date.parse(`${day}T${hour}:${minute}:${second}.${ms}Z`) }
  })
}

/** Finds the backups of which only the mark is left, newest first. Shoal itself deletes the mark first. */
export const lostIn = (names: ReadonlyArray<string>): ReadonlyArray<Stored> => {
  const all = new Set(names)
  return backupsIn(names.map((name) => name.replace(/\.(?:verified|incomplete)$/, "")))
    .filter(({ name }) => !all.has(name))
}

/** Regroups bytes into pieces of `sizeOf(position)`. The last piece is shorter than that, and may be empty. */
export const regroup = <E>(bytes: Stream.Stream<Uint8Array, E>, sizeOf: (position: number) => number) =>
  Stream.suspend(() => {
    let piece = Buffer.allocUnsafe(sizeOf(0))
    let used = 0
    let position = 0
    function* add(data: Uint8Array): Generator<Buffer> {
      for (let at = 0; at < data.length;) {
        const part = data.subarray(at, at + piece.length - used)
        piece.set(part, used)
        at += part.length
        if ((used += part.length) < piece.length) return
        yield piece
        ;[piece, used] = [Buffer.allocUnsafe(sizeOf(++position)), 0]
      }
    }
    return Stream.concat(
      Stream.flatMap(bytes, (data) => Stream.fromIterable([...add(data)])),
      Stream.sync((): Buffer => piece.subarray(0, used))
    )
  })
