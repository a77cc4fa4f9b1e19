/** The release of one program to the whole cluster, as it is written down. PURE.
 *
 * Job: says what is wanted and what was begun: each node reads it and does its own part. It is written before anything happens, so any
 * process may end between two steps.
 * Boundary: shares, judgement and verdict are `Release`'s. Invariants: M5 (it fits into a value of the catalog). */
import * as Schema from "effect/Schema"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import { Release } from "./Release.ts"

const Text = Schema.String.check(Schema.isMaxLength(300))

/** One node that takes the place of another. */
export const Launch = Schema.Struct({
  /** 16 lower-case hex digits */
  id: Schema.String.check(Schema.isPattern(/^[0-9a-f]{16}$/)),
  /** the node whose place it takes */
  replaces: Text,
  /** its own name; the same where a node restarts in place */
  name: Text,
  /** the version that it runs */
  version: Schema.String,
  /** when its state changed last, milliseconds since the epoch */
  at: Schema.Finite,
  /** `ready`: a member that can run calls; `serving`: it has taken the address of the other one */
  state: Schema.Literals(["asked", "ready", "serving", "failed"]),
  detail: Schema.optionalKey(Text)
})
export type Launch = typeof Launch.Type

/** What was started by a launch that was given up, and may still run. */
const Dismissed = Schema.Struct({
  id: Launch.fields.id,
  replaces: Text,
  name: Text,
  /** the member of this name was started by a later launch */
  isOther: Schema.Boolean,
  /** when it was given up */
  at: Schema.Finite
})

export const Step = Schema.Struct({ at: Schema.Finite, text: Text })
export type Step = typeof Step.Type

export const Upgrade = Schema.Struct({
  program: Release,
  former: Release,
  /** Versions from earlier upgrades. A node that still runs one of them is replaced too. */
  earlier: Schema.optionalKey(Schema.Array(Release.fields.version)),
  /** `from` and `to` are the versions of the two programs */
  release: RolloutState.RolloutState,
  /** those under way, those that have failed, and canaries */
  launches: Schema.Array(Launch),
  /** those that were given up, for a while */
  dismissed: Schema.optionalKey(Schema.Array(Dismissed)),
  /** the nodes that are to leave now, each with the run of its process: a later one of the same name stays */
  leaving: Schema.Array(Schema.Struct({ name: Text, run: Schema.Finite })),
  /** the number of nodes at the beginning */
  size: Schema.Finite,
  /** the node that was master at the beginning: it leaves last */
  last: Schema.optionalKey(Text),
  /** what has happened, the last ones */
  steps: Schema.Array(Step),
  /** when the last node was replaced */
  settledAt: Schema.optionalKey(Schema.Finite),
  /** the number of nodes that could not be replaced in time: they wait for a person */
  left: Schema.optionalKey(Schema.Finite),
  /** there is no way back any more */
  final: Schema.Boolean
})
export type Upgrade = typeof Upgrade.Type

export const maxSteps = 50

/** The version that all nodes are to have, once that is decided. */
export const wantedBy = ({ release }: Upgrade): string | undefined =>
  release.verdict === undefined ? undefined : release.verdict.outcome === "promoted" ? release.to : release.from

/** Lists the versions that this cluster has upgraded from or to, oldest first. */
export const knownVersions = ({ earlier = [], former, program }: Upgrade): ReadonlyArray<string> => [
  ...earlier.filter((version) => version !== former.version && version !== program.version),
  former.version,
  program.version
]

/** The upgrade with a further line of what has happened. */
export const noted = (upgrade: Upgrade, at: number, text: string): Upgrade => ({
  ...upgrade,
  steps: [...upgrade.steps, { at, text: text.slice(0, 300) }].slice(-maxSteps)
})

const maxDismissed = 30
const dismissedForMs = 600_000

/** The next record with every launch that it gives up, so that nothing which was begun is forgotten. */
export const accounted = (before: Upgrade | undefined, after: Upgrade | undefined, at: number): Upgrade | undefined => {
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

/** A part of all calls runs on the nodes of the new release. */
export interface Canaries {
  /** the names of the nodes that are ready */
  readonly nodes: ReadonlyArray<string>
  /** ten-thousandths of the calls */
  readonly share: number
  /** what is counted together: another one begins at zero. `Rollout.countsOf` has the two names of its counts: `next` is what ran on one
   * of `nodes`, `former` the rest. */
  readonly stage: string
}

/** How many nodes are to run a share of all calls: none gets much more of them than a node had before. */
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
