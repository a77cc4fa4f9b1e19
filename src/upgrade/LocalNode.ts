/** What a release asks of the node that it runs in. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { Installed } from "./ReleaseSource.ts"
import type * as Upgrade from "./Upgrade.ts"

export interface Announced extends Upgrade.Step {
  /** that is being released */
  readonly version: string
}

export class LocalNode extends Context.Service<LocalNode, {
  readonly name: string
  /** the version of this program */
  readonly version: string
  /** The release that somebody installed on this machine, which a node runs where no other was taken: there is a way back to it though no
   * source has it. */
  readonly installed: Installed
  /** by which it was launched; undefined for a node that somebody started */
  readonly launch: string | undefined
  /** The version that this node fell back from at startup, because it kept crashing. */
  readonly crashed?: string | undefined
  /** Updates the node's files after an upgrade has ended. Returns false if it must be called again later. */
  readonly settle?: (upgrade: { readonly final: boolean }) => Effect.Effect<boolean>
  /** Takes calls: functions can start here. */
  readonly isReady: Effect.Effect<boolean>
  /** Whether it may become master. */
  readonly setEligible: (eligible: boolean) => Effect.Effect<void>
  /** Takes calls at the address of the node that it replaces, beside that one. Again: nothing. */
  readonly takeAddress: Effect.Effect<void>
  /** Sends a step of a release to all members, for programs and commands that wait for it. */
  readonly announce: (step: Announced) => Effect.Effect<void>
  /** Leaves without losing a call, and ends the process. */
  readonly leave: Effect.Effect<void>
}>()("shoal/upgrade/LocalNode") {}
