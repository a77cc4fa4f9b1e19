/** The service for inspecting and controlling upgrades, implemented by `UpgradeNode`. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import type * as Commands from "./Commands.ts"
import type { Release } from "./Release.ts"
import type * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"

/** An upgrade command was rejected, or could not be stored (`not-written`). Resolve the problem in `detail`, then
 * retry. */
export class UpgradeRefused extends Schema.TaggedError<UpgradeRefused>()("UpgradeRefused", {
  reason: Schema.Literals(["no-release", "running", "decided", "not-written"]),
  detail: Schema.String
}) {
  override get message(): string {
    return this.detail
  }
}

export interface Status {
  /** The version of the responding node. */
  readonly running: string
  readonly source?: string | undefined
  readonly policy: string
  /** A newer release that has not been applied. */
  readonly found?: Release | undefined
  /** The current error from the release source. */
  readonly problem?: string | undefined
  /** Failed releases, which are not retried automatically. */
  readonly failed: ReadonlyArray<UpgradeRecord.Failure>
  /** The latest upgrade, which may have finished. */
  readonly upgrade?: Upgrade.Upgrade | undefined
  /** Call and error counts for the current stage. */
  readonly numbers: CanaryAnalysis.Numbers
}

export class Upgrades extends Context.Service<Upgrades, {
  readonly status: Effect.Effect<Status>
  /** Records a command without waiting for the nodes to act on it. */
  readonly tell: (command: Commands.Command) => Effect.Effect<Status, UpgradeRefused>
}>()("shoal/upgrade/Upgrades") {}
