/** What people see of releases of Shoal, and how they steer them. `UpgradeNode` carries it out. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import type * as Commands from "./Commands.ts"
import type { Release } from "./Release.ts"
import type * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"

/** A command is not carried out. Fault: the caller's, but for `not-written`: no master, or too few copies. State: unchanged. Retry: when
 * what `detail` names has changed. */
export class UpgradeRefused extends Schema.TaggedError<UpgradeRefused>()("UpgradeRefused", {
  reason: Schema.Literals(["no-release", "running", "decided", "not-written"]),
  detail: Schema.String
}) {
  override get message(): string {
    return this.detail
  }
}

export interface Status {
  /** the version of the node that answers */
  readonly running: string
  readonly source?: string | undefined
  readonly policy: string
  /** a higher release that is not being released */
  readonly found?: Release | undefined
  /** why the source cannot be read */
  readonly problem?: string | undefined
  /** what is not released again by itself */
  readonly failed: ReadonlyArray<UpgradeRecord.Failure>
  /** the last one, also when it is over */
  readonly upgrade?: Upgrade.Upgrade | undefined
  /** calls and errors on the present share */
  readonly numbers: CanaryAnalysis.Numbers
}

export class Upgrades extends Context.Service<Upgrades, {
  readonly status: Effect.Effect<Status>
  /** Done when it is written down. */
  readonly tell: (command: Commands.Command) => Effect.Effect<Status, UpgradeRefused>
}>()("shoal/upgrade/Upgrades") {}
