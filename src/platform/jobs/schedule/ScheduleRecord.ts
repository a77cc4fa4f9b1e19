/** Stores the progress of one function's schedules as a catalog value. PURE.
 *
 * A record has a cursor for each schedule, and every scheduled time up to that cursor has been handled. If both sides
 * of a partition write the record, a merge can therefore keep the later version and discard the earlier one. Times are
 * in milliseconds since the Unix epoch. Invariants: R4 (an acknowledged write survives a crash of all nodes). */
import * as Option from "effect/Option"
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import * as Manifest from "../../../contract/Manifest.ts"
import { hash } from "../../../library/swim/TextHash.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import * as Kind from "../../catalog/Kind.ts"

/** Consecutive scheduled times that were skipped for the same reason. */
const Skip = Schema.Struct({
  reason: Schema.Literals(["missed", "overlap"]),
  from: Schema.Int,
  to: Schema.Int,
  count: Schema.Int
})
export type Skip = typeof Skip.Type

/** The progress of one schedule. */
const Progress = Schema.Struct({
  key: Schema.String,
  /** The cursor. Every scheduled time up to and including it has been started, queued or skipped. */
  through: Schema.Int,
  /** Runs that are waiting for the previous run to finish, oldest first. */
  waiting: Schema.Array(Schema.Int),
  /** Runs that must be enqueued. They are recorded before they are enqueued, so that a new master can enqueue them
   * after a failover. */
  starting: Schema.Array(Schema.Int),
  /** The scheduled time of the run that was enqueued last. */
  last: Schema.optionalKey(Schema.Int),
  runs: Schema.Int,
  skipped: Schema.Struct({ missed: Schema.Int, overlap: Schema.Int }),
  /** The most recent skips, newest first. */
  skips: Schema.Array(Skip)
})
export type Progress = typeof Progress.Type

const ScheduleRecord = Schema.Struct({
  function: Manifest.FunctionName,
  /** Increases when `at` is moved back after a clock correction. */
  generation: Schema.Int,
  /** The latest time at which the record was written. */
  at: Schema.Int,
  revision: Schema.Int,
  /** Empty once the function has no schedules. */
  schedules: Schema.Array(Progress)
})
export type ScheduleRecord = typeof ScheduleRecord.Type

export const empty = (name: Manifest.FunctionName): ScheduleRecord => ({
  function: name,
  generation: 0,
  at: 0,
  revision: 0,
  schedules: []
})

export const shortHash = (text: string): string => (hash(text) >>> 0).toString(16).padStart(8, "0")

/** Returns the record's name. The function's own name is not used, because every write to the record would then resend
 * the function to all gateways. */
export const nameOf = (name: string): Manifest.FunctionName =>
  Manifest.FunctionName.make(`${name.slice(0, 54)}-${shortHash(name)}`)

export const merge = (a: ScheduleRecord, b: ScheduleRecord): ScheduleRecord => {
  const order = a.generation - b.generation || a.at - b.at || a.revision - b.revision ||
    Order.String(kind.encode(a), kind.encode(b))
  return order >= 0 ? a : b
}

export const kind: Kind.Kind<ScheduleRecord> = Kind.make({
  name: "schedule",
  schema: ScheduleRecord,
  merge,
  isOver: ({ schedules }) => schedules.length === 0
})

/** Reads a function's record from the catalog. */
export const read = (state: CatalogState.CatalogState, name: string): ScheduleRecord | undefined =>
  decode(state, nameOf(name))

const decode = (state: CatalogState.CatalogState, name: string): ScheduleRecord | undefined => {
  const text = state.values.get(`${kind.name}/${name}`)?.value?.text
  return text === undefined ? undefined : Option.getOrUndefined(kind.decode(text))
}

/** Returns the function whose schedules are affected by a change to the catalog entry `name`, if there is one. The
 * entry can be a function or a value. */
export const ownerOf = (state: CatalogState.CatalogState, name: string): Manifest.FunctionName | undefined => {
  const record = CatalogState.get(state, name)
  const live = record && CatalogState.current(record, Manifest.live)
  if (record && live && CatalogState.manifestOf(record, live.version)?.options?.schedules) return record.name
  return [decode(state, name), read(state, name)].find((progress) => progress?.schedules.length)?.function
}
