/** The RPCs that `shoal doctor` uses to examine another node. Nodes older than 0.3.0 do not support them. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Problems from "../../../library/cluster/Problems.ts"
import type * as Facts from "./Facts.ts"

/** The size of the echo payload, which is large enough to fill several packets even on a network with jumbo frames. */
export const echoBytes = 32 * 1024

export const notExposed: Facts.Exposure = { isIsolated: false, isPublic: false }

export const Exposure = Context.Reference<Facts.Exposure>("shoal/admin/doctor/Exposure", {
  defaultValue: () => notExposed
})

/** The most links that a node tests for another node. */
export const maxTargets = 16

/** This node's shared settings, from `SharedSettings.describe`. */
export const Settings = Context.Reference<Readonly<Record<string, string>>>("shoal/admin/doctor/Settings", {
  defaultValue: () => ({})
})

const Checkup = Schema.Struct({
  problems: Schema.Array(Problems.Problem),
  settings: Schema.Record(Schema.String, Schema.String)
})

export class ProbeRpc extends RpcGroup.make(
  /** Echoes `padding` back to the caller, so that full-size packets travel in both directions. */
  Rpc.make("ProbeEcho", {
    payload: { padding: Schema.String.check(Schema.isMaxLength(echoBytes)) },
    success: Schema.String
  }),
  /** Returns the free bytes in the data directory, or null if the operating system does not report them. */
  Rpc.make("ProbeDisk", { success: Schema.NullOr(Schema.Finite) }),
  /** Returns the node's ongoing failures. Since 0.4.0. */
  Rpc.make("ProbeProblems", { success: Schema.Array(Problems.Problem) }),
  Rpc.make("ProbeExposure", { success: Schema.Struct({ isIsolated: Schema.Boolean, isPublic: Schema.Boolean }) }),
  /** Makes the node examine its resources, and its links to `targets`. Since 0.5.0. */
  Rpc.make("ProbeCheckup", {
    payload: { targets: Schema.Array(Schema.String).check(Schema.isMaxLength(maxTargets)) },
    success: Checkup
  })
) {}

export const layer = (
  freeBytes: Effect.Effect<number | null>,
  examine: (targets: ReadonlyArray<string>) => Effect.Effect<typeof Checkup.Type>
): Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof ProbeRpc>>> =>
  ProbeRpc.toLayer(ProbeRpc.of({
    ProbeEcho: ({ padding }) => Effect.succeed(padding),
    ProbeDisk: () => freeBytes,
    ProbeProblems: () => Problems.list,
    ProbeExposure: () => Exposure,
    ProbeCheckup: ({ targets }) => examine(targets)
  }))
