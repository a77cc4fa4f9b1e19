/** The cluster's choice of engine for the key-value store, and the move that is under way. PURE. */
import * as Schema from "effect/Schema"
import * as Kind from "../../catalog/Kind.ts"

export const Name = Schema.Literals(["embedded", "postgres"])
export type Name = typeof Name.Type

/** `url` is sealed with the cluster key. `identity` tells the tables from a dump of them. */
export const Database = Schema.Struct({
  label: Schema.String,
  url: Schema.String,
  identity: Schema.optional(Schema.String)
})
export type Database = typeof Database.Type

export const Progress = Schema.Struct({
  phase: Schema.Literals(["preparing", "copying", "verifying"]),
  keys: Schema.Finite,
  totalKeys: Schema.Finite
})
export type Progress = typeof Progress.Type

export const EngineRecord = Schema.Struct({
  engine: Name,
  database: Schema.optional(Database),
  /** Tells this store's tables from another cluster's. */
  store: Schema.String,
  /** The pass of ordinary requests; see `Gate`. */
  pass: Schema.String,
  /** Counts the moves that have begun. */
  generation: Schema.Finite,
  revision: Schema.Finite,
  /** A move to the other engine, with the pass for afterward. */
  move: Schema.optional(Schema.Struct({ pass: Schema.String, progress: Progress })),
  /** Why the latest move is being canceled, or was. */
  failure: Schema.optional(Schema.String),
  /** Whether the other engine still has data. */
  hasLeftover: Schema.Boolean
})
export type EngineRecord = typeof EngineRecord.Type

export const initial: EngineRecord = {
  engine: "embedded",
  store: "",
  pass: "",
  generation: 0,
  revision: 0,
  hasLeftover: false
}

export const other = (name: Name): Name => name === "embedded" ? "postgres" : "embedded"

export const recordName = "engine"

const compare = (a: EngineRecord, b: EngineRecord): number =>
  a.generation - b.generation || Number(a.move === undefined) - Number(b.move === undefined) ||
  a.revision - b.revision || (JSON.stringify(a) > JSON.stringify(b) ? 1 : -1)

export const kind: Kind.Kind<EngineRecord> = Kind.make({
  name: "kvengine",
  schema: EngineRecord,
  merge: (a, b) => compare(a, b) > 0 ? a : b
})
