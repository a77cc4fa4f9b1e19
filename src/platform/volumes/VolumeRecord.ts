/** The catalog's record of a function's volume: where it is, and which snapshots it has. PURE.
 *
 * Invariants: R4 (the merge picks the maximum of a total order), V1 (only the copy with the record's `id` is used). */
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import type * as Volume from "../../contract/protocol/Volume.ts"
import * as Kind from "../catalog/Kind.ts"
import { Settings } from "./VolumeSettings.ts"

export const Reason = Schema.Literals(["hourly", "release", "manual", "move", "replaced", "import"])
export type Reason = typeof Reason.Type

export const Snapshot = Schema.Struct({
  /** The digest of the snapshot's index. */
  index: Manifest.Digest,
  at: Schema.Finite,
  bytes: Schema.Finite,
  reason: Reason,
  /** Whether the files show one moment. Absent if that is unknown. */
  isAtomic: Schema.optionalKey(Schema.Boolean),
  /** Set if the R2 buckets did not fit, so that they are those of an earlier snapshot, if any. */
  hasStaleBuckets: Schema.optionalKey(Schema.Literal(true)),
  /** The number of paths that could not be read. */
  omitted: Schema.optionalKey(Schema.Int),
  /** How many of those are damaged SQLite databases, which the snapshot has as they were, with their journals. */
  damaged: Schema.optionalKey(Schema.Int),
  /** Set on an import with journals that have not been applied, so that its databases may be damaged. */
  hasJournals: Schema.optionalKey(Schema.Literal(true)),
  /** Set if no other machine stored the snapshot when it was taken. */
  isUncopied: Schema.optionalKey(Schema.Literal(true))
})
export type Snapshot = typeof Snapshot.Type

export const VolumeRecord = Schema.Struct({
  node: Schema.String,
  /** Names the copy of the data that is in use. */
  id: Schema.String,
  /** Increases when an operator moves, replaces or removes the data. */
  generation: Schema.Int,
  /** Increases with each change that the owner records, so that a disk that went back in time can be detected. */
  revision: Schema.Int,
  createdAt: Schema.Finite,
  /** Every path that a version has declared. */
  paths: Schema.Array(Schema.String),
  /** Newest first. */
  snapshots: Schema.Array(Snapshot),
  /** The size of the data when it was last found to exceed the limit. The next whole snapshot removes it. */
  oversize: Schema.optionalKey(Schema.Finite),
  settings: Schema.optionalKey(Settings),
  isRemoved: Schema.optionalKey(Schema.Literal(true))
})
export type VolumeRecord = typeof VolumeRecord.Type

/** If both sides of a partition created the volume, the one that existed first wins. */
const order = Order.combineAll<VolumeRecord>([
  Order.mapInput(Order.Number, ({ generation }) => generation),
  Order.mapInput(Order.Number, ({ createdAt }) => -createdAt),
  Order.mapInput(Order.String, ({ id }) => id),
  Order.mapInput(Order.Number, ({ revision }) => revision),
  Order.mapInput(Order.String, (record) => JSON.stringify(record))
])

export const kind = Kind.make({
  name: "volume",
  schema: VolumeRecord,
  merge: Order.max(order),
  isOver: ({ isRemoved }) => isRemoved === true,
  toGateway: ({ id, isRemoved, node, settings }): Volume.Location | undefined =>
    isRemoved === true ? undefined : { id, node, ...Struct.pick(settings ?? {}, ["stopsForRelease"]) }
})

export const indexesOf = ({ snapshots }: VolumeRecord): ReadonlyArray<string> => [
  ...new Set(snapshots.map(({ index }) => index))
]

export const hourMs = 3_600_000

/** The snapshots of a move and of replaced data copy databases without opening them. */
const isChecked = ({ hasJournals, reason }: Snapshot): boolean =>
  hasJournals !== true && reason !== "move" && reason !== "replaced"

const isIntact = (snapshot: Snapshot): boolean => isChecked(snapshot) && snapshot.damaged === undefined

/** Whether the last snapshot that opened the volume's databases found a damaged one. */
export const isDamaged = (snapshots: ReadonlyArray<Snapshot>): boolean =>
  snapshots.find(isChecked)?.damaged !== undefined

/** Orders snapshots as a restore prefers them. One that has a damaged database, or may have it, is the last resort. */
export const intactFirst = (snapshots: ReadonlyArray<Snapshot>): ReadonlyArray<Snapshot> => {
  const preferred = snapshots.filter(isDamaged(snapshots) ? isIntact : ({ damaged }) => damaged === undefined)
  return [...new Set([...preferred, ...snapshots])]
}

/** Adds a snapshot, and keeps the first of each of the last 24 hours and the last of each of the last 7 days that have
 * one, so a later snapshot never takes an hour's place. It also keeps the last 3 hourly ones, which include those for
 * backups, and the last 10 others. Counting periods instead of measuring age means that an outage or a wrong clock
 * expires nothing. A flawed snapshot never takes the place of the last one without that flaw. */
export const retain = (snapshots: ReadonlyArray<Snapshot>, added: Snapshot | undefined): ReadonlyArray<Snapshot> => {
  if (added === undefined) return snapshots
  const all = [added, ...snapshots]
  const periods = (among: ReadonlyArray<Snapshot>, periodMs: number, count: number) =>
    [...Map.groupBy(among, ({ at }) => Math.floor(at / periodMs)).values()].slice(0, count)
  const hourly = all.filter(({ reason }) => reason === "hourly")
  // Other snapshots postpone the hourly one, so they stand in for it, but they never count against it.
  const hours = [...periods(hourly, hourMs, 24), ...periods(all, hourMs, 24)]
  const kept = new Set([
    ...hours.map((hour) => hour.reduce((first, each) => each.at <= first.at ? each : first)),
    ...periods(all, 24 * hourMs, 7).map(([last]) => last),
    ...hourly.slice(0, 3),
    all.find(({ isUncopied }) => isUncopied !== true),
    all.find(isIntact),
    all.find(({ hasStaleBuckets }) => hasStaleBuckets !== true),
    all.find(({ isAtomic, omitted }) => isAtomic !== false && omitted === undefined),
    all.find(({ isAtomic, isUncopied, omitted }) => isAtomic !== false && (omitted ?? isUncopied) === undefined),
    ...all.filter(({ reason }) => reason !== "hourly").slice(0, 10)
  ])
  return all.filter((snapshot) => kept.has(snapshot))
}
