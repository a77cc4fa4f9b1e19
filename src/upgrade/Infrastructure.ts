/** Where nodes come from. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Installed } from "./ReleaseSource.ts"

/** A node that is to be started in the place of another one. */
export interface Launch {
  /** 16 lower-case hex digits; the node announces it, and a second launch with it starts nothing */
  readonly id: string
  /** the node whose place it takes */
  readonly replaces: string
  /** the name of the new one; the same where a node restarts in place */
  readonly name: string
  readonly installed: Installed
}

/** What the infrastructure has of a launch. */
export interface Launched {
  readonly id: string
  readonly state: "running" | "ended"
  /** why it ended, with its last words */
  readonly detail?: string | undefined
}

/** The infrastructure refuses, is not reached, or answers what is not understood; `message` says which. State: a launch may have
 * happened all the same: `list` tells. Retry: yes. */
export class InfrastructureError extends Schema.TaggedError<InfrastructureError>()("InfrastructureError", {
  reason: Schema.Literals(["refused", "unreachable", "malformed", "unsupported"]),
  message: Schema.String
}) {}

export class Infrastructure extends Context.Service<Infrastructure, {
  readonly name: string
  /** Who starts the successor of a node: that node, on its own machine, or the master for all. */
  readonly by: "node" | "master"
  /** The name of the node that takes the place of this one: another one, as both are there for a while, or the same. */
  readonly successor: (name: string) => string
  readonly launch: (launch: Launch) => Effect.Effect<void, InfrastructureError>
  /** Of the launches of this infrastructure, also those of a master that is gone. */
  readonly list: Effect.Effect<ReadonlyArray<Launched>, InfrastructureError>
  /** Makes it leave and end; one that is gone is no error. */
  readonly end: (id: string) => Effect.Effect<void, InfrastructureError>
}>()("shoal/upgrade/Infrastructure") {}
