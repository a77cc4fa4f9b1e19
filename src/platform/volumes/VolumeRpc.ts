/** The RPCs for volumes and their snapshots. They require feature level 3. */
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import { NoCopy } from "../catalog/CatalogRpc.ts"
import * as Manifest from "../functions/Manifest.ts"
import { Reason, Snapshot } from "./VolumeRecord.ts"

/** A volume operation failed, and no data was deleted or replaced. After `unavailable`, a retry may succeed. */
export class VolumeError extends Schema.TaggedError<VolumeError>()("VolumeError", {
  reason: Schema.Literals(["bad-request", "no-volume", "too-large", "unavailable", "volume-failed"]),
  message: Schema.String
}) {}

export const failed = (message: string): VolumeError => new VolumeError({ reason: "volume-failed", message })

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
    from: Schema.optionalKey(Schema.Struct({ snapshot: Snapshot, paths, holder: Schema.String }))
  }),
  /** Writes a snapshot to a new copy, which is not used until the volume's record names it. */
  Schema.TaggedStruct("Install", {
    name,
    id: Schema.String.check(Schema.isPattern(/^[0-9a-f]{16}$/)),
    generation: Schema.Int,
    paths,
    index: Manifest.Digest,
    holder: Schema.String
  }),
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
  Rpc.make("VolumeBlob", { payload: { digest: Manifest.Digest }, success: RpcSchema.Stream(Schema.Uint8Array, NoCopy) })
) {}
