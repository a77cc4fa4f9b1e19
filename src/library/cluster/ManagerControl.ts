/** Gives the layers that build on `ClusterManager` access to its actor. */
import * as Effect from "effect/Effect"
import { ClusterManager } from "./ClusterManager.ts"
import type { Control } from "./handover/HandoverService.ts"

/** Dies if the manager is a test double. */
export const get: Effect.Effect<Control, never, ClusterManager> = ClusterManager.use(({ control }) =>
  control?.actor === undefined
    ? Effect.die(new Error("Handover needs a running cluster manager; provide Roles.layer or Node.layer"))
    : Effect.succeed(control)
)
