/** Chooses the master's next upgrade action. Decisions are stored in the upgrade record, so a new master can resume
 * at any point. PURE.
 *
 * Invariants: D1 to D5 (see `RolloutState`), P1 and P2 (see `Replacement`), P3 (a release reaches all nodes only
 * after canary analysis or manual promotion), P4 (every active phase ends by its deadline). */
import * as Result from "effect/Result"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import * as Commands from "./Commands.ts"
import type { Release } from "./Release.ts"
import * as Replacement from "./Replacement.ts"
import * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"

export interface Observation extends Replacement.Observation {
  readonly at: number
  /** The name of this node, which is the master. */
  readonly self: string
  /** Call counts for the current stage. */
  readonly numbers: CanaryAnalysis.Numbers
  /** Whether a node on the previous version is responding. */
  readonly canReturn: boolean
  /** Unused IDs for new launches. */
  readonly ids: ReadonlyArray<string>
  /** When a handover last failed. */
  readonly refusedAt?: number | undefined
}

export type Action =
  | { readonly _tag: "Wait" }
  /** Persist the record, unless it was modified concurrently. */
  | { readonly _tag: "Write"; readonly record: UpgradeRecord.UpgradeRecord }
  /** Hand over the master role to the node `to`. */
  | { readonly _tag: "HandOver"; readonly to: string }

/** How long a rollback remains possible after the last node is replaced. */
export const soakMs = 3_600_000
/** Time allowed to download the release, start a node and join the cluster. A node that restarts in place
 * postpones this limit while it finishes its jobs. */
const launchTimeoutMs = 300_000
/** A launched node may be missing from the member list just because gossip is slow. The launch is not marked as failed
 * until this long after its last state change. */
const gossipGraceMs = 10_000
const handoverRetryMs = 10_000
/** Minimum time allowed for a rollback, even if it starts at the deadline. */
const minRollbackMs = 300_000

const wait: Action = { _tag: "Wait" }

interface PlanContext extends Observation {
  readonly record: UpgradeRecord.UpgradeRecord
}

const write = ({ at, record }: PlanContext, upgrade: Upgrade.Upgrade, ...texts: ReadonlyArray<string>): Action => ({
  _tag: "Write",
  record: { ...record, upgrade: texts.reduce((all, text) => Upgrade.addStep(all, at, text), upgrade) }
})

const failureOf = (launch: Upgrade.Launch, view: PlanContext): string | undefined => {
  const { at, nodes } = view
  const { name, replaces, state, version } = launch
  const age = at - launch.at
  const isThere = nodes.some((node) => node.name === name && node.version === version)
  if (state === "ready" || state === "serving") return isThere || age < gossipGraceMs ? undefined : "it exited"
  if (age >= launchTimeoutMs) return `it was not ready within ${launchTimeoutMs / 1000} s`
  const isAlone = !isThere && name !== replaces && !nodes.some((node) => node.name === replaces)
  return isAlone && age >= gossipGraceMs ? `${replaces} exited before its replacement joined` : undefined
}

/** Whether a launched node has fully replaced its predecessor. */
const isFinished = ({ name, replaces, state }: Upgrade.Launch, { nodes, record }: PlanContext): boolean =>
  state === "serving" && record.upgrade?.release.verdict !== undefined &&
  (name === replaces || !nodes.some((node) => node.name === replaces))

/** Whether a launch is no longer needed and can be dropped from the record. */
const isObsolete = (launch: Upgrade.Launch, upgrade: Upgrade.Upgrade, { nodes }: PlanContext): boolean => {
  const { name, replaces, version } = launch
  // The node to be replaced has rejoined and already runs the launch's version.
  if (
    name !== replaces && Replacement.isPending(launch) &&
    nodes.some((node) => node.name === replaces && node.version === version)
  ) return true
  const wanted = Upgrade.targetVersion(upgrade)
  if (wanted === undefined || wanted === version) return false
  return name === replaces
    ? nodes.some((node) => node.name === name)
    : !nodes.some((node) => node.name === name && node.version === version)
}

/** Whether to keep a node on the `leaving` list. It must still be a member, and it must either run the wrong version or
 * have a replacement. */
const shouldLeave = (
  { name, run }: Pick<Replacement.Node, "name" | "run">,
  upgrade: Upgrade.Upgrade,
  view: PlanContext
): boolean => {
  const node = view.nodes.find((one) => one.name === name && one.run === run)
  return node !== undefined &&
    (node.version !== Upgrade.targetVersion(upgrade) || view.nodes.some((one) => one.name === view.successor(name)))
}

const maxFailed = 10

/** Records failed launches and prunes finished ones. Returns undefined if nothing changed. */
const pruneLaunches = (upgrade: Upgrade.Upgrade, view: PlanContext): Action | undefined => {
  const texts: Array<string> = []
  const finished = new Set<string>()
  const kept = new Set<string>()
  const launches = upgrade.launches.flatMap((launch): ReadonlyArray<Upgrade.Launch> => {
    if (launch.state === "failed") return [launch]
    if (isObsolete(launch, upgrade, view)) return []
    const detail = failureOf(launch, view)
    if (detail !== undefined) {
      kept.add(launch.replaces)
      texts.push(`${launch.name} failed: ${detail}`)
      return [{ ...launch, state: "failed", at: view.at, detail }]
    }
    if (!isFinished(launch, view)) return [launch]
    finished.add(launch.replaces)
    const { name, replaces, version } = launch
    texts.push(name === replaces ? `${name} now runs ${version}` : `${name} has replaced ${replaces}`)
    return []
  })
  const failed = launches.filter(({ state }) => state === "failed")
  const isReplaced = ({ replaces }: Upgrade.Launch) => finished.has(replaces)
  const forgotten = new Set([...failed.slice(0, Math.max(0, failed.length - maxFailed)), ...failed.filter(isReplaced)])
  const leaving = upgrade.leaving.filter((one) => !kept.has(one.name) && shouldLeave(one, upgrade, view))
  const rest = launches.filter((one) => !forgotten.has(one))
  const isSame = texts.length === 0 && rest.length === upgrade.launches.length &&
    leaving.length === upgrade.leaving.length
  return isSame ? undefined : write(view, { ...upgrade, launches: rest, leaving }, ...texts)
}

// Canary phase

const addLaunches = (
  view: PlanContext,
  upgrade: Upgrade.Upgrade,
  version: string,
  nodes: ReadonlyArray<Replacement.Node>
) => {
  const begun = nodes.flatMap((node, i): ReadonlyArray<Upgrade.Launch> => {
    const id = view.ids[i]
    const name = view.successor(node.name)
    return id === undefined ? [] : [{ id, replaces: node.name, name, version, at: view.at, state: "asked" }]
  })
  return { ...upgrade, launches: [...upgrade.launches, ...begun] }
}

const asText = (nodes: ReadonlyArray<Replacement.Node>): string => nodes.map(({ name }) => name).join(", ")

const startText = (view: PlanContext, version: string, nodes: ReadonlyArray<Replacement.Node>): string =>
  nodes.some(({ name }) => Replacement.isInPlace(view, name))
    ? `restarting ${asText(nodes)} with ${version}`
    : `starting ${version} alongside ${asText(nodes)}`

const percent = (release: RolloutState.RolloutState): string => `${RolloutState.shareOf(release) / 100}%`

const countsText = ({ calls, errors }: CanaryAnalysis.Counts): string => `${errors} of ${calls} calls failed`

/** Writes a rollout state transition along with its history entry. */
const recordTransition = (
  view: PlanContext,
  upgrade: Upgrade.Upgrade,
  release: RolloutState.RolloutState,
  why?: string
): Action => {
  const { at, numbers, record } = view
  const { from, paused, phase, to } = release
  if (phase === "promoting") {
    return write(
      view,
      { ...upgrade, release: Commands.extendDeadline(release, at, upgrade.size) },
      `${to} ${numbers.next.calls === 0 ? "is ready" : `is as healthy as ${from}`}: upgrading every node`
    )
  }
  if (phase === "returning") {
    const reason = why ?? (release.verdict?.reason === "deadline"
      ? "the canary was not promoted by the deadline"
      : `${countsText(numbers.next)}; on ${from}, ${countsText(numbers.former)}`)
    const given = Commands.markFailed(record, upgrade.program, at, reason)
    return write({ ...view, record: given }, { ...upgrade, release }, `upgrade to ${to} aborted: ${reason}`)
  }
  const texts = {
    "no-traffic": "paused: too few calls to evaluate the canary",
    "cannot-roll-back":
      `paused: the canary failed and cannot be rolled back, because no node running ${from} is responding (cannot-roll-back)`,
    "by-hand": "paused"
  }
  const text = paused === undefined ? `${percent(release)} of calls go to ${to}` : texts[paused]
  return write(view, { ...upgrade, release }, text)
}

/** Picks the nodes whose replacements will act as canaries. The master is picked only in a single-node cluster. */
const pickCanaries = (view: PlanContext, upgrade: Upgrade.Upgrade): ReadonlyArray<Replacement.Node> => {
  const { launches, last, release } = upgrade
  const failed = launches.filter(({ state }) => state === "failed")
  const missing = Upgrade.canariesFor(upgrade) - (launches.length - failed.length)
  if (release.paused !== undefined || missing <= 0 || failed.length >= Replacement.maxTries) return []
  if (Replacement.isBackingOff(failed, view.at)) return []
  const nodes = Replacement.toLaunch(release.to, upgrade, view)
  const others = nodes.filter(({ name }) => name !== last)
  return (upgrade.size > 1 ? others : nodes).slice(
    0,
    Math.min(missing, Replacement.freeSlots(release.to, upgrade, view))
  )
}

const grow = (view: PlanContext, upgrade: Upgrade.Upgrade): Action => {
  const { at, canReturn, numbers } = view
  const { launches, release } = upgrade
  const { from, to, until } = release
  const ready = launches.filter(({ state }) => state === "ready" || state === "serving")
  const failed = launches.filter(({ state }) => state === "failed")
  const observed: RolloutState.Observation = { live: from, isApplied: true, canReturn, numbers }
  const back = (reason: "errors" | "deadline", why: string): Action => {
    if (release.paused === "cannot-roll-back" && !canReturn) return wait
    const action = RolloutState.rollBack(release, reason, observed, at)
    return action._tag === "Write" ? recordTransition(view, upgrade, action.release, why) : wait
  }
  const last = failed.at(-1)
  const lastFailure = `${last?.name} failed: ${last?.detail}`
  if (ready.length === 0) {
    if (failed.length >= Replacement.maxTries) return back("errors", lastFailure)
    if (at >= until) {
      return back("deadline", last === undefined ? "no upgraded node was ready by the deadline" : lastFailure)
    }
  }
  const more = pickCanaries(view, upgrade)
  if (more.length > 0) return write(view, addLaunches(view, upgrade, to, more), startText(view, to, more))
  if (ready.length === 0) return wait
  // The step's hold time does not start until the first canary is ready.
  const since = Math.max(release.since, Math.min(...ready.map((launch) => launch.at)))
  const action = RolloutState.step({ ...release, since }, observed, at)
  return action._tag === "Write" ? recordTransition(view, upgrade, action.release) : wait
}

// Replacement phase

const successorOf = (version: string, upgrade: Upgrade.Upgrade, { nodes, refusedAt, at, self }: PlanContext) => {
  if (nodes.find(({ name }) => name === self)?.version === version) return undefined
  if (refusedAt !== undefined && at - refusedAt < handoverRetryMs) return undefined
  const isWaiting = (name: string) => upgrade.launches.some((one) => one.name === name && Replacement.isPending(one))
  return nodes.find((node) =>
    node.version === version && node.eligible && node.isAlive && !isWaiting(node.name) &&
    !upgrade.leaving.some(({ name }) => name === node.name)
  )
}

const finish = (
  view: PlanContext,
  upgrade: Upgrade.Upgrade,
  version: string,
  others: ReadonlyArray<Replacement.Node>
): Action => {
  const { at, numbers, record } = view
  const release = RolloutState.end(upgrade.release, at, numbers)
  // A rollback cannot itself be rolled back.
  const final = upgrade.final || release.verdict?.outcome !== "promoted" ||
    record.failed.some(({ digest }) => digest === upgrade.former.digest)
  const launches = upgrade.launches.filter(({ state }) => state === "failed")
  const { settledAt = at } = upgrade
  const skipped = view.nodes.filter((node) => node.version !== version).map((node) => `${node.name} (${node.version})`)
  const text = others.length === 0
    ? `every node runs ${version}${skipped.length === 0 ? "" : `, except ${skipped.join(", ")}`}`
    : `${asText(others)} could not be replaced: run \`shoal upgrade retry\` to try again`
  return write(view, { ...upgrade, launches, release, settledAt, final, left: others.length }, text)
}

/** Chooses the next action needed to move every node to `version`. */
const replace = (view: PlanContext, upgrade: Upgrade.Upgrade, version: string, until: number): Action => {
  const others = Replacement.nodesToReplace(version, upgrade, view)
  const isStarting = upgrade.launches.some((launch) =>
    launch.state !== "failed" && (launch.version === version || launch.name === launch.replaces)
  )
  const isDone = !isStarting && others.every((node) => Replacement.isStuck(node, version, upgrade))
  if (isDone || view.at >= until) return finish(view, upgrade, version, others)
  const successor = successorOf(version, upgrade, view)
  if (successor !== undefined) return { _tag: "HandOver", to: successor.name }
  const { launch, leave } = Replacement.next(version, upgrade, view)
  if (leave.length > 0) {
    const leaving = [...upgrade.leaving, ...leave.map(({ name, run }) => ({ name, run }))]
    return write(
      view,
      { ...upgrade, leaving },
      `${asText(leave)} may leave the cluster now that a replacement is serving calls`
    )
  }
  return launch.length === 0
    ? wait
    : write(view, addLaunches(view, upgrade, version, launch), startText(view, version, launch))
}

/** Whether a node is a canary that joined after its launch was canceled. Such a node leaves on its own, so the
 * upgrade does not need to be reopened. */
const isLateCanary = (node: Replacement.Node, { dismissed = [] }: Upgrade.Upgrade, { nodes }: PlanContext): boolean =>
  !node.eligible &&
  dismissed.some(({ name, replaces }) =>
    name === node.name && name !== replaces && nodes.some((other) => other.name === replaces)
  )

/** Finalizes a finished upgrade once the rollback window has closed. If a node rejoins with the wrong version, reopens
 * the upgrade instead. */
const stepFinished = (view: PlanContext, upgrade: Upgrade.Upgrade): Action => {
  const { final, left = 0, release, settledAt = release.since } = upgrade
  const others = Replacement.nodesToReplace(Upgrade.targetVersion(upgrade) ?? release.from, upgrade, view)
    .filter((node) => !isLateCanary(node, upgrade, view)).length
  if (others > left) {
    return write(
      view,
      Commands.reopen(upgrade, view.at),
      "resuming the upgrade because a node joined with a different version"
    )
  }
  if (others < left) return write(view, { ...upgrade, left: others })
  if (final || view.at - settledAt < soakMs) return wait
  return write(
    view,
    { ...upgrade, final: true },
    `${release.to} is finalized and can no longer be rolled back to ${release.from}`
  )
}

export const step = (record: UpgradeRecord.UpgradeRecord, observed: Observation): Action => {
  const { upgrade } = record
  if (upgrade === undefined) return wait
  const view: PlanContext = { ...observed, record }
  const { from, phase, to, until, verdict } = upgrade.release
  if (phase === "over") return stepFinished(view, upgrade)
  const tidy = pruneLaunches(upgrade, view)
  if (tidy !== undefined) return tidy
  if (phase === "promoting") return replace(view, upgrade, to, until)
  if (phase === "returning") return replace(view, upgrade, from, Math.max(until, (verdict?.at ?? 0) + minRollbackMs))
  return grow(view, upgrade)
}

/** Records an error from the release source. Fails with `known` if it is already recorded. */
export const recordSourceError = (
  record: UpgradeRecord.UpgradeRecord,
  message: string
): Result.Result<UpgradeRecord.UpgradeRecord, "known"> => {
  const problem = message.slice(0, 300)
  return record.problem === problem ? Result.fail("known") : Result.succeed({ ...record, problem })
}

/** Records the release that polling found, and starts an upgrade to it if allowed. Returns undefined if nothing
 * changed. */
export const recordRelease = (
  record: UpgradeRecord.UpgradeRecord,
  release: Release | undefined,
  now: Omit<Commands.CommandContext, "numbers" | "canReturn"> & { readonly announce: boolean }
): UpgradeRecord.UpgradeRecord | undefined => {
  const { failed, found: before, problem, upgrade } = record
  const isGiven = failed.some(({ digest }) => digest === release?.digest)
  const isKnown = release === undefined || release.digest === upgrade?.program.digest && !isGiven
  const { found: _, problem: __, ...known } = record
  if (isKnown) return before === undefined && problem === undefined ? undefined : known
  if (!isGiven && !now.announce && !Commands.isRunning(record)) return Commands.begin(known, release, now)
  return before?.digest === release.digest && problem === undefined ? undefined : { ...known, found: release }
}
