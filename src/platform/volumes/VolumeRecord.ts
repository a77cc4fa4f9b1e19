/** The catalog's record of a function's volume: where it is, and which snapshots it has. PURE.
 *
 * Invariants: R4 (the merge picks the maximum of a total order), V1 (only the copy with the record's `id` is used). */
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Volume from "../functions/protocol/Volume.ts"

export const Reason = Schema.Literals(["hourly", "release", "manual", "move", "replaced", "import"])
export type Reason = typeof Reason.Type

export const Snapshot = Schema.Struct({
  /** The digest of the snapshot's index. */
  index: Manifest.Digest,
  at: Schema.Finite,
  bytes: Schema.Finite,
  reason: Reason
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
  toGateway: ({ id, isRemoved, node }): Volume.Location | undefined => isRemoved === true ? undefined : { id, node }
})

export const hourMs = 3_600_000

/** Adds a snapshot, and keeps the first of each of the last 24 hours and the last of each of the last 7 days that have
 * one, so a later snapshot never takes an hour's place. It also keeps the last 3 hourly ones, which include those for
 * backups, and the last 10 others. Counting periods instead of measuring age means that an outage or a wrong clock
 * expires nothing. */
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
    ...all.filter(({ reason }) => reason !== "hourly").slice(0, 10)
  ])
  return all.filter((snapshot) => kept.has(snapshot))
}
