/** What the catalogs of two nodes say to each other, as Effect RPC on a control connection.
 *
 * Job: the calls, their payloads and their typed failures. Bundles travel as streams of pieces of at most
 * `pieceBytes`, always pulled by the node that needs them; records travel one by one.
 * Boundary: what a call does is in `CatalogHandlers`. Control messages (`CatalogPrepare`, `CatalogPush`) carry the
 * reign they are sent under; reads and offers do not need one. The schemas are part of the protocol between releases:
 * fields are only added, as optional ones. Invariants: R1, R4. */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import { LowerReign, Malformed, NotMaster } from "../cluster/ClusterError.ts"
import * as Reign from "../cluster/state/Reign.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as Aliases from "./Aliases.ts"
import { CatalogRecord, FunctionRecord } from "./CatalogState.ts"
import { FeatureUnavailable } from "./FeatureGate.ts"
import * as Kind from "./Kind.ts"
import { Outcome, Snapshot } from "./Snapshot.ts"

/** Bytes of a bundle in one message, well below the largest frame. */
export const pieceBytes = 256 * 1024
/** Parts of files in one request to keep them. */
export const maxKept = 8
/** Bundles in one inventory request. */
export const maxInventory = 2048
/** Records in one push. */
export const maxPushed = 16

/** A write did not reach enough disks in time. Fault: too few reachable nodes, or their disks. State: unchanged.
 * Retry: safe. */
export class NotDurable extends Schema.TaggedError<NotDurable>()("NotDurable", {
  name: Schema.String,
  copies: Schema.Finite,
  needed: Schema.Finite,
  detail: Schema.String
}) {
  override get message(): string {
    return `${this.name} was stored on only ${this.copies} of the ${this.needed} required disks: ${this.detail}`
  }
}

/** What was to be deployed or removed is not acceptable. Fault: the caller's. State: unchanged. Retry: useless. */
export class Invalid extends Schema.TaggedError<Invalid>()("Invalid", { detail: Schema.String }) {
  override get message(): string {
    return this.detail
  }
}

/** A value was written by somebody else meanwhile. Fault: nobody's. State: unchanged. Retry: from the value as it is. */
export class Changed extends Schema.TaggedError<Changed>()("Changed", {
  /** as it is */
  record: Schema.optionalKey(CatalogRecord)
}) {}

/** No function or version of that name. Fault: the caller's, unless `unavailable`: then nobody who would know answered.
 * State: unchanged. Retry: if `unavailable`. */
export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {
  name: Schema.String,
  unavailable: Schema.Boolean
}) {}

/** A node could not take its copy of a write, or has no such bundle. Fault: its disk, or the way to the bundle. State:
 * unchanged there. Retry: at another node. */
export class NoCopy extends Schema.TaggedError<NoCopy>()("NoCopy", {
  detail: Schema.String,
  /** It is the disk that refused. */
  disk: Schema.optionalKey(Schema.Boolean),
  /** A node that may have the bundle did not respond. */
  transient: Schema.optionalKey(Schema.Boolean)
}) {}

/** A version does not exist or is still in use. State: unchanged. Retry: after following the advice in `detail`. */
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
  env: Manifest.Manifest.fields.env
})

/** A value to write, in place of the one of the write `over`; without it, of none. */
export const Put = Schema.Struct({
  kind: Kind.Name,
  name: Manifest.FunctionName,
  text: Kind.Value.fields.text,
  over: Schema.optionalKey(Aliases.Stamp)
})
export type Put = typeof Put.Type

/** The nodes that have a version warm. */
export const Warm = Schema.Struct({ version: Schema.String, nodes: Schema.Array(Schema.String) })
export type Warm = typeof Warm.Type

/** The epoch of the reign in which the master was asked. A question that comes late, when it reigns anew, is refused: whoever asked
 * has asked another master meanwhile. Nodes of older releases do not tell it. */
const asked = { epoch: Schema.optionalKey(Schema.Finite) }

export class CatalogRpc extends RpcGroup.make(
  /** To the master: make a version of this and move the alias to it. `holder` has the bundle. */
  Rpc.make("CatalogDeploy", {
    payload: {
      draft: Draft,
      alias: Manifest.Alias,
      holder: Schema.String,
      /** only if the alias was moved by this write last; a master of release 0.1.0 does not look */
      over: Schema.optionalKey(Aliases.Stamp),
      /** the sequence to backdate the move to; masters before 0.3.0 ignore it */
      asOf: Schema.optionalKey(Schema.Int),
      ...asked
    },
    success: Manifest.Manifest,
    error: Schema.Union([NotMaster, NotDurable, Invalid])
  }),
  /** To the master. */
  Rpc.make("CatalogRemove", {
    payload: { name: Manifest.FunctionName, ...asked },
    error: Schema.Union([NotMaster, NotDurable, NotFound])
  }),
  /** To the master, from feature level 1: erase the version with this prefix. Returns the full version. */
  Rpc.make("CatalogErase", {
    payload: { name: Manifest.FunctionName, prefix: Schema.String, ...asked },
    success: Schema.String,
    error: Schema.Union([NotMaster, NotDurable, NotFound, NotErased, Invalid, FeatureUnavailable])
  }),
  /** Asks the master to restore a function from a backup. `holder` has its bundles. Since 0.3.0. */
  Rpc.make("CatalogRestore", {
    payload: { snapshot: Snapshot, overwrite: Schema.Boolean, holder: Schema.String, ...asked },
    success: Outcome,
    error: Schema.Union([NotMaster, NotDurable, Invalid])
  }),
  /** To the master: write this value, if the present one is of the write `over`. Nodes of release 0.1.0 have no values. */
  Rpc.make("CatalogPut", {
    payload: { ...Put.fields, ...asked },
    success: CatalogRecord,
    error: Schema.Union([NotMaster, NotDurable, Changed])
  }),
  /** From the master: put this change and its bundle (which `holder` has) on your disk, but do not show it yet. */
  Rpc.make("CatalogPrepare", {
    payload: { reign: Reign.Wire, change: CatalogRecord, holder: Schema.String },
    error: Schema.Union([LowerReign, Malformed, NoCopy])
  }),
  /** From the master: these records are new. */
  Rpc.make("CatalogPush", {
    payload: { reign: Reign.Wire, records: Schema.Array(CatalogRecord).check(Schema.isMaxLength(maxPushed)) },
    error: Schema.Union([LowerReign, Malformed])
  }),
  /** To the master, from who holds a prepared change of an earlier reign: see that it takes effect, unless it failed. */
  Rpc.make("CatalogPromote", { payload: { change: CatalogRecord }, error: Schema.Union([NotMaster, NotDurable]) }),
  /** Are your records mine, and how many changes have you prepared and know neither as taken nor as failed? */
  Rpc.make("CatalogCompare", {
    payload: { whole: Schema.String },
    success: Schema.Struct({ same: Schema.Boolean, prepared: Schema.Finite })
  }),
  /** How do your records differ from mine? */
  Rpc.make("CatalogDigest", {
    success: Schema.Struct({ whole: Schema.String, buckets: Schema.Array(Schema.String) })
  }),
  /** Your records of these buckets, but for those that I have with the same digest. */
  Rpc.make("CatalogRecords", {
    payload: {
      buckets: Schema.Array(Schema.Finite),
      known: Schema.Record(Schema.String, Schema.String),
      /** Values of other kinds too; nodes of release 0.1.0 know none. */
      values: Schema.optionalKey(Schema.Boolean)
    },
    success: RpcSchema.Stream(CatalogRecord, Schema.Never)
  }),
  /** Those prepared changes. */
  Rpc.make("CatalogPrepared", { success: RpcSchema.Stream(CatalogRecord, Schema.Never) }),
  Rpc.make("CatalogLookup", {
    payload: { name: Schema.String },
    success: Schema.Struct({ record: Schema.optionalKey(FunctionRecord) })
  }),
  /** Take in these records, and answer when your gateway serves by them. Nodes of release 0.1.0 have no answer. */
  Rpc.make("CatalogFollow", {
    payload: { records: Schema.Array(CatalogRecord).check(Schema.isMaxLength(maxPushed)) }
  }),
  /** Where versions are warm, as far as you know: for a worker, whose own table has only itself. */
  Rpc.make("CatalogWarm", { success: RpcSchema.Stream(Warm, Schema.Never) }),
  /** How many entries that are. */
  Rpc.make("CatalogRoutes", { success: Schema.Finite }),
  /** Have these parts of files on your disk; `holder` has them, and counts on your copy. */
  Rpc.make("CatalogKeep", {
    payload: { digests: Schema.Array(Manifest.Digest).check(Schema.isMaxLength(maxKept)), holder: Schema.String },
    error: NoCopy
  }),
  /** Summarizes this node's disk, after checking that its files exist if `audit` is set. Since 0.3.0, like the next two. */
  Rpc.make("CatalogSummary", {
    payload: { audit: Schema.Boolean },
    success: Schema.Struct({
      /** The digest of the node's records. */
      whole: Schema.String,
      /** Whether it holds every bundle that those records need. */
      complete: Schema.Boolean,
      leaving: Schema.Boolean,
      problem: Schema.optionalKey(Schema.String)
    })
  }),
  /** Returns those of the bundles that are on this node's disk with all their assets. */
  Rpc.make("CatalogInventory", {
    payload: { digests: Schema.Array(Manifest.Digest).check(Schema.isMaxLength(maxInventory)) },
    success: Schema.Array(Manifest.Digest)
  }),
  /** Stores a bundle of `holder`, which is leaving or restoring a backup. Without a digest, stores its records. */
  Rpc.make("CatalogAdopt", {
    payload: { holder: Schema.String, digest: Schema.optionalKey(Manifest.Digest) },
    error: NoCopy
  }),
  /** A bundle, or a part of files. */
  Rpc.make("CatalogBundle", {
    payload: { digest: Manifest.Digest },
    success: RpcSchema.Stream(Schema.Uint8Array, NoCopy)
  })
) {}
