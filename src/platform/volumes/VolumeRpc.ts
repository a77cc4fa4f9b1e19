/** The RPCs for volumes and their snapshots. */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { NoCopy } from "../catalog/CatalogRpc.ts"
import { Reason, Snapshot } from "./VolumeRecord.ts"
import { Settings } from "./VolumeSettings.ts"

/** A volume operation failed, and no data was deleted or replaced. After `unavailable`, a retry may succeed. */
export class VolumeError extends Schema.TaggedError<VolumeError>()("VolumeError", {
  reason: Schema.Literals(["bad-request", "no-volume", "too-large", "unavailable", "volume-failed"]),
  message: Schema.String,
  /** Set with `too-large`, if a snapshot has saved everything except the changes to R2 buckets. */
  hasSavedDatabases: Schema.optionalKey(Schema.Literal(true)),
  /** Set if a disk lacks the space. */
  isFull: Schema.optionalKey(Schema.Literal(true))
}) {}

export const failed = (message: string): VolumeError => new VolumeError({ reason: "volume-failed", message })

export const full = (message: string): VolumeError =>
  new VolumeError({ reason: "volume-failed", message, isFull: true })

export const maxBatchBlobs = 32

const id = Schema.String.check(Schema.isPattern(/^[0-9a-f]{16}$/))
const name = Manifest.FunctionName
const paths = Schema.Array(Schema.String)

/** Wherever it appears, `holder` names a node that has the files. */
export const Command = Schema.Union([
  /** Creates the volume on the receiver, or adds the version's new paths to the volume that it has. */
  Schema.TaggedStruct("Prepare", { manifest: Manifest.Manifest, holder: Schema.String }),
  Schema.TaggedStruct("Snapshot", { name, reason: Reason }),
  /** Puts the volume on the node `to`, with the content of `from` or else with its current content. The receiver is the
   * volume's node if that is running. */
  Schema.TaggedStruct("Replace", {
    name,
    to: Schema.String,
    from: Schema.optionalKey(
      Schema.Struct({ snapshot: Snapshot, paths, holder: Schema.String, settings: Schema.optionalKey(Settings) })
    )
  }),
  /** Writes a snapshot to a new copy, which is not used until the volume's record names it. */
  Schema.TaggedStruct("Install", {
    name,
    id,
    generation: Schema.Int,
    paths,
    index: Manifest.Digest,
    holder: Schema.String,
    /** Leaves the copy unfinished, so that another `Install` can update it. */
    isDraft: Schema.optionalKey(Schema.Boolean),
    /** The snapshot that the draft has. */
    base: Schema.optionalKey(Manifest.Digest)
  }),
  /** Deletes a draft. */
  Schema.TaggedStruct("Discard", { name, id }),
  /** Changes some of a volume's settings. */
  Schema.TaggedStruct("Configure", { name, settings: Settings }),
  /** Stores a blob for a node whose disk is full. */
  Schema.TaggedStruct("Put", { bytes: Schema.Uint8Array }),
  /** Returns the indexes of the snapshots that the receiver has completely, instead of warnings. */
  Schema.TaggedStruct("Holds", { indexes: Schema.Array(Manifest.Digest) }),
  /** Stores snapshots. */
  Schema.TaggedStruct("Keep", { indexes: Schema.Array(Manifest.Digest), holder: Schema.String })
])
export type Command = typeof Command.Type

export class VolumeRpc extends RpcGroup.make(
  /** Returns warnings. */
  Rpc.make("VolumeCommand", {
    payload: { command: Command },
    success: Schema.Array(Schema.String),
    error: VolumeError
  }),
  Rpc.make("VolumeBlob", {
    payload: { digest: Manifest.Digest },
    success: RpcSchema.Stream(Schema.Uint8Array, NoCopy)
  }),
  /** Streams several blobs. See `BlobBatch`. */
  Rpc.make("VolumeBlobs", {
    payload: { digests: Schema.Array(Manifest.Digest).check(Schema.isMaxLength(maxBatchBlobs)) },
    success: RpcSchema.Stream(Schema.Uint8Array, Schema.Never)
  }),
  /** Streams a volume's current files as a tar archive, without keeping a snapshot. */
  Rpc.make("VolumeExport", { payload: { name }, success: RpcSchema.Stream(Schema.Uint8Array, VolumeError) })
) {}
