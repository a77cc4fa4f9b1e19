/** Hands the master role, and the application's state, to a successor. Builds on `Roles.layer` or `Node.layer`.
 *
 * `layer` transfers the role on request. `layerState` and `layerMap` provide replicated state that follows the role. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { ClusterManager } from "./ClusterManager.ts"
import { Handover } from "./handover/HandoverService.ts"
import * as RunningManager from "./RunningManager.ts"

export type { Loss } from "../replicated/Holder.ts"
export { InvalidEntry } from "../replicated/MapCodec.ts"
export type { Change, MapEvent } from "../replicated/MapReads.ts"
export type { WriteOptions } from "../replicated/MapWrites.ts"
export { NoCopy } from "../replicated/Reader.ts"
export {
  layerMap,
  layerState,
  type MapOptions,
  type Readiness,
  type ReplicatedMap,
  type ReplicatedState,
  type ReplicationOptions,
  type SharedMap,
  type SharedState,
  type State,
  type StateOptions
} from "../replicated/Replicated.ts"
export { InDoubt } from "./ClusterError.ts"
export { Busy, type HandedOver, Handover, HandoverRefused, NotMaster, replace } from "./handover/HandoverService.ts"

/** Lets every state go on that is waiting because most of its voters have restarted. Each continues from the newest copy
 * that it can reach, or starts empty, and reports a loss. Run it on any member.
 *
 * @example Effect.andThen(Effect.logWarning("accepting the loss"), Handover.acceptLoss) */
export const acceptLoss: Effect.Effect<void, never, ClusterManager> = Effect.flatMap(
  RunningManager.get,
  ({ actor }) => actor.membership.leases?.acceptLoss ?? Effect.void
)

/** Provides the `Handover` service, which transfers the master role on request.
 *
 * @example Layer.provideMerge(Handover.layer, Roles.layer) */
export const layer: Layer.Layer<Handover, never, ClusterManager> = Layer.effect(
  Handover,
  Effect.map(RunningManager.get, ({ handover }) => handover)
)
