/** What the cluster knows of releases of its own program: one value of the catalog. PURE. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Link from "../functions/protocol/Link.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import { Release } from "./Release.ts"
import * as Upgrade from "./Upgrade.ts"

/** A program that is not released again until somebody asks for it. */
export const Failure = Schema.Struct({
  version: Schema.String,
  digest: Schema.String,
  reason: Schema.String.check(Schema.isMaxLength(300)),
  at: Schema.Finite
})
export type Failure = typeof Failure.Type

export const maxFailures = 10

export const UpgradeRecord = Schema.Struct({
  /** counts the writes */
  revision: Schema.Finite,
  /** the release that the source has, if it is higher than the running one */
  found: Schema.optionalKey(Release),
  /** why the source cannot be read */
  problem: Schema.optionalKey(Schema.String.check(Schema.isMaxLength(300))),
  failed: Schema.Array(Failure),
  /** the last one, also when it is over */
  upgrade: Schema.optionalKey(Upgrade.Upgrade)
})
export type UpgradeRecord = typeof UpgradeRecord.Type

export const empty: UpgradeRecord = { revision: 0, failed: [] }

/** What is written over a record. */
export const next = (before: UpgradeRecord, after: UpgradeRecord, at: number): UpgradeRecord => {
  const upgrade = Upgrade.accounted(before.upgrade, after.upgrade, at)
  return { ...after, ...(upgrade === undefined ? {} : { upgrade }), revision: before.revision + 1 }
}

/** The only one there is. */
export const name = Manifest.FunctionName.make("shoal")

/** What is further in its release prevails, then the later write. */
const merge = (a: UpgradeRecord, b: UpgradeRecord): UpgradeRecord => {
  const [one, other] = [a.upgrade?.release, b.upgrade?.release]
  if (one === undefined || other === undefined) {
    if (one !== other) return one === undefined ? b : a
  } else if (JSON.stringify(one) !== JSON.stringify(other)) return RolloutState.merge(one, other) === one ? a : b
  if (a.revision !== b.revision) return a.revision > b.revision ? a : b
  return JSON.stringify(a) >= JSON.stringify(b) ? a : b
}

/** How gateways divide all calls. */
const canariesOf = ({ upgrade }: UpgradeRecord): Link.Canaries | undefined => {
  if (upgrade === undefined) return undefined
  const { from, phase, to } = upgrade.release
  switch (phase) {
    case "over":
      return undefined
    case "promoting":
      return { nodes: [], share: RolloutState.shareOf(upgrade.release), release: to, isPromoted: true }
    case "returning":
      // Nothing runs on what is given up any more.
      return { nodes: [], share: RolloutState.whole, release: from, isPromoted: true }
    default: {
      const canaries = Upgrade.canariesOf(upgrade)
      return canaries && { ...canaries, release: to, isPromoted: false }
    }
  }
}

const base = Kind.make({ name: "platform", schema: UpgradeRecord, merge, canaries: { name, of: canariesOf } })

/** The oldest steps are forgotten where the value would be longer than the catalog takes. */
const encode = (value: UpgradeRecord): string => {
  const text = base.encode(value)
  const { upgrade } = value
  return text.length <= Kind.maxLength || upgrade === undefined || upgrade.steps.length === 0
    ? text
    : encode({ ...value, upgrade: { ...upgrade, steps: upgrade.steps.slice(1) } })
}

export const kind: Kind.Kind<UpgradeRecord> = { ...base, encode }
