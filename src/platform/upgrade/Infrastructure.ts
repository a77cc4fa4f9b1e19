/** The driver interface for starting and stopping nodes during an upgrade. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Installed } from "./ReleaseSource.ts"

/** A request to start a replacement node. */
export interface Launch {
  /** An idempotency key of 16 lowercase hex digits. The new node uses it to find its launch in the upgrade record. */
  readonly id: string
  readonly replaces: string
  /** The new node's name. Equals `replaces` for an in-place restart. */
  readonly name: string
  readonly installed: Installed
}

/** The status of a launch, as reported by the driver. */
export interface LaunchStatus {
  readonly id: string
  readonly state: "running" | "ended"
  /** The exit reason, including the node's last output. */
  readonly detail?: string | undefined
}

/** A driver operation failed. The new node may have started anyway, in which case `list` includes it. Retrying is
 * safe. */
export class InfrastructureError extends Schema.TaggedError<InfrastructureError>()("InfrastructureError", {
  reason: Schema.Literals(["refused", "unreachable", "malformed", "unsupported"]),
  message: Schema.String
}) {}

export class Infrastructure extends Context.Service<Infrastructure, {
  readonly name: string
  /** Whether each node launches its own replacement or the master launches all of them. */
  readonly by: "node" | "master"
  /** Returns the name of a node's replacement. The replacement gets a different name if the two nodes will run at
   * the same time. */
  readonly successor: (name: string) => string
  readonly launch: (launch: Launch) => Effect.Effect<void, InfrastructureError>
  /** Lists the driver's launches, including those made by previous masters. */
  readonly list: Effect.Effect<ReadonlyArray<LaunchStatus>, InfrastructureError>
  /** Stops a launched node gracefully. Succeeds if it has already exited. */
  readonly end: (id: string) => Effect.Effect<void, InfrastructureError>
}>()("shoal/upgrade/Infrastructure") {}
