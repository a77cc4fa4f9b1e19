/** Finds the running cluster manager, for the layers that build on it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Membership } from "../membership/Membership.ts"
import { PeerNetwork } from "../peers/PeerNetwork.ts"
import { ClusterActor } from "./ClusterActor.ts"
import { ClusterManager } from "./ClusterManager.ts"
import { Roles } from "./election/RolesService.ts"
import { Handover } from "./handover/HandoverService.ts"
import * as Shared from "./leader/Shared.ts"
import * as ManagerInternals from "./ManagerInternals.ts"

/** Dies if the manager is a test double. */
export const get: Effect.Effect<ManagerInternals.ManagerInternals, never, ClusterManager> = Effect.filterOrElse(
  ClusterManager.use(ManagerInternals.find),
  (internals) => internals !== undefined,
  () => Effect.die(new Error("Handover needs a running cluster manager; provide Roles.layer or Node.layer"))
)

export type Services = ClusterActor | ClusterManager | Handover | PeerNetwork | Roles

export const pick = Context.pick(ClusterActor, ClusterManager, Handover, PeerNetwork, Roles)

/** Returns the member's one manager, and runs `start` if it has none yet. */
export const share = <E, R>(
  start: Effect.Effect<Context.Context<Services>, E, R>
): Effect.Effect<Context.Context<Services>, E, R | Membership | Scope.Scope> => Shared.part("roles", start)
