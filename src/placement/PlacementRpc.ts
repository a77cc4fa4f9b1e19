/** The RPCs for reading a peer's load and starting instances on it. They require feature level 1. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as Manifest from "../functions/Manifest.ts"
import { startReasons } from "../functions/protocol/Executor.ts"
import { CurrentDomains, unavailable } from "../functions/StartupCheck.ts"
import * as LocalGateway from "./LocalGateway.ts"
import * as TaskStatus from "./TaskStatus.ts"

const Reserved = Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))

const NodeLoad = Schema.Struct({
  spareCores: Schema.Finite,
  freeMb: Schema.Finite,
  totalMb: Schema.Finite,
  instances: Schema.Int,
  maxInstances: Schema.Int,
  isFull: Schema.Boolean,
  reserved: Reserved,
  sizes: Schema.optionalKey(Schema.Array(Schema.Tuple([Schema.String, Schema.Finite]))),
  pools: Schema.Array(Schema.Struct({
    name: Schema.String,
    version: Schema.String,
    instances: Schema.Int,
    inflight: Schema.Int,
    queued: Schema.Int,
    utilization: Schema.Finite,
    queueMs: Schema.Finite,
    isActive: Schema.Boolean
  }))
})

export class PlacementRpc extends RpcGroup.make(
  Rpc.make("PlacementLoad", { success: Schema.NullOr(NodeLoad) }),
  /** Starts a version, which may not be in the catalog yet. `holder` names a node from which the bundle can be
   * fetched. */
  Rpc.make("PlacementStart", {
    payload: {
      manifest: Manifest.Manifest,
      instances: Schema.Int,
      holder: Schema.String,
      isPrewarm: Schema.optionalKey(Schema.Boolean),
      domains: Schema.optionalKey(Schema.Array(Schema.String))
    },
    success: Schema.Union([
      Schema.TaggedStruct("Started", {
        tookMs: Schema.Finite,
        warnings: Schema.optionalKey(Schema.Array(Schema.String))
      }),
      Schema.TaggedStruct("NotStarted", {
        reason: Schema.Literals(startReasons),
        message: Schema.String,
        lines: Schema.Array(Schema.String),
        tookMs: Schema.Finite
      })
    ])
  }),
  /** Sets how many instances of each function the node must keep running, replacing its previous reservations. */
  Rpc.make("PlacementReserve", { payload: { reserved: Reserved } }),
  /** Whether the node has extracted a bundle that has many files. Requires feature level 2. */
  Rpc.make("PlacementHasFiles", { payload: { bundle: Schema.String }, success: Schema.Boolean }),
  /** Reports a function's tasks on the node. Requires feature level 2, as does `PlacementRestart`. */
  Rpc.make("PlacementTasks", { payload: { name: Schema.String }, success: TaskStatus.Status }),
  Rpc.make("PlacementRestart", { payload: { name: Schema.String }, success: TaskStatus.Restarted })
) {}

export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof PlacementRpc>>, never, CatalogNode> = PlacementRpc
  .toLayer(Effect.gen(function*() {
    const { assets, bundles } = yield* CatalogNode
    const gateway = yield* LocalGateway.current
    return PlacementRpc.of({
      PlacementLoad: () => gateway.load,
      // Fetch the code first, so that a full disk or an unsupported platform is not blamed on the function.
      PlacementStart: ({ domains = [], holder, instances, isPrewarm, manifest }) =>
        Effect.matchEffect(Effect.andThen(bundles.ensure(manifest.bundle, holder), assets.open(manifest.bundle)), {
          onSuccess: () =>
            Effect.provideService(gateway.start(manifest, instances, isPrewarm), CurrentDomains, domains),
          onFailure: ({ detail }) => Effect.succeed(unavailable(detail))
        }),
      PlacementReserve: ({ reserved }) => gateway.reserve(reserved),
      PlacementHasFiles: ({ bundle }) => Effect.sync(() => assets.hasLarge(bundle)),
      PlacementTasks: ({ name }) => Effect.sync(() => gateway.tasks.status(name)),
      PlacementRestart: ({ name }) => gateway.tasks.restart(name)
    })
  }))
