/** Applies operator commands to the upgrade record. Invariants: D2 (a decision is recorded before it takes effect). A
 * failed release is only attempted again through `retry`. PURE. */
import * as Result from "effect/Result"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import * as Floor from "../../library/cluster/state/Floor.ts"
import * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import * as Release from "./Release.ts"
import * as Upgrade from "./Upgrade.ts"
import * as UpgradeRecord from "./UpgradeRecord.ts"

type Action =
  /** Upgrades to `version`, or to the newest allowed release by default. */
  | { readonly _tag: "apply"; readonly version?: string | undefined }
  /** Retries any failed node replacements. If there are none, retries the last upgrade that was rolled back. */
  | { readonly _tag: "retry" }
  /** Makes the upgrade permanent, so that it can no longer be rolled back. */
  | { readonly _tag: "finalize" }
  | { readonly _tag: "promote" }
  | { readonly _tag: "pause" }
  | { readonly _tag: "resume" }
  /** Rolls back. Allowed at any point until the upgrade is finalized. */
  | { readonly _tag: "abort" }

/** `accept` names the regressions that the upgrade tolerates from now on. */
export type Command = Action & { readonly accept?: ReadonlyArray<string> | undefined }

export interface Rejection {
  /** `no-release`: there is no release or upgrade for the command to act on. `running`: an upgrade is in progress.
   * `decided`: the upgrade's state no longer allows the command. */
  readonly reason: "no-release" | "running" | "decided"
  readonly detail: string
}

export interface CommandContext {
  readonly at: number
  /** Call counts for the current stage. */
  readonly numbers: CanaryAnalysis.Numbers
  /** Whether a node on the previous version is responding. */
  readonly canReturn: boolean
  /** The version of the node that handles the command. */
  readonly running: string
  readonly plan: RolloutState.Plan
  readonly master: string | undefined
  /** The number of nodes in the cluster. */
  readonly size: number
}

type CommandResult = Result.Result<UpgradeRecord.UpgradeRecord, Rejection>

const reject = (reason: Rejection["reason"], detail: string): Result.Result<never, Rejection> =>
  Result.fail({ reason, detail })

export const isRunning = ({ upgrade }: UpgradeRecord.UpgradeRecord): boolean =>
  upgrade !== undefined && !RolloutState.isOver(upgrade.release)

const nothing = "no upgrade is in progress"

const maxEarlier = 16

/** Records the start of an upgrade. */
export const begin = (
  record: UpgradeRecord.UpgradeRecord,
  release: Release.Release,
  { at, master, plan, running, size }: Omit<CommandContext, "numbers" | "canReturn">
): UpgradeRecord.UpgradeRecord => {
  const before = record.upgrade
  const { found: _, ...rest } = record
  const upgrade: Upgrade.Upgrade = {
    program: release,
    former: [before?.program, before?.former].find((one) => one?.version === running) ?? Release.installed(running),
    ...(before === undefined ? {} : { earlier: Upgrade.knownVersions(before).slice(-maxEarlier) }),
    release: RolloutState.begin({ from: running, to: release.version, plan, before: before?.release, now: at }),
    launches: [],
    leaving: before?.leaving ?? [],
    size,
    ...(master === undefined ? {} : { last: master }),
    steps: [],
    final: false
  }
  return { ...rest, upgrade: Upgrade.addStep(upgrade, at, `upgrading from ${running} to ${release.version}`) }
}

/** Extra time allowed per node, on top of the plan's deadline. */
export const timePerNodeMs = 10_000

/** Once the release is promoted, sets a new deadline that leaves enough time to replace every node. */
export const extendDeadline = (
  release: RolloutState.RolloutState,
  at: number,
  size: number
): RolloutState.RolloutState =>
  release.phase === "promoting" ? { ...release, until: at + release.plan.deadlineMs + size * timePerNodeMs } : release

/** Marks a release as failed so that it is not retried automatically. */
export const markFailed = (
  record: UpgradeRecord.UpgradeRecord,
  release: Release.Release,
  at: number,
  reason: string
) => ({
  ...record,
  failed: [
    ...record.failed.filter(({ digest }) => digest !== release.digest),
    { version: release.version, digest: release.digest, reason: reason.slice(0, 300), at }
  ].slice(-UpgradeRecord.maxFailures)
})

/** Rolls back by starting an upgrade to the previous release, with no canary phase. */
const reverse = (
  record: UpgradeRecord.UpgradeRecord,
  upgrade: Upgrade.Upgrade,
  { at, master, numbers }: Pick<CommandContext, "at" | "master" | "numbers">,
  failure?: string
) => {
  const { former, program, release, steps } = upgrade
  const { from, plan, to } = release
  const begun = RolloutState.begin({ from: to, to: from, plan, before: release, now: at })
  const reason = failure === undefined ? "by-hand" : "errors"
  const verdict: RolloutState.Verdict = { outcome: "promoted", reason, at, numbers }
  const next: Upgrade.Upgrade = {
    program: former,
    former: program,
    ...(upgrade.earlier === undefined ? {} : { earlier: upgrade.earlier }),
    release: extendDeadline({ ...begun, phase: "promoting", verdict }, at, upgrade.size),
    // Keep tracking nodes that are in the middle of restarting.
    launches: upgrade.launches.filter((launch) => launch.name === launch.replaces && launch.state === "asked"),
    // Keep the list of leaving nodes, because they may already be shutting down.
    leaving: upgrade.leaving,
    size: upgrade.size,
    ...(master === undefined ? {} : { last: master }),
    steps,
    final: false
  }
  const text = failure === undefined
    ? `rolling back to ${from} at an operator's request`
    : `rolling back to ${from}: ${failure}`
  const after = { ...record, upgrade: Upgrade.addStep(next, at, text) }
  return markFailed(after, program, at, failure ?? "an operator requested a rollback")
}

/** Rolls back a promoted release that kept crashing on a node. Fails with `settled` if there is nothing to roll
 * back, and with `unknown` if this node has not received the upgrade record yet. */
export const fallBack = (
  record: UpgradeRecord.UpgradeRecord,
  { name, version }: { readonly name: string; readonly version: string },
  now: Pick<CommandContext, "at" | "master">
): Result.Result<UpgradeRecord.UpgradeRecord, "settled" | "unknown"> => {
  const { upgrade } = record
  if (upgrade === undefined) return Result.fail("unknown")
  if (upgrade.final || upgrade.program.version !== version || Upgrade.targetVersion(upgrade) !== version) {
    return Result.fail("settled")
  }
  const failure = `${version} kept crashing on ${name}`
  return Result.succeed(reverse(record, upgrade, { ...now, numbers: CanaryAnalysis.none }, failure))
}

/** Rolls back a release that has broken something on a node. */
export const revert = (
  record: UpgradeRecord.UpgradeRecord,
  failure: string,
  now: Pick<CommandContext, "at" | "master">
): UpgradeRecord.UpgradeRecord =>
  record.upgrade === undefined
    ? record
    : reverse(record, record.upgrade, { ...now, numbers: CanaryAnalysis.none }, failure)

const apply = (
  record: UpgradeRecord.UpgradeRecord,
  version: string | undefined,
  now: CommandContext
): CommandResult => {
  const { failed, found, upgrade } = record
  if (isRunning(record)) return reject("running", `an upgrade to ${upgrade?.program.version} is already in progress`)
  if (found === undefined) {
    return reject("no-release", `no release ${version ?? `newer than ${now.running}`} found in the release source`)
  }
  if (version !== undefined && version !== found.version) {
    return reject("no-release", `the release source offers ${found.version}, not ${version}`)
  }
  const failure = failed.find(({ digest }) => digest === found.digest)
  return failure === undefined
    ? Result.succeed(begin(record, found, now))
    : reject(
      "decided",
      `${found.version} was rolled back: ${failure.reason}; run \`shoal upgrade retry\` to try again`
    )
}

/** Reopens a finished upgrade so that the remaining nodes are replaced. The upgrade keeps its verdict and gets a new
 * deadline. */
export const reopen = (upgrade: Upgrade.Upgrade, at: number): Upgrade.Upgrade => {
  const { left: _, ...rest } = upgrade
  const { plan, serial, verdict } = upgrade.release
  const phase = verdict?.outcome === "promoted" ? "promoting" : "returning"
  // Increment the serial number, so that the reopened state wins when it is merged with a copy of the finished state.
  const release = { ...upgrade.release, serial: serial + 1, phase, until: at + plan.deadlineMs } as const
  return {
    ...rest,
    release: extendDeadline(release, at, upgrade.size),
    launches: upgrade.launches.filter(({ state }) => state !== "failed")
  }
}

const retry = (record: UpgradeRecord.UpgradeRecord, now: CommandContext): CommandResult => {
  const { failed, found, upgrade } = record
  if (upgrade !== undefined && RolloutState.isOver(upgrade.release) && (upgrade.left ?? 0) > 0) {
    const again = reopen(upgrade, now.at)
    return Result.succeed({
      ...record,
      upgrade: Upgrade.addStep(again, now.at, "retrying the upgrade on the remaining nodes")
    })
  }
  if (isRunning(record)) return reject("running", `an upgrade to ${upgrade?.program.version} is already in progress`)
  const last = failed.at(-1)
  const release = [found, upgrade?.program, upgrade?.former].find((one) => one?.digest === last?.digest)
  if (last === undefined || release === undefined) return reject("no-release", "there is no failed upgrade to retry")
  const open = { ...record, failed: failed.filter(({ digest }) => digest !== release.digest) }
  return Result.succeed(begin(open, release, now))
}

const abort = (record: UpgradeRecord.UpgradeRecord, upgrade: Upgrade.Upgrade, now: CommandContext): CommandResult => {
  const { final, release } = upgrade
  if (release.phase === "returning" || release.verdict?.outcome === "returned") {
    return reject("decided", `the upgrade to ${release.to} was already aborted`)
  }
  if (final) return reject("decided", `${release.to} is finalized and can no longer be rolled back to ${release.from}`)
  const isDecided = release.verdict !== undefined
  return isDecided || !now.canReturn
    ? Result.succeed(reverse(record, upgrade, now))
    : applyRolloutCommand(record, upgrade, { _tag: "abort" }, now)
}

const applyRolloutCommand = (
  record: UpgradeRecord.UpgradeRecord,
  upgrade: Upgrade.Upgrade,
  command: RolloutState.Command,
  { at, numbers }: CommandContext
): CommandResult =>
  Result.mapBoth(RolloutState.applyCommand(upgrade.release, command, at, numbers), {
    onFailure: (detail) => ({ reason: "decided", detail }),
    onSuccess: (release) => {
      const next = Upgrade.addStep(
        { ...upgrade, release: extendDeadline(release, at, upgrade.size) },
        at,
        `${command._tag} requested by an operator`
      )
      const after = { ...record, upgrade: next }
      return command._tag === "abort"
        ? markFailed(after, upgrade.program, at, "an operator requested a rollback")
        : after
    }
  })

const finalize = (
  record: UpgradeRecord.UpgradeRecord,
  upgrade: Upgrade.Upgrade,
  now: CommandContext
): CommandResult => {
  if (isRunning(record)) return reject("running", `the upgrade to ${upgrade.program.version} is still in progress`)
  return Result.succeed({
    ...record,
    upgrade: upgrade.final ? upgrade : Upgrade.addStep({ ...upgrade, final: true }, now.at, "finalized by an operator")
  })
}

const applyAction = (
  record: UpgradeRecord.UpgradeRecord,
  command: Action,
  now: CommandContext
): CommandResult => {
  const { upgrade } = record
  if (command._tag === "apply") return apply(record, command.version, now)
  if (command._tag === "retry") return retry(record, now)
  if (upgrade === undefined) return reject("no-release", nothing)
  if (command._tag === "finalize") return finalize(record, upgrade, now)
  if (command._tag === "abort") return abort(record, upgrade, now)
  return applyRolloutCommand(record, upgrade, command, now)
}

/** Applies an operator's command, or returns the reason for rejecting it. */
export const applyCommand = (
  record: UpgradeRecord.UpgradeRecord,
  command: Command,
  now: CommandContext
): CommandResult =>
  Result.flatMap(applyAction(record, command, now), (after) => {
    const { upgrade } = after
    if (upgrade === undefined) return Result.succeed(after)

    const target = Upgrade.targetVersion(upgrade) ?? upgrade.program.version
    if (Floor.isTooOld(target)) {
      return reject(
        "decided",
        `Shoal ${target} cannot run this cluster; the oldest release that can is ${Floor.release}`
      )
    }
    if (command._tag === "apply" && FeatureLevel.predates(upgrade.program.version, FeatureLevel.v10)) {
      return reject("decided", `Shoal ${target} cannot read all that later releases store; restore a backup instead`)
    }
    const { accept: accepted = [] } = command
    return Result.succeed(accepted.length === 0 ? after : { ...after, upgrade: { ...upgrade, accepted } })
  })
