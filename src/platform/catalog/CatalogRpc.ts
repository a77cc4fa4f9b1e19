/** The catalog's node-to-node RPCs and their errors.
 *
 * Different releases share these schemas, so the only allowed change is adding an optional field. Invariants: R1
 * (messages from a lower reign are rejected), R4 (an acknowledged write survives a crash of all nodes). */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { LowerReign, Malformed, NotMaster } from "../../library/cluster/ClusterError.ts"
import * as Reign from "../../library/cluster/election/Reign.ts"
import * as Aliases from "./Aliases.ts"
import { CatalogRecord, FunctionRecord } from "./CatalogState.ts"
import * as Kind from "./Kind.ts"
import { Outcome, Snapshot } from "./Snapshot.ts"

/** Chunk size for bundle transfers, well below the frame size limit. */
export const chunkBytes = 256 * 1024
/** Maximum asset parts per `CatalogKeep` request. */
export const maxKept = 8
/** The maximum number of bundles per `CatalogInventory` request. */
export const maxInventory = 2048
/** Maximum records per push. */
export const maxPushed = 16

/** A write did not reach enough disks in time and was aborted. Retrying is safe. */
export class NotDurable extends Schema.TaggedError<NotDurable>()("NotDurable", {
  name: Schema.String,
  copies: Schema.Finite,
  needed: Schema.Finite,
  detail: Schema.String
}) {
  override get message(): string {
    return `${this.name} was written to disk on only ${this.copies} of the ${this.needed} required nodes: ${this.detail}`
  }
}

/** A write was acknowledged with only `copies` of the usual `target` copies, because other disks refused it. */
export const Shortfall = Schema.Struct({ copies: Schema.Int, target: Schema.Int })
export type Shortfall = typeof Shortfall.Type

/** The request was invalid and nothing was changed. Correct it before retrying. */
export class Invalid extends Schema.TaggedError<Invalid>()("Invalid", { detail: Schema.String }) {
  override get message(): string {
    return this.detail
  }
}

/** A compare-and-swap failed because of a concurrent write. Nothing was changed. Retry with the current value. */
export class Changed extends Schema.TaggedError<Changed>()("Changed", {
  /** The current record. */
  record: Schema.optionalKey(CatalogRecord)
}) {}

/** The function or version was not found. If `unavailable` is set, the node could not confirm this with its peers,
 * so a retry may succeed. */
export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {
  name: Schema.String,
  unavailable: Schema.Boolean
}) {}

/** A node could not store or supply a file or a change. The node's state is unchanged, and the request may succeed
 * on another node. */
export class NoCopy extends Schema.TaggedError<NoCopy>()("NoCopy", {
  detail: Schema.String,
  /** Set if the disk write failed. */
  disk: Schema.optionalKey(Schema.Boolean),
  /** Set if a node that might have the bundle did not respond. */
  transient: Schema.optionalKey(Schema.Boolean)
}) {}

/** A version does not exist or is still in use. Nothing was changed, and `detail` explains how to proceed. */
export class NotErased extends Schema.TaggedError<NotErased>()("NotErased", {
  reason: Schema.Literals(["no-version", "in-use"]),
  detail: Schema.String
}) {
  override get message(): string {
    return this.detail
  }
}

export const Draft = Schema.Struct({
  name: Manifest.Manifest.fields.name,
  bundle: Manifest.Manifest.fields.bundle,
  size: Manifest.Manifest.fields.size,
  limits: Manifest.Manifest.fields.limits,
  env: Manifest.Manifest.fields.env,
  options: Manifest.Manifest.fields.options
})

/** A compare-and-swap write. `over` is the expected current stamp, and is omitted if the value must not exist yet. */
export const Put = Schema.Struct({
  kind: Kind.Name,
  name: Manifest.FunctionName,
  text: Kind.Value.fields.text,
  over: Schema.optionalKey(Aliases.Stamp)
})
export type Put = typeof Put.Type

/** The nodes that have a warm instance of a version. */
export const Warm = Schema.Struct({ version: Schema.String, nodes: Schema.Array(Schema.String) })
export type Warm = typeof Warm.Type

/** The master's epoch, as known to the caller. A request from an earlier epoch is rejected, because the caller has
 * since retried with another master. */
const epochField = { epoch: Schema.optionalKey(Schema.Finite) }

export class CatalogRpc extends RpcGroup.make(
  /** Asks the master to create a version and move the alias to it. `holder` names a node that has the bundle. */
  Rpc.make("CatalogDeploy", {
    payload: {
      draft: Draft,
      alias: Manifest.Alias,
      holder: Schema.String,
      /** The expected stamp of the alias's current move. */
      over: Schema.optionalKey(Aliases.Stamp),
      /** Backdates the move to this sequence number. */
      asOf: Schema.optionalKey(Schema.Int),
      /** Set if the move is not a rollback. */
      isDeploy: Schema.optionalKey(Schema.Boolean),
      /** The version that a rollback of the live alias returns to, if the draft has other variables. */
      returnsTo: Schema.optionalKey(Manifest.Digest),
      by: Schema.optionalKey(Aliases.Token),
      ...epochField
    },
    success: Manifest.Manifest,
    error: Schema.Union([NotMaster, NotDurable, Invalid])
  }),
  /** Asks the master to remove a function. */
  Rpc.make("CatalogRemove", {
    payload: { name: Manifest.FunctionName, ...epochField },
    error: Schema.Union([NotMaster, NotDurable, NotFound])
  }),
  /** Asks the master to erase the version with this prefix, and returns the full version. */
  Rpc.make("CatalogErase", {
    payload: { name: Manifest.FunctionName, prefix: Schema.String, ...epochField },
    success: Schema.String,
    error: Schema.Union([NotMaster, NotDurable, NotFound, NotErased, Invalid])
  }),
  /** Asks the master to remove an alias. */
  Rpc.make("CatalogRemoveAlias", {
    payload: { name: Manifest.FunctionName, alias: Manifest.Alias, ...epochField },
    error: Schema.Union([NotMaster, NotDurable, NotFound, NotErased, Invalid])
  }),
  /** Asks the master to restore a function from a backup. `holder` names a node that has the function's bundles. */
  Rpc.make("CatalogRestore", {
    payload: { snapshot: Snapshot, overwrite: Schema.Boolean, holder: Schema.String, ...epochField },
    success: Outcome,
    error: Schema.Union([NotMaster, NotDurable, Invalid])
  }),
  /** Asks the master to compare and swap a value. */
  Rpc.make("CatalogPut", {
    payload: { ...Put.fields, ...epochField },
    success: CatalogRecord,
    error: Schema.Union([NotMaster, NotDurable, Changed])
  }),
  /** Asks the master whether its latest write fell short. */
  Rpc.make("CatalogShortfall", { success: Schema.NullOr(Shortfall) }),
  /** Returns the milliseconds since the node's transfers last made progress, or null. */
  Rpc.make("CatalogProgress", { success: Schema.NullOr(Schema.Finite) }),
  /** Stores a change and its bundle without making the change visible. Sent by the master. */
  Rpc.make("CatalogPrepare", {
    payload: { reign: Reign.Wire, change: CatalogRecord, holder: Schema.String },
    error: Schema.Union([LowerReign, Malformed, NoCopy])
  }),
  /** Delivers new records from the master. */
  Rpc.make("CatalogPush", {
    payload: { reign: Reign.Wire, records: Schema.Array(CatalogRecord).check(Schema.isMaxLength(maxPushed)) },
    error: Schema.Union([LowerReign, Malformed])
  }),
  /** Asks the master to commit a change prepared in an earlier reign, unless it was aborted. */
  Rpc.make("CatalogPromote", { payload: { change: CatalogRecord }, error: Schema.Union([NotMaster, NotDurable]) }),
  /** Compares catalog digests and returns the receiver's number of pending changes. */
  Rpc.make("CatalogCompare", {
    payload: { whole: Schema.String },
    success: Schema.Struct({ same: Schema.Boolean, prepared: Schema.Finite })
  }),
  /** Returns the digest of the catalog and of each bucket. */
  Rpc.make("CatalogDigest", {
    success: Schema.Struct({ whole: Schema.String, buckets: Schema.Array(Schema.String) })
  }),
  /** Streams the records in `buckets`, except those whose digest matches `known`. */
  Rpc.make("CatalogRecords", {
    payload: {
      buckets: Schema.Array(Schema.Finite),
      known: Schema.Record(Schema.String, Schema.String),
      /** Always true. Without it, 0.11.0 leaves out secrets, tokens and every other value. */
      values: Schema.optionalKey(Schema.Boolean)
    },
    success: RpcSchema.Stream(CatalogRecord, Schema.Never)
  }),
  /** Streams the receiver's pending changes. */
  Rpc.make("CatalogPrepared", { success: RpcSchema.Stream(CatalogRecord, Schema.Never) }),
  Rpc.make("CatalogLookup", {
    payload: { name: Schema.String },
    success: Schema.Struct({ record: Schema.optionalKey(FunctionRecord) })
  }),
  /** Merges records and responds once the receiver's gateway has applied them. */
  Rpc.make("CatalogFollow", {
    payload: { records: Schema.Array(CatalogRecord).check(Schema.isMaxLength(maxPushed)) }
  }),
  /** Passes records on to the nodes in `to`, as `CatalogPush` if `reign` is set and as `CatalogFollow` otherwise.
   * Returns the nodes that did not confirm. */
  Rpc.make("CatalogRelay", {
    payload: {
      reign: Schema.optionalKey(Reign.Wire),
      records: Schema.Array(CatalogRecord).check(Schema.isMaxLength(maxPushed)),
      to: Schema.Array(Schema.String)
    },
    success: Schema.Array(Schema.String)
  }),
  /** Streams the routing table. Used by worker nodes, which know only their own instances. */
  Rpc.make("CatalogWarm", { success: RpcSchema.Stream(Warm, Schema.Never) }),
  /** Returns the number of entries in the routing table. */
  Rpc.make("CatalogRoutes", { success: Schema.Finite }),
  /** Stores durable copies of asset parts, fetching them from `holder`. */
  Rpc.make("CatalogKeep", {
    payload: { digests: Schema.Array(Manifest.Digest).check(Schema.isMaxLength(maxKept)), holder: Schema.String },
    error: NoCopy
  }),
  /** Returns the receiver's replication status. If `audit` is set, the receiver first checks that its files still
   * exist. */
  Rpc.make("CatalogSummary", {
    payload: { audit: Schema.Boolean },
    success: Schema.Struct({
      /** The digest of the node's records. */
      whole: Schema.String,
      /** Whether the node has every bundle that its records reference. */
      complete: Schema.Boolean,
      leaving: Schema.Boolean,
      problem: Schema.optionalKey(Schema.String)
    })
  }),
  /** Returns the bundles in `digests` that the receiver has on disk, complete with their assets. */
  Rpc.make("CatalogInventory", {
    payload: { digests: Schema.Array(Manifest.Digest).check(Schema.isMaxLength(maxInventory)) },
    success: Schema.Array(Manifest.Digest)
  }),
  /** Asks the receiver to copy a bundle from `holder`, a node that is leaving or restoring a backup. If `digest` is
   * omitted, the receiver copies the holder's catalog records instead. */
  Rpc.make("CatalogAdopt", {
    payload: { holder: Schema.String, digest: Schema.optionalKey(Manifest.Digest) },
    error: NoCopy
  }),
  /** Streams a bundle or an asset part. */
  Rpc.make("CatalogBundle", {
    payload: { digest: Manifest.Digest },
    success: RpcSchema.Stream(Schema.Uint8Array, NoCopy)
  })
) {}
