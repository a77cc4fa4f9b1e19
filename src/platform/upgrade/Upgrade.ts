/** The persisted state of one cluster upgrade. PURE.
 *
 * Each step is recorded before it is executed, so any process can safely crash between steps. Invariants: M5 (the
 * state fits in one catalog value). */
import * as Schema from "effect/Schema"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import { Release } from "./Release.ts"

const Text = Schema.String.check(Schema.isMaxLength(300))

/** Tracks one replacement node. */
export const Launch = Schema.Struct({
  id: Schema.String.check(Schema.isPattern(/^[0-9a-f]{16}$/)),
  replaces: Text,
  /** The new node's name. Equals `replaces` for an in-place restart. */
  name: Text,
  version: Schema.String,
  /** Unix time of the last state change, in milliseconds. */
  at: Schema.Finite,
  /** A `ready` node has joined and can run calls. A `serving` node also listens on the replaced node's address. */
  state: Schema.Literals(["asked", "ready", "serving", "failed"]),
  detail: Schema.optionalKey(Text)
})
export type Launch = typeof Launch.Type

/** A canceled launch whose node may still be running. */
const Dismissed = Schema.Struct({
  id: Launch.fields.id,
  replaces: Text,
  name: Text,
  /** Whether a later launch has reused this node name. */
  isOther: Schema.Boolean,
  /** When the launch was canceled. */
  at: Schema.Finite
})

export const Step = Schema.Struct({ at: Schema.Finite, text: Text })
export type Step = typeof Step.Type

export const Upgrade = Schema.Struct({
  /** The release to upgrade to. */
  program: Release,
  former: Release,
  /** Versions from earlier upgrades. A node that still runs one of them is replaced too. */
  earlier: Schema.optionalKey(Schema.Array(Release.fields.version)),
  /** The state of the canary rollout. Here, `from` and `to` are Shoal versions rather than function versions. */
  release: RolloutState.RolloutState,
  /** Launches that are in progress or have failed, including canaries. */
  launches: Schema.Array(Launch),
  /** Recently canceled launches. */
  dismissed: Schema.optionalKey(Schema.Array(Dismissed)),
  /** Nodes that should leave now. `run` is the boot ID, so a restarted node with the same name is not affected. */
  leaving: Schema.Array(Schema.Struct({ name: Text, run: Schema.Finite })),
  /** The number of nodes when the upgrade began. */
  size: Schema.Finite,
  /** The original master, which is replaced last. */
  last: Schema.optionalKey(Text),
  /** The most recent history entries. */
  steps: Schema.Array(Step),
  /** When the last node was replaced. */
  settledAt: Schema.optionalKey(Schema.Finite),
  /** The number of nodes that could not be replaced and need a manual retry. */
  left: Schema.optionalKey(Schema.Finite),
  /** The regressions that the operator tolerates. See `Baseline.isAccepted`. */
  accepted: Schema.optionalKey(Schema.Array(Schema.String)),
  /** Whether the rollback window has closed. */
  final: Schema.Boolean
})
export type Upgrade = typeof Upgrade.Type

export const maxSteps = 50

/** Returns the version that all nodes should run, or undefined until the canary is promoted or rolled back. */
export const targetVersion = ({ release }: Upgrade): string | undefined =>
  release.verdict === undefined ? undefined : release.verdict.outcome === "promoted" ? release.to : release.from

/** Lists the versions that this cluster has upgraded from or to, oldest first. */
export const knownVersions = ({ earlier = [], former, program }: Upgrade): ReadonlyArray<string> => [
  ...earlier.filter((version) => version !== former.version && version !== program.version),
  former.version,
  program.version
]

export const addStep = (upgrade: Upgrade, at: number, text: string): Upgrade => ({
  ...upgrade,
  steps: [...upgrade.steps, { at, text: text.slice(0, 300) }].slice(-maxSteps)
})

const maxDismissed = 30
const dismissedForMs = 600_000

/** Adds newly canceled launches to `dismissed`, so that the driver can still stop their nodes. */
export const trackCanceled = (
  before: Upgrade | undefined,
  after: Upgrade | undefined,
  at: number
): Upgrade | undefined => {
  if (before === undefined || after === undefined) return after
  const isGivenUp = ({ id, state }: Launch) =>
    (state === "asked" || state === "ready") && !after.launches.some((one) => one.id === id && one.state !== "failed")
  const given = before.launches.filter(isGivenUp)
    .map(({ id, name, replaces }) => ({ id, replaces, name, isOther: false, at }))
  const known = (before.dismissed ?? []).filter((one) => at - one.at < dismissedForMs).map((one) => ({
    ...one,
    isOther: one.isOther || after.launches.some(({ name, state }) => name === one.name && state === "ready")
  }))
  const dismissed = [...known, ...given].slice(-maxDismissed)
  const { dismissed: _, ...rest } = after
  return dismissed.length === 0 ? rest : { ...rest, dismissed }
}

/** The traffic split between canary nodes and the rest of the cluster. */
export interface Canaries {
  /** The names of the canaries that are ready. */
  readonly nodes: ReadonlyArray<string>
  /** The canaries' share of traffic, in basis points. */
  readonly share: number
  /** The key that groups call statistics for this stage (see `RolloutRecord.countsOf`). */
  readonly stage: string
}

/** Returns the number of canary nodes needed for the current traffic split, so that no canary gets more load than an
 * average node. */
export const canariesFor = ({ release, size }: Upgrade): number =>
  Math.max(1, Math.ceil(size * RolloutState.shareOf(release) / RolloutState.whole))

export const canariesOf = (upgrade: Upgrade): Canaries | undefined => {
  const { launches, release } = upgrade
  const nodes = launches.filter(({ state, version }) =>
    version === release.to && (state === "ready" || state === "serving")
  ).map(({ name }) => name)
  const share = Math.floor(RolloutState.shareOf(release) * Math.min(1, nodes.length / canariesFor(upgrade)))
  return share === 0 ? undefined : { nodes, share, stage: RolloutRecord.stageOf(release) }
}
