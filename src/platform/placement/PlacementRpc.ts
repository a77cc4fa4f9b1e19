/** The RPCs for reading a peer's load and starting instances on it. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Manifest from "../../contract/Manifest.ts"
import { startReasons } from "../../contract/protocol/Executor.ts"
import * as Group from "../../contract/protocol/Group.ts"
import * as TaskLink from "../../contract/protocol/TaskLink.ts"
import { unavailable } from "../../contract/StartupCheck.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import { LocalGateway } from "./LocalGateway.ts"
import { Mover } from "./Mover.ts"
import * as TaskStatus from "./TaskStatus.ts"

const Reserved = Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))

const NodeLoad = Schema.Struct({
  spareCores: Schema.Finite,
  cpuShortage: Schema.optionalKey(Schema.Finite),
  freeMb: Schema.Finite,
  platform: Schema.optionalKey(Schema.String),
  spareMb: Schema.Finite,
  totalMb: Schema.Finite,
  instances: Schema.Int,
  maxInstances: Schema.Int,
  isFull: Schema.Boolean,
  reserved: Reserved,
  sizes: Schema.optionalKey(Schema.Array(Schema.Tuple([Schema.String, Schema.Finite]))),
  unstarted: Schema.optionalKey(Schema.Array(Schema.Struct({ name: Schema.String, version: Schema.String }))),
  stopping: Schema.optionalKey(Schema.Array(Schema.String)),
  rotated: Schema.optionalKey(Schema.Array(Schema.String)),
  separations: Schema.optionalKey(Schema.Array(Schema.Struct({
    name: Schema.String,
    version: Schema.String,
    group: Schema.String,
    cause: Schema.Literals(Group.causes),
    detail: Schema.String
  }))),
  pools: Schema.Array(Schema.Struct({
    name: Schema.String,
    version: Schema.String,
    instances: Schema.Int,
    inflight: Schema.Int,
    queued: Schema.Int,
    utilization: Schema.Finite,
    queueMs: Schema.Finite,
    isActive: Schema.Boolean,
    outdated: Schema.optionalKey(Schema.Int)
  }))
})

const TaskUpdate = Schema.Union([
  Schema.TaggedStruct("Started", {}),
  Schema.TaggedStruct("Output", { stream: Schema.Literals(["stdout", "stderr"]), data: Schema.Uint8Array }),
  Schema.TaggedStruct("Exit", {
    kind: Schema.Literals(["exited", "timeout", "stopped", "failed"]),
    code: Schema.Int,
    message: Schema.String,
    warning: Schema.optionalKey(Schema.String),
    isMasked: Schema.optionalKey(Schema.Boolean),
    isExposed: Schema.optionalKey(Schema.Boolean),
    inputRead: Schema.optionalKey(Schema.Int)
  })
])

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
        exitCode: Schema.optionalKey(Schema.NullOr(Schema.Finite)),
        lines: Schema.Array(Schema.String),
        tookMs: Schema.Finite
      })
    ])
  }),
  /** Sets how many instances of each function the node must keep running, replacing its previous reservations. */
  Rpc.make("PlacementReserve", { payload: { reserved: Reserved } }),
  /** Asks the node to move a few of its functions to `receiver`, and returns how many it has tried to move. */
  Rpc.make("PlacementDonate", { payload: { receiver: Schema.String, joinedMs: Schema.Finite }, success: Schema.Int }),
  /** Whether the node has extracted a bundle that has many files. */
  Rpc.make("PlacementHasFiles", { payload: { bundle: Schema.String }, success: Schema.Boolean }),
  /** See `UnsavedData.Search`. */
  Rpc.make("PlacementUnsaved", {
    payload: { version: Schema.String, except: Schema.Array(Schema.String) },
    success: Schema.Array(Schema.String)
  }),
  /** Reports a function's tasks on the node. */
  Rpc.make("PlacementTasks", { payload: { name: Schema.String }, success: TaskStatus.Status }),
  Rpc.make("PlacementRestart", { payload: { name: Schema.String }, success: TaskStatus.Restarted }),
  /** Runs a command until it exits or the stream is interrupted. */
  Rpc.make("PlacementRun", {
    payload: {
      manifest: Manifest.Manifest,
      holder: Schema.String,
      isStreamed: Schema.Boolean,
      command: Schema.UndefinedOr(Schema.String),
      timeoutMs: Schema.optional(Schema.Finite),
      label: Schema.optional(Schema.String),
      callId: Schema.optional(Schema.String),
      input: Schema.optional(Schema.String),
      isTerminal: Schema.optional(Schema.Boolean),
      unmasked: Schema.optional(Schema.Array(Schema.Literals(["stdout", "stderr"])))
    },
    success: RpcSchema.Stream(TaskUpdate, Schema.Never)
  }),
  Rpc.make("PlacementInput", { payload: { input: Schema.String, data: Schema.Uint8Array }, success: Schema.Boolean })
) {}

export const layer: Layer.Layer<
  Rpc.ToHandler<RpcGroup.Rpcs<typeof PlacementRpc>>,
  never,
  CatalogNode | LocalGateway | Mover
> = PlacementRpc
  .toLayer(Effect.gen(function*() {
    const { assets, bundles } = yield* CatalogNode
    const gateway = yield* LocalGateway
    const { donate } = yield* Mover
    return PlacementRpc.of({
      PlacementLoad: () => gateway.load,
      // Fetch the code first, so that a full disk or an unsupported platform is not blamed on the function.
      PlacementStart: ({ domains = [], holder, instances, isPrewarm, manifest }) =>
        Effect.matchEffect(Effect.andThen(bundles.ensure(manifest.bundle, holder), assets.open(manifest.bundle)), {
          onSuccess: () => gateway.start({ manifest, instances, isPrewarm: isPrewarm ?? false, domains }),
          onFailure: ({ detail }) => Effect.succeed(unavailable(detail))
        }),
      PlacementReserve: ({ reserved }) => gateway.reserve(reserved),
      PlacementDonate: donate,
      PlacementHasFiles: ({ bundle }) => Effect.sync(() => assets.hasLarge(bundle)),
      PlacementUnsaved: (search) => gateway.findUnsaved(search),
      PlacementTasks: ({ name }) => Effect.sync(() => gateway.tasks.status(name)),
      PlacementRestart: ({ name }) => gateway.tasks.restart(name),
      PlacementRun: ({ holder, ...run }) =>
        Stream.callback<typeof TaskUpdate.Type>((updates) =>
          bundles.ensure(run.manifest.bundle, holder).pipe(
            Effect.andThen(gateway.tasks.run({ _tag: "Run", ...run }, (_) => Effect.asVoid(Queue.offer(updates, _)))),
            Effect.catch(({ detail }) => Effect.succeed(TaskLink.failed(`could not start: ${detail}`))),
            Effect.flatMap((exit) => Queue.offer(updates, { _tag: "Exit", ...exit })),
            Effect.andThen(Queue.end(updates)),
            Effect.forkScoped
          ), { bufferSize: 4 }),
      PlacementInput: (input) => gateway.tasks.write(input)
    })
  }))
