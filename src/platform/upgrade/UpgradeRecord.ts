/** The catalog value that holds the cluster's upgrade state. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import type * as Link from "../../contract/protocol/Link.ts"
import * as Kind from "../catalog/Kind.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import * as Values from "../stored/Values.ts"
import { Release } from "./Release.ts"
import * as Upgrade from "./Upgrade.ts"

/** A failed release, which is skipped until an operator retries it. */
export const Failure = Schema.Struct({
  version: Schema.String,
  digest: Schema.String,
  reason: Schema.String.check(Schema.isMaxLength(300)),
  at: Schema.Finite
})
export type Failure = typeof Failure.Type

export const maxFailures = 10

export const UpgradeRecord = Schema.Struct({
  /** Increases with each write. */
  revision: Schema.Finite,
  /** A newer release that is available from the source. */
  found: Schema.optionalKey(Release),
  /** The current error from the release source. */
  problem: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(300))),
  failed: Schema.Array(Failure),
  /** The latest upgrade, which may have finished. */
  upgrade: Schema.optionalKey(Upgrade.Upgrade)
})
export type UpgradeRecord = typeof UpgradeRecord.Type

export const empty: UpgradeRecord = { revision: 0, failed: [] }

/** Prepares an updated record to be written: tracks any launches that the update canceled, and increments the
 * revision. */
export const next = (before: UpgradeRecord, after: UpgradeRecord, at: number): UpgradeRecord => {
  const upgrade = Upgrade.trackCanceled(before.upgrade, after.upgrade, at)
  return { ...after, ...(upgrade === undefined ? {} : { upgrade }), revision: before.revision + 1 }
}

/** The name of the cluster's only upgrade record. */
export const name = Manifest.FunctionName.make("shoal")

/** Picks the record whose upgrade has progressed further, breaking ties by revision. */
const merge = (a: UpgradeRecord, b: UpgradeRecord): UpgradeRecord => {
  const one = a.upgrade?.release
  const other = b.upgrade?.release
  if (one === undefined || other === undefined) {
    if (one !== other) return one === undefined ? b : a
  } else if (JSON.stringify(one) !== JSON.stringify(other)) return RolloutState.merge(one, other) === one ? a : b
  if (a.revision !== b.revision) return a.revision > b.revision ? a : b
  return JSON.stringify(a) >= JSON.stringify(b) ? a : b
}

/** Returns the traffic split that gateways should apply. */
const canariesOf = ({ upgrade }: UpgradeRecord): Link.Canaries | undefined => {
  if (upgrade === undefined) return undefined
  const { from, phase, to } = upgrade.release
  switch (phase) {
    case "over":
      return undefined
    case "promoting":
      return { nodes: [], share: RolloutState.shareOf(upgrade.release), release: to, isPromoted: true }
    case "returning":
      // Route all traffic away from the aborted release.
      return { nodes: [], share: RolloutState.whole, release: from, isPromoted: true }
    default: {
      const canaries = Upgrade.canariesOf(upgrade)
      return canaries && { ...canaries, release: to, isPromoted: false }
    }
  }
}

const base = Kind.make({
  name: "platform",
  schema: UpgradeRecord,
  upgrade: Values.closeUpgrade,
  merge,
  canaries: { name, of: canariesOf }
})

/** Drops the oldest history entries until the value fits the catalog's size limit. */
const encode = (value: UpgradeRecord): string => {
  const text = base.encode(value)
  const { upgrade } = value
  return text.length <= Kind.maxLength || upgrade === undefined || upgrade.steps.length === 0
    ? text
    : encode({ ...value, upgrade: { ...upgrade, steps: upgrade.steps.slice(1) } })
}

export const kind: Kind.Kind<UpgradeRecord> = { ...base, encode }
