/** Invariant checks for simulated upgrades. */
import type * as NodeTasks from "../../../src/platform/upgrade/NodeTasks.ts"
import type * as Planner from "../../../src/platform/upgrade/Planner.ts"
import * as Upgrade from "../../../src/platform/upgrade/Upgrade.ts"
import type * as UpgradeRecord from "../../../src/platform/upgrade/UpgradeRecord.ts"

/** Whether a replacement is launched by the old node, launched by the master, or restarted in place. */
export type Mode = "by node" | "by master" | "in place"

export interface Process {
  readonly name: string
  readonly run: number
  readonly version: string
  readonly launch: string | undefined
  memory: NodeTasks.Memory
  eligible: boolean
  isServing: boolean
  side: number
  /** This process's copy of the record. */
  known: UpgradeRecord.UpgradeRecord
  pausedUntil: number
  /** The node has announced its departure but has not exited yet. */
  isLeaving: boolean
  /** The launches that this process is monitoring. */
  readonly follows: Set<string>
  decided: { readonly action: Planner.Action; readonly revision: number } | undefined
  refusedAt: number | undefined
}

export interface World {
  readonly now: number
  readonly size: number
  readonly mode: Mode
  readonly processes: ReadonlyArray<Process>
  /** One record per side of a partition. */
  readonly records: ReadonlyArray<UpgradeRecord.UpgradeRecord>
  readonly begun: ReadonlyMap<string, { readonly launch: Upgrade.Launch; readonly state: string }>
  readonly wasParted: boolean
  readonly wasEverParted: boolean
  readonly isRunning: (process: Process) => boolean
  readonly master: (side: number) => Process | undefined
  readonly answers: (side: number, version: string) => boolean
}

/** Maps a node and its replacement to the same slot name. */
export const placeOf = (name: string): string => name.replace(/\.b$/, "")

const second = 1000
/** Time allowed for the master to act and for the result to spread. */
const slackMs = 15 * second

/** How long a crash can go undetected. */
const unnoticedMs = 5 * second

export class UpgradeChecks {
  private readonly givenUp = new Set<string>()
  readonly violations: Array<string> = []
  /** The outcome of the last upgrade. */
  end = "nothing"
  /** Whether the current write comes from an operator. */
  isAsked = false
  private readonly trial: World
  /** Slots whose nodes were killed. */
  private readonly lost = new Set<string>()
  private readonly killedAt = new Map<string, number>()
  private readonly strayingSince = new Map<number, number>()
  private readonly overdueSince = new Map<number, number>()

  constructor(trial: World) {
    this.trial = trial
  }

  private violated(id: string, what: string): void {
    this.violations.push(`${id}: ${what}`)
  }

  private isServed(place: string): boolean {
    return this.trial.processes.some((one) => one.isServing && placeOf(one.name) === place)
  }

  killed({ name }: Process): void {
    this.killedAt.set(placeOf(name), this.trial.now)
  }

  healed(): void {
    this.overdueSince.clear()
    this.strayingSince.clear()
  }

  /** Checks a write to the record. */
  written(
    side: number,
    { failed, upgrade: before }: UpgradeRecord.UpgradeRecord,
    { upgrade }: UpgradeRecord.UpgradeRecord
  ): void {
    if (upgrade === undefined) return
    const { launches, leaving, program, release } = upgrade
    const isNew = before === undefined || before.release.startedAt !== release.startedAt
    if (isNew && !this.isAsked && failed.some(({ digest }) => digest === program.digest)) {
      this.violated("P7", "a program that was given up is released again though nobody asked")
    }
    const { verdict } = release
    if (!isNew && leaving.length > before.leaving.length) this.checkLast(side, upgrade)
    if (
      !isNew && before.release.verdict !== undefined &&
      JSON.stringify(before.release.verdict) !== JSON.stringify(verdict)
    ) {
      this.violated("D2", "a verdict was changed")
    }
    const isReturning = release.phase === "returning" && before?.release.verdict === undefined
    if (isReturning && !this.trial.answers(side, release.from)) {
      this.violated("D4", "calls go back to nodes that do not answer")
    }
    if (verdict?.reason === "judged" && verdict.numbers.next.calls < release.plan.calls) {
      this.violated("P3", "promoted without enough calls")
    }
    // A node that restarts in place can report after it was given up. It is running by then, beside its substitute.
    for (const { id, name, replaces, state } of launches) {
      if (state === "failed" && name === replaces) this.givenUp.add(id)
    }
    const begun =
      launches.filter(({ id, state, version }) => version === release.to && state !== "failed" && !this.givenUp.has(id))
        .length
    if (verdict?.outcome !== "promoted") {
      if (verdict === undefined && begun > Upgrade.canariesFor(upgrade)) {
        this.violated("P3", "too many nodes before a verdict")
      }
      const old = this.trial.processes.filter(({ version }) => version === release.from)
      if (
        !isNew &&
        leaving.some((one) =>
          old.some(({ run }) => run === one.run) && !before.leaving.some(({ run }) => run === one.run)
        )
      ) {
        this.violated("P3", "a former node is to leave before a verdict")
      }
    }
  }

  /** Checks a node that becomes master. */
  reigns({ launch, memory, side, version }: Process): void {
    const isCanary = launch !== undefined && !memory.hasAddress && memory.aloneSince === undefined
    const isOther = (one: Process) => one.side === side && one.version !== version && this.trial.isRunning(one)
    if (isCanary && this.trial.processes.some(isOther)) this.violated("P6", "a canary is master")
  }

  /** Checks that the original master does not leave before the other nodes are replaced. */
  private checkLast(side: number, { last, launches, leaving }: Upgrade.Upgrade): void {
    const { processes } = this.trial
    const former = processes.find(({ name, run }) => name === last && leaving.some((one) => one.run === run))
    const waiting = processes.find((one) =>
      one.side === side && one.version === former?.version && !one.isLeaving && this.trial.isRunning(one) &&
      !leaving.some(({ run }) => run === one.run) &&
      launches.filter(({ replaces, state }) => replaces === one.name && state === "failed").length < 3
    )
    if (waiting !== undefined) this.violated("P2", `the master's node is to leave before ${waiting.name}`)
  }

  private checkPlaces(): void {
    const { mode, size } = this.trial
    const missing: Array<string> = []
    for (let i = 0; i < size; i++) {
      const place = `n${i}`
      if (this.isServed(place)) this.lost.delete(place)
      else if (this.trial.now - (this.killedAt.get(place) ?? -Infinity) < unnoticedMs) this.lost.add(place)
      else if (!this.lost.has(place)) missing.push(place)
    }
    const breadth = mode === "in place" ? Math.max(1, Math.floor(size / 5)) : 0
    // Each side of a partition counts only its own nodes, and a master stops those it cannot see.
    const isParted = this.trial.wasParted
    if (missing.length <= (isParted ? 2 * breadth + Number(mode === "by master") : breadth)) return
    this.violated("P1", `nobody serves in the place of ${missing.join()}`)
    for (const place of missing) this.lost.add(place)
  }

  always(): void {
    const { mode, now, processes, records } = this.trial
    this.checkPlaces()
    for (const one of processes) {
      const named = records[one.side]?.upgrade?.launches.some(({ id }) => id === one.launch) ?? false
      const isStraying = mode !== "in place" && one.launch !== undefined && !one.memory.hasAddress && !named &&
        this.trial.isRunning(one)
      const since = this.strayingSince.get(one.run) ?? now
      if (!isStraying) this.strayingSince.delete(one.run)
      else {
        this.strayingSince.set(one.run, since)
        if (now - since > 10 * second + slackMs) {
          this.violated("P5", `${one.name} is not named by any release and stays`)
          this.strayingSince.set(one.run, Infinity)
        }
      }
    }
    for (let side = 0; side < records.length; side++) this.checkTime(side, records[side]?.upgrade)
  }

  private checkTime(side: number, upgrade: Upgrade.Upgrade | undefined): void {
    const { now } = this.trial
    const release = upgrade?.release
    const isLate = release !== undefined && release.phase !== "over" && release.phase !== "paused" &&
      now > Math.max(release.until, release.phase === "returning" ? (release.verdict?.at ?? 0) + 300 * second : 0)
    if (!isLate || this.trial.master(side) === undefined) {
      this.overdueSince.delete(side)
      return
    }
    const since = this.overdueSince.get(side) ?? now
    this.overdueSince.set(side, since)
    if (now - since > slackMs) {
      this.violated("P4", `${release.phase} behind the deadline`)
      this.overdueSince.set(side, Infinity)
    }
  }

  atEnd(): void {
    const { begun, mode, processes, records } = this.trial
    for (const { launch: { name, replaces }, state } of begun.values()) {
      // Launches on one side of a partition are lost when the other side's record wins.
      const isKnown = mode === "by master" || processes.some((one) => one.name === replaces)
      if (state === "starting" && isKnown && !this.trial.wasEverParted && mode !== "in place") {
        this.violated("P5", `${name} hangs at its start, and nobody ends it`)
      }
    }
    const { upgrade } = records[0] ?? {}
    if (processes.length === 0 || upgrade === undefined) return
    if (this.trial.master(0) === undefined) this.violated("P9", "no node is master")
    const { paused, phase, verdict, to, from } = upgrade.release
    this.end = phase === "paused" ? `${paused}` : `${verdict?.outcome} ${verdict?.reason}`
    if (phase === "paused") return
    if (phase !== "over") return this.violated("P4", `still ${phase} at the end`)
    const wanted = verdict?.outcome === "promoted" ? to : from
    const { left = 0 } = upgrade
    const others = processes.filter(({ version }) => version !== wanted)
    if (others.length !== left) {
      this.violated(
        "P8",
        `${others.map(({ name }) => name).join()} have another version than ${wanted}`
      )
    }
    const places = processes.map(({ name }) => placeOf(name))
    if (new Set(places).size < places.length - left) {
      this.violated(
        "P5",
        `two nodes for one place: ${processes.map(({ name }) => name).join()}`
      )
    }
  }
}
