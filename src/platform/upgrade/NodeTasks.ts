/** Derives a node's tasks from the upgrade record. A task is repeated until the record shows that it is done. PURE.
 *
 * Invariants: P5 (a launched node exits if the record does not list its launch), P6 (a canary cannot be master while a
 * node on the previous version is present). */
import * as Result from "effect/Result"
import * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type { Release } from "./Release.ts"
import type { Node } from "./Replacement.ts"
import * as Upgrade from "./Upgrade.ts"
import type * as UpgradeRecord from "./UpgradeRecord.ts"

/** In-memory state that lasts until the process exits. */
export interface Memory {
  /** Whether this node is serving on the address of the node it replaces. */
  readonly hasAddress: boolean
  /** When this node last saw its own launch in the upgrade record. Initially, this is the process start time. */
  readonly unnamedSince: number
  /** When this node first found that no other node has priority for the master role (see `defersTo`). Undefined while
   * such a node exists. */
  readonly aloneSince: number | undefined
}

export interface LocalState extends Memory {
  readonly name: string
  readonly run: number
  readonly version: string
  readonly launch: string | undefined
  /** Whether this node upgrades by restarting in place. */
  readonly isInPlace: boolean
  readonly isMaster: boolean
}

export interface Observation {
  readonly at: number
  readonly nodes: ReadonlyArray<Node>
  /** Whether each node launches its own replacement or the master launches all of them. */
  readonly by: "node" | "master"
}

export type Task =
  | { readonly _tag: "Launch"; readonly launch: Upgrade.Launch; readonly release: Release }
  /** Record that this node is ready. */
  | { readonly _tag: "Ready"; readonly id: string }
  /** Start serving on the replaced node's address, then mark the launch as `serving`. */
  | { readonly _tag: "Serve"; readonly id: string }
  /** Stop the node that this launch started, if the node is still running. */
  | { readonly _tag: "End"; readonly id: string }
  /** Leave the cluster, unless the driver reports that the launch `replacedBy` has ended. In that case, mark the launch
   * as `failed`. */
  | { readonly _tag: "Leave"; readonly why: string; readonly replacedBy: string | undefined }

/** How long a launched node waits for its launch to appear in the upgrade record before it gives up and leaves. */
export const orphanTimeoutMs = 10_000
const aloneForMs = 5000
/** How long the driver waits after a launch is canceled before it stops the launched node. The delay gives a
 * partitioned node time to learn of the cancellation and leave on its own. */
const leaveTimeoutMs = 60_000

export const launchOf = (
  { upgrade }: UpgradeRecord.UpgradeRecord,
  { launch }: Pick<LocalState, "launch">
): Upgrade.Launch | undefined => launch === undefined ? undefined : upgrade?.launches.find(({ id }) => id === launch)

/** Whether `node` has priority over this node for the master role. Only a node on a different version can have
 * priority. If neither node is eligible to be master, the one that runs the target version has priority. */
const defersTo =
  ({ upgrade }: UpgradeRecord.UpgradeRecord, { version }: Pick<LocalState, "version">) => (node: Node): boolean =>
    node.version !== version &&
    (node.eligible || upgrade === undefined || Upgrade.targetVersion(upgrade) !== version)

export const start = (at: number): Memory => ({ hasAddress: false, unnamedSince: at, aloneSince: undefined })

/** Updates the in-memory state from the latest record and member list. */
export const updateMemory = (
  record: UpgradeRecord.UpgradeRecord,
  own: Memory & Pick<LocalState, "launch" | "version">,
  { at, nodes }: Observation
): Memory => ({
  hasAddress: own.hasAddress,
  unnamedSince: launchOf(record, own) === undefined ? own.unnamedSince : at,
  aloneSince: nodes.some(defersTo(record, own)) ? undefined : own.aloneSince ?? at
})

/** Whether this node may take over, because all nodes with priority have been gone long enough (see `defersTo`). */
const isAlone = (
  { upgrade }: UpgradeRecord.UpgradeRecord,
  { aloneSince, isInPlace }: LocalState,
  at: number
): boolean => aloneSince !== undefined && (at - aloneSince >= aloneForMs || (isInPlace && upgrade?.size === 1))

/** Whether a node that was started by an upgrade may become master. */
export const isEligible = (record: UpgradeRecord.UpgradeRecord, own: LocalState, at: number): boolean =>
  own.hasAddress || isAlone(record, own, at)

const reasonToLeave = (
  record: UpgradeRecord.UpgradeRecord,
  own: LocalState,
  { at, nodes }: Observation
): string | undefined => {
  const { upgrade } = record
  if (upgrade?.leaving.some(({ name, run }) => name === own.name && run === own.run) === true) {
    return "this node's replacement is serving calls"
  }
  if (own.launch === undefined || own.isInPlace) return undefined
  const launch = launchOf(record, own)
  if (launch === undefined) {
    return !own.hasAddress && at - own.unnamedSince >= orphanTimeoutMs
      ? "this node is no longer part of the upgrade that started it"
      : undefined
  }
  const isNeeded = own.hasAddress && !nodes.some(({ name }) => name === launch.replaces)
  return launch.state === "failed" && !isNeeded ? "this node's launch was canceled" : undefined
}

/** Returns the ID of the serving replacement that this node launched. */
const replacementOf = (
  { upgrade }: UpgradeRecord.UpgradeRecord,
  own: LocalState,
  { by }: Observation
): string | undefined =>
  by === "node" && !own.isInPlace
    ? upgrade?.launches.findLast(({ replaces, state }) => replaces === own.name && state === "serving")?.id
    : undefined

const launchTasks = (
  { upgrade }: UpgradeRecord.UpgradeRecord,
  own: LocalState,
  { at, by, nodes }: Observation
): ReadonlyArray<Task> => {
  if (upgrade === undefined) return []
  const { dismissed = [], former, launches, program } = upgrade
  const isOwn = ({ replaces }: { readonly replaces: string }) => by === "master" ? own.isMaster : replaces === own.name
  const asked = launches.filter((launch) =>
    isOwn(launch) && launch.state === "asked" && (launch.name !== own.name || launch.version !== own.version) &&
    launch.version === (Upgrade.targetVersion(upgrade) ?? program.version)
  )
  const stuck = dismissed.filter((one) =>
    isOwn(one) && one.name !== one.replaces && at - one.at >= leaveTimeoutMs &&
    (one.isOther || !nodes.some(({ isAlive, name }) => isAlive && name === one.name))
  )
  return [
    ...asked.map((launch) => ({
      _tag: "Launch" as const,
      launch,
      release: launch.version === program.version ? program : former
    })),
    ...stuck.map(({ id }) => ({ _tag: "End" as const, id }))
  ]
}

/** Whether a launch that was given up on would still be useful. A node that restarts in place runs the new version
 * however long the restart took. */
const isLate = (upgrade: Upgrade.Upgrade, { name, replaces, state, version }: Upgrade.Launch): boolean =>
  state === "failed" && name === replaces && !RolloutState.isOver(upgrade.release) &&
  version === (Upgrade.targetVersion(upgrade) ?? upgrade.program.version)

/** Returns this node's current tasks. */
export const of = (record: UpgradeRecord.UpgradeRecord, own: LocalState, view: Observation): ReadonlyArray<Task> => {
  const why = reasonToLeave(record, own, view)
  if (why !== undefined) return [{ _tag: "Leave", why, replacedBy: replacementOf(record, own, view) }]
  const { upgrade } = record
  const launch = launchOf(record, own)
  const tasks = launchTasks(record, own, view)
  if (upgrade === undefined || launch === undefined || launch.version !== own.version) return tasks
  if (launch.state === "asked" || isLate(upgrade, launch)) return [...tasks, { _tag: "Ready", id: launch.id }]
  const isWanted = Upgrade.targetVersion(upgrade) === own.version || isAlone(record, own, view.at)
  return launch.state === "ready" && isWanted ? [...tasks, { _tag: "Serve", id: launch.id }] : tasks
}

const order = ["asked", "ready", "serving", "failed"] as const

/** Records a launch's new state. A failure also withdraws the replaced node's permission to leave. Fails with `known` if
 * the launch is not listed or has already reached that state. */
export const recordLaunchState = (
  record: UpgradeRecord.UpgradeRecord,
  news: Pick<Upgrade.Launch, "id" | "state" | "at" | "detail">
): Result.Result<UpgradeRecord.UpgradeRecord, "known"> => {
  const { upgrade } = record
  const launch = upgrade?.launches.find(({ id }) => id === news.id)
  if (upgrade === undefined || launch === undefined) return Result.fail("known")
  const isRevived = news.state === "ready" && isLate(upgrade, launch)
  if (!isRevived && order.indexOf(news.state) <= order.indexOf(launch.state)) return Result.fail("known")
  const texts = {
    asked: "is starting",
    ready: "is ready",
    serving: launch.name === launch.replaces ? "is serving again" : `is serving at the address of ${launch.replaces}`,
    failed: `failed: ${news.detail}`
  }
  const { detail: _, ...rest } = launch
  const launches = upgrade.launches.map((one) => one === launch ? { ...rest, ...news } : one)
  const leaving = upgrade.leaving.filter(({ name }) => news.state !== "failed" || name !== launch.replaces)
  const release = isRevived ? resume(upgrade.release, launch, news.at) : upgrade.release
  const next = { ...upgrade, launches, leaving, release }
  return Result.succeed({ ...record, upgrade: Upgrade.addStep(next, news.at, `${launch.name} ${texts[news.state]}`) })
}

/** Moves the deadline back by the time since the launch last changed. */
const postpone = (
  release: RolloutState.RolloutState,
  launch: Upgrade.Launch,
  at: number
): RolloutState.RolloutState => ({
  ...release,
  until: release.until + Math.max(0, at - launch.at),
  revision: release.revision + 1
})

/** Continues an upgrade that was waiting for a late launch. */
const resume = (release: RolloutState.RolloutState, launch: Upgrade.Launch, at: number): RolloutState.RolloutState =>
  release.paused === "cannot-roll-back"
    ? Result.getOrElse(RolloutState.applyCommand(release, { _tag: "resume" }, at, CanaryAnalysis.none), () => release)
    : postpone(release, launch, at)

/** Records that a node is still finishing its work before it restarts in place. The time spent so far counts toward
 * neither the launch's timeout nor the upgrade's deadline. */
export const recordDraining = (
  record: UpgradeRecord.UpgradeRecord,
  { at, id }: Pick<Upgrade.Launch, "id" | "at">
): Result.Result<UpgradeRecord.UpgradeRecord, "known"> => {
  const { upgrade } = record
  const launch = upgrade?.launches.find((one) => one.id === id && one.state === "asked")
  if (upgrade === undefined || launch === undefined) return Result.fail("known")
  const launches = upgrade.launches.map((one) => one === launch ? { ...one, at } : one)
  return Result.succeed({
    ...record,
    upgrade: { ...upgrade, launches, release: postpone(upgrade.release, launch, at) }
  })
}
