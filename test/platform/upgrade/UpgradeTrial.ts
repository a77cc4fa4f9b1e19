/** Simulates upgrades with crashes, pauses, partitions, driver failures, bad releases and operator commands. Checks
 * the invariants after each event. */
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Prng from "../../../src/library/swim/Prng.ts"
import type * as CanaryAnalysis from "../../../src/platform/rollout/CanaryAnalysis.ts"
import * as RolloutState from "../../../src/platform/rollout/RolloutState.ts"
import * as Commands from "../../../src/platform/upgrade/Commands.ts"
import * as NodeTasks from "../../../src/platform/upgrade/NodeTasks.ts"
import * as Planner from "../../../src/platform/upgrade/Planner.ts"
import type * as Replacement from "../../../src/platform/upgrade/Replacement.ts"
import * as Upgrade from "../../../src/platform/upgrade/Upgrade.ts"
import * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"
import { releaseOf } from "./ReleaseCluster.ts"
import { type Mode, placeOf, type Process, UpgradeChecks, type World } from "./UpgradeChecks.ts"

/** The rules that a mutant can override. */
export interface Rules {
  readonly step: typeof Planner.step
  readonly duties: typeof NodeTasks.of
  readonly isEligible: typeof NodeTasks.isEligible
  readonly found: typeof Planner.recordRelease
}

export const rules: Rules = {
  step: Planner.step,
  duties: NodeTasks.of,
  isEligible: NodeTasks.isEligible,
  found: Planner.recordRelease
}

/** The node to kill, or an operator's abort. */
export type Incident = "master" | "next master" | "canary" | "abort"

export interface Options {
  readonly seed: number
  readonly rules?: Rules
  /** Injects a single incident after the given write, with no other faults. */
  readonly incident?: { readonly what: Incident; readonly after: number }
  readonly size?: number
  readonly mode?: Mode
}

interface Begun {
  readonly launch: Upgrade.Launch
  readonly by: Process
  readonly side: number
  startsAt: number
  state: "starting" | "running" | "ended"
  detail: string
}

/** A dead member whose failure has not been detected yet. */
interface Ghost {
  readonly process: Process
  readonly until: number
}

const second = 1000
const next = releaseOf("1.3.0")
const commands = ["apply", "retry", "promote", "pause", "resume", "abort", "finalize"] as const

const none: CanaryAnalysis.Numbers = { former: { calls: 0, errors: 0 }, next: { calls: 0, errors: 0 } }

/** Merges records as the catalog does on every write. */
const merged = (a: UpgradeRecord.UpgradeRecord, b: UpgradeRecord.UpgradeRecord): UpgradeRecord.UpgradeRecord => {
  if (a.upgrade?.release === b.upgrade?.release) return b
  const { decode, encode, merge } = UpgradeRecord.kind
  const [one, other] = [encode(a), encode(b)]
  const text = one === other ? one : merge(one, other)
  return Option.getOrThrow(decode(text ?? ""))
}

export class UpgradeTrial implements World {
  readonly checks: UpgradeChecks
  readonly random: Prng.Prng
  readonly rules: Rules
  readonly incident: Options["incident"]
  readonly size: number
  readonly mode: Mode
  readonly plan: RolloutState.Plan
  now = 1_000_000
  faults: boolean
  processes: Array<Process> = []
  ghosts: Array<Ghost> = []
  /** One record per side of a partition. */
  records: Array<UpgradeRecord.UpgradeRecord> = [UpgradeRecord.empty]
  readonly masters: Array<number | undefined> = [undefined]
  readonly masterlessSince: Array<number> = [0]
  healsAt: number | undefined
  private partedUntil = 0
  readonly begun = new Map<string, Begun>()
  /** The record on each stopped node's disk. */
  readonly disks = new Map<string, UpgradeRecord.UpgradeRecord>()
  writes = 0
  private writtenAt = 0
  private runs = 0
  private ids = 0
  private counts = none
  private stage = ""
  private rate: number
  private errorRate: number
  private readonly startFails: number
  private readonly refuses: number
  private looksAt = 0
  private faultsEndedAt = 0

  constructor(options: Options) {
    this.random = Prng.make(options.seed)
    this.rules = options.rules ?? rules
    this.incident = options.incident
    this.faults = options.incident === undefined
    this.size = options.size ?? this.pick([1, 2, 3, 5])
    this.mode = options.mode ?? this.pick(["by node", "by master", "in place"])
    this.rate = this.faults ? this.pick([0, 5, 100, 100]) : 100
    this.errorRate = this.faults ? this.pick([0, 0, 0.3]) : 0
    this.startFails = this.faults ? this.pick([0, 0, 0.3, 1]) : 0
    this.refuses = this.faults ? this.pick([0, 0, 0.3]) : 0
    this.plan = {
      shares: this.pick([[1000], [1000, 5000]]),
      holdMs: this.pick([1, 5]) * second,
      calls: this.pick([10, 100]),
      byHand: false,
      deadlineMs: this.pick([60, 120]) * second
    }
    for (let i = 0; i < this.size; i++) this.start(`n${i}`, "1.2.0", undefined, 0)
    for (const process of this.processes) Object.assign(process, { eligible: true, isServing: true })
    this.checks = new UpgradeChecks(this)
  }

  pick<A>(all: ReadonlyArray<A>): A {
    return all[Prng.below(this.random, all.length)] as A
  }

  chance(share: number): boolean {
    return this.faults && Prng.float(this.random) < share
  }

  readonly successor = (name: string): string =>
    this.mode === "in place" ? name : name.endsWith(".b") ? name.slice(0, -2) : `${name}.b`

  private start(name: string, version: string, launch: string | undefined, side: number): void {
    this.processes.push({
      name,
      run: ++this.runs,
      version,
      launch,
      memory: NodeTasks.start(this.now),
      eligible: false,
      isServing: false,
      side,
      known: this.disks.get(name) ?? UpgradeRecord.empty,
      pausedUntil: 0,
      isLeaving: false,
      follows: new Set(),
      decided: undefined,
      refusedAt: undefined
    })
  }

  isRunning = (process: Process): boolean => !process.isLeaving && process.pausedUntil <= this.now

  master(side: number): Process | undefined {
    const process = this.processes.find(({ run }) => run === this.masters[side])
    return process !== undefined && this.isRunning(process) ? process : undefined
  }

  // Node views

  private nodesAt(side: number): ReadonlyArray<Replacement.Node> {
    const here = this.processes.filter((one) => one.side === side && !one.isLeaving)
    const gone = this.ghosts.filter(({ process }) =>
      process.side === side && here.every(({ name }) => name !== process.name)
    )
    return [...here, ...gone.map(({ process }) => process)].map((one) => ({
      name: one.name,
      run: one.run,
      version: one.version,
      eligible: one.eligible,
      isAlive: one.pausedUntil + second > this.now ? one.pausedUntil <= this.now : true
    }))
  }

  /** Sends a write to the master. It may succeed even if the response is lost. */
  private write(
    side: number,
    change: (now: UpgradeRecord.UpgradeRecord) => Result.Result<UpgradeRecord.UpgradeRecord, unknown>
  ): boolean {
    const before = this.records[side]
    if (before === undefined || this.master(side) === undefined || this.chance(0.05)) return false
    const after = change(before)
    if (Result.isFailure(after)) return false
    this.records[side] = merged(before, UpgradeRecord.next(before, after.success, this.now))
    this.checks.written(side, before, this.records[side] ?? before)
    this.writes++
    this.writtenAt = this.now
    if (this.incident?.after === this.writes) this.happen(this.incident.what, side)
    return !this.chance(0.05)
  }

  // Faults

  private happen(what: Incident, side: number): void {
    if (what === "abort") return this.person({ _tag: "abort" }, side)
    const { upgrade } = this.records[side] ?? UpgradeRecord.empty
    const master = this.master(side)
    const others = this.processes.filter((one) => one !== master && !one.isLeaving)
    const isCanary = ({ launch }: Process) => upgrade?.launches.some(({ id }) => id === launch) ?? false
    const found = what === "master"
      ? master
      : what === "canary"
      ? others.find(isCanary)
      : others.find((one) => one.eligible && !isCanary(one)) ?? others.find(({ eligible }) => eligible)
    if (found !== undefined) this.end(found, true)
  }

  /** Scheduled restarts, each with the node's last active release. */
  private readonly restarts: Array<{ readonly at: number; readonly process: Process }> = []

  private restart(): void {
    for (const { at, process } of this.restarts.splice(0)) {
      const name = placeOf(process.name)
      if (at > this.now) this.restarts.push({ at, process })
      else if (!this.processes.some((one) => placeOf(one.name) === name)) {
        const { side, version } = process
        this.start(name, version, undefined, this.healsAt === undefined ? 0 : side)
        Object.assign(this.processes.at(-1) ?? {}, { eligible: true, isServing: true })
      }
    }
  }

  end(process: Process, isKilled: boolean): void {
    this.processes = this.processes.filter((one) => one !== process)
    this.disks.set(process.name, process.known)
    if (!process.isLeaving) this.ghosts.push({ process, until: this.now + this.pick([200, 1000, 3000]) })
    const begun = this.begun.get(process.launch ?? "")
    if (begun !== undefined) Object.assign(begun, { state: "ended", detail: "it ended" })
    if (!isKilled) return
    this.checks.killed(process)
    const isLast = this.processes.length === 0
    const isManaged = this.mode === "in place" || isLast || this.chance(0.5)
    if (isManaged && process.isServing) this.restarts.push({ at: this.now + this.pick([1, 20]) * second, process })
  }

  private misfortune(): void {
    if (!this.faults) return
    if (this.processes.length === 0) return
    const victim = this.pick(this.processes)
    if (this.chance(0.004)) this.end(victim, true)
    else if (this.chance(0.01)) victim.pausedUntil = this.now + this.pick([500, 3000, 15_000])
    if (this.chance(0.004) && this.healsAt === undefined && this.processes.length > 1) this.part()
    if (this.chance(0.01)) this.rate = this.pick([0, 5, 100])
    if (this.chance(0.01)) this.errorRate = this.pick([0, 0, 0.3])
    if (this.chance(0.01)) this.person({ _tag: this.pick(commands) }, Prng.below(this.random, this.records.length))
  }

  private part(): void {
    this.healsAt = this.now + this.pick([2, 10, 40]) * second
    this.partedUntil = this.healsAt + 60 * second
    const sides = new Map<string, number>()
    for (const process of this.processes) {
      // A replacement runs on the same machine unless the driver places it.
      const machine = this.mode === "by master" ? process.name : placeOf(process.name)
      if (!sides.has(machine)) sides.set(machine, Prng.below(this.random, 2))
      process.side = sides.get(machine) ?? 0
    }
    const master = this.processes.find(({ run }) => run === this.masters[0])
    const side = master?.side ?? 0
    this.records = [this.records[0] ?? UpgradeRecord.empty, this.records[0] ?? UpgradeRecord.empty]
    this.masters[0] = side === 0 ? master?.run : undefined
    this.masters[1] = side === 1 ? master?.run : undefined
    this.masterlessSince[0] = this.masterlessSince[1] = this.now
  }

  /** Nodes that left on either side may still be away. */
  get wasParted(): boolean {
    return this.now < this.partedUntil
  }

  get wasEverParted(): boolean {
    return this.partedUntil > 0
  }

  private heal(): void {
    this.healsAt = undefined
    const [a = UpgradeRecord.empty, b = UpgradeRecord.empty] = this.records
    this.records = [merged(a, b)]
    this.masters[0] = this.masters.find((run) => run !== undefined)
    this.masters[1] = undefined
    for (const process of this.processes) process.side = 0
    for (const { process } of this.ghosts) process.side = 0
    this.checks.healed()
  }

  private person(command: Commands.Command, side: number): void {
    const { upgrade } = this.records[side] ?? UpgradeRecord.empty
    this.checks.isAsked = true
    this.write(side, (record) =>
      Commands.applyCommand(record, command, {
        at: this.now,
        numbers: this.counts,
        canReturn: upgrade === undefined || this.answers(side, upgrade.release.from),
        running: this.master(side)?.version ?? "1.2.0",
        plan: this.plan,
        master: this.master(side)?.name,
        size: this.size
      }))
    this.checks.isAsked = false
  }

  /** Whether any node on this version is responding. */
  answers(side: number, version: string): boolean {
    return this.processes.some((one) => one.side === side && one.version === version && this.isRunning(one))
  }

  // Master loop

  private elect(side: number): void {
    if (this.master(side) !== undefined) {
      this.masterlessSince[side] = this.now
      return
    }
    if (this.now - (this.masterlessSince[side] ?? 0) < second) return
    const elected = this.processes.find((one) => one.side === side && one.eligible && this.isRunning(one))
    if (elected === undefined) return
    this.masters[side] = elected.run
    this.checks.reigns(elected)
  }

  private look(process: Process): void {
    if (this.now < this.looksAt) return
    this.looksAt = this.now + 3 * second
    const found = process.version < next.version ? next : undefined
    const now = {
      at: this.now,
      plan: this.plan,
      running: process.version,
      master: process.name,
      size: this.nodesAt(process.side).length,
      announce: false
    }
    this.write(process.side, (record) => Result.fromNullishOr(this.rules.found(record, found, now), () => "known"))
  }

  private lead(process: Process): void {
    const { side } = process
    const record = this.records[side] ?? UpgradeRecord.empty
    const decided = process.decided
    process.decided = undefined
    const action = decided?.action ?? this.rules.step(record, {
      at: this.now,
      self: process.name,
      nodes: this.nodesAt(side),
      successor: this.successor,
      numbers: record.upgrade?.release.verdict === undefined ? this.counts : none,
      canReturn: record.upgrade === undefined || this.answers(side, record.upgrade.release.from),
      ids: Array.from({ length: 8 }, () => (++this.ids).toString(16).padStart(16, "0")),
      refusedAt: process.refusedAt
    })
    if (action._tag === "Wait") return
    const revision = decided?.revision ?? record.revision
    if (this.chance(0.1)) process.decided = { action, revision }
    else if (action._tag === "HandOver") this.handOver(process, action.to)
    else this.write(side, (now) => now.revision === revision ? Result.succeed(action.record) : Result.fail("changed"))
  }

  private handOver(process: Process, to: string): void {
    const target = this.processes.find((one) => one.name === to && one.side === process.side)
    if (target === undefined || !target.eligible || !this.isRunning(target) || this.chance(0.2)) {
      process.refusedAt = this.now
      return
    }
    this.masters[process.side] = target.run
    this.checks.reigns(target)
  }

  // Node loop

  private tell(process: Process, id: string, state: Upgrade.Launch["state"], detail?: string): void {
    this.write(
      process.side,
      (record) =>
        NodeTasks.recordLaunchState(record, { id, state, at: this.now, ...(detail === undefined ? {} : { detail }) })
    )
  }

  private launch(process: Process, launch: Upgrade.Launch): void {
    process.follows.add(launch.id)
    if (this.begun.has(launch.id)) return
    if (this.chance(this.refuses)) {
      this.begun.set(launch.id, {
        launch,
        by: process,
        side: process.side,
        startsAt: 0,
        state: "ended",
        detail: "refused"
      })
      return
    }
    const startsAt = this.now +
      (this.mode !== "in place" && this.chance(0.03) ? Infinity : this.pick(this.faults ? [300, 2000, 30_000] : [300]))
    this.begun.set(launch.id, { launch, by: process, side: process.side, startsAt, state: "starting", detail: "" })
    if (launch.name === process.name) this.leave(process)
  }

  private follow(process: Process): void {
    for (const id of process.follows) {
      const state = process.known.upgrade?.launches.find((one) => one.id === id)?.state
      const begun = this.begun.get(id)
      if (state === undefined || state === "serving" || state === "failed") process.follows.delete(id)
      else if (begun?.state === "ended") this.tell(process, id, "failed", begun.detail)
    }
  }

  private terminate(id: string): void {
    const begun = this.begun.get(id)
    const started = this.processes.find(({ launch }) => launch === id)
    if (started !== undefined) this.leave(started)
    else if (begun !== undefined) begun.state = "ended"
  }

  private leave(process: Process): void {
    process.isLeaving = true
    process.isServing = false
  }

  private work(process: Process): void {
    const { launch, memory, name, run, side, version } = process
    if (!this.chance(0.4)) process.known = this.records[side] ?? UpgradeRecord.empty
    const seen: NodeTasks.Observation = {
      at: this.now,
      nodes: this.nodesAt(side),
      by: this.mode === "by master" ? "master" : "node"
    }
    process.memory = NodeTasks.updateMemory(process.known, { ...memory, launch, version }, seen)
    const isMaster = this.masters[side] === run
    const own: NodeTasks.LocalState = {
      ...process.memory,
      name,
      run,
      version,
      launch,
      isInPlace: this.mode === "in place",
      isMaster
    }
    if (launch !== undefined) process.eligible = this.rules.isEligible(process.known, own, this.now)
    for (const duty of this.rules.duties(process.known, own, seen)) {
      if (duty._tag === "Leave") return this.leave(process)
      if (duty._tag === "Launch") this.launch(process, duty.launch)
      else if (duty._tag === "End") this.terminate(duty.id)
      else if (duty._tag === "Ready") this.tell(process, duty.id, "ready")
      else {
        process.isServing = true
        process.memory = { ...process.memory, hasAddress: true }
        this.tell(process, duty.id, "serving")
      }
    }
    this.follow(process)
  }

  private infrastructure(): void {
    for (const [id, begun] of this.begun) {
      if (begun.state !== "starting" || begun.startsAt > this.now) continue
      const { launch, side } = begun
      if (this.mode === "in place" && this.processes.includes(begun.by)) continue
      const isTaken = this.processes.some(({ name }) => name === launch.name)
      if (isTaken || (launch.version === next.version && this.chance(this.startFails))) {
        Object.assign(begun, { state: "ended", detail: isTaken ? "its name is taken" : "SyntaxError" })
        if (this.mode === "in place") this.restarts.push({ at: this.now + second, process: begun.by })
        continue
      }
      begun.state = "running"
      this.start(launch.name, launch.version, id, this.healsAt === undefined ? 0 : side)
      if (this.mode === "in place") Object.assign(this.processes.at(-1) ?? {}, { isServing: true })
    }
  }

  private traffic(ms: number): void {
    const { upgrade } = this.records[0] ?? UpgradeRecord.empty
    if (upgrade === undefined) return
    const { serial, stage } = upgrade.release
    if (this.stage !== `${serial}/${stage}`) this.counts = none
    this.stage = `${serial}/${stage}`
    const calls = Math.round(this.rate * ms / second)
    const toNext = Math.round(calls * (Upgrade.canariesOf(upgrade)?.share ?? 0) / RolloutState.whole)
    const { former, next } = this.counts
    this.counts = {
      former: { calls: former.calls + calls - toNext, errors: former.errors },
      next: { calls: next.calls + toNext, errors: next.errors + Math.round(toNext * this.errorRate) }
    }
  }

  private event(): void {
    const ms = this.faults ? this.pick([50, 200, 1000]) : this.now - this.writtenAt > 5 * second ? second : 200
    this.traffic(ms)
    this.now += ms
    if (this.healsAt !== undefined && (this.now >= this.healsAt || !this.faults)) this.heal()
    this.ghosts = this.ghosts.filter(({ until }) => until > this.now)
    this.restart()
    this.infrastructure()
    for (const process of this.processes) if (process.isLeaving && !this.chance(0.5)) this.end(process, false)
    for (let side = 0; side < this.records.length; side++) {
      this.elect(side)
      const master = this.master(side)
      if (master === undefined) continue
      this.look(master)
      this.lead(master)
    }
    for (const process of this.processes) if (this.isRunning(process) && !this.chance(0.2)) this.work(process)
    this.misfortune()
    this.checks.always()
  }

  /** Whether the simulation has settled. */
  private isQuiet(): boolean {
    const { release } = this.records[0]?.upgrade ?? {}
    const isOpen = release !== undefined && release.phase !== "over" &&
      (release.phase !== "paused" || release.paused === "by-hand")
    const isEnding = [...this.begun.values()].some(({ state }) => state === "starting" && this.mode !== "in place")
    return !isOpen && !isEnding && this.restarts.length === 0 &&
      this.now - Math.max(this.writtenAt, this.faultsEndedAt) > 40 * second
  }

  run(): this {
    const end = this.now + 120 * second
    while (this.now < end) this.event()
    this.faults = false
    this.faultsEndedAt = this.now
    for (const process of this.processes) process.pausedUntil = 0
    const last = this.now + 500 * second
    while (this.now < last && !this.isQuiet()) this.event()
    this.checks.atEnd()
    return this
  }
}
