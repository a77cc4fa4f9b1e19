/** Starts the members of groups in shared processes, and remembers the versions that must run alone.
 *
 * A group has one process for each set of process variables, and more while that one is busy or full. A member does not
 * wait in the `StartQueue`, because its process loads one member at a time.
 *
 * Invariants: F2 (a version that harms its neighbors runs alone), M5 (the tables and the attempts to start are
 * bounded). */
import { availableParallelism } from "node:os"
import type * as Executor from "../../../../contract/protocol/Executor.ts"
import * as Group from "../../../../contract/protocol/Group.ts"
import { warningPrefix } from "../../../../contract/protocol/LogLines.ts"
import * as Bounded from "../../../../os/Bounded.ts"
import * as Clock from "../../../../os/Clock.ts"
import * as Control from "../../channel/Control.ts"
import * as LoadTimeout from "../../group/LoadTimeout.ts"
import type { ExecutorWorker } from "../ExecutorWorker.ts"
import * as HostEnvironment from "../HostEnvironment.ts"
import type { Hosts } from "../Hosts.ts"
import type * as Launcher from "../Launcher.ts"
import type { MemoryBudget } from "../MemoryBudget.ts"
import { closedError, explainFailure, isReason, sandboxFailure, startError } from "../StartFailure.ts"
import type { GroupedInstance, Refusal } from "./GroupedInstance.ts"
import { GroupHost } from "./GroupHost.ts"
import * as GroupPolicy from "./GroupPolicy.ts"
import * as GroupProcess from "./GroupProcess.ts"

const maxRemembered = 4096
/** How long a busy version stays outside its group. Any other stays out until the node restarts. */
const busyMs = 3_600_000
/** How many processes a member may lose while it loads. */
const maxAttempts = 3
/** How long a group keeps its `Marker` after a failure that no member could be blamed for. */
const markMs = 3_600_000
/** The lines that explain a failed load arrive through another pipe. */
const lastLinesMs = 20
/** How long a start waits for a process to free the memory of its former members. */
const shrinkMs = 5000
const shrinkPollMs = 100
const canceled = "the instance's startup was canceled"

export interface Options {
  readonly clock: Clock.Clock
  readonly hosts: Hosts
  readonly memory: MemoryBudget
  readonly nice: number
  /** Returns the host's path for a path that a function sees. */
  readonly locate: (name: string, path: string) => string | undefined
  readonly hasGrant: (name: string) => boolean
  readonly timesOf: (spec: Executor.StartSpec) => { readonly startupMs: number; readonly graceMs: number }
  /** Waits until a new member is healthy. */
  readonly admit: (spec: Executor.StartSpec, member: GroupedInstance, withinMs: number) => Promise<void>
  readonly onWork: NonNullable<Executor.Executor["onWork"]>
  readonly onLog: (log: Executor.Log) => void
  readonly listener: () => Group.Listener | undefined
}

interface Attempt {
  readonly began: number
  /** Extends the startup timeout after a starved load, so that the process can still reach its verdict. */
  readonly extraMs: number
}

/** A process that is booting or running. */
interface Entry {
  readonly group: string
  /** Identifies the group and the process variables. */
  readonly key: string
  readonly ready: Promise<GroupHost>
  host?: GroupHost
}

export class Groups {
  readonly #options: Options
  readonly #entries = new Set<Entry>()
  readonly #separations = new Map<string, { readonly separation: Group.Separation; readonly at: number }>()
  /** The estimated size of each function's latest member. */
  readonly #sizes = new Map<string, number>()
  /** When each group last failed for an unknown reason. */
  readonly #unexplainedFailures = new Map<string, number>()
  #isClosed = false

  constructor(options: Options) {
    this.#options = options
  }

  get processes(): number {
    return this.#entries.size
  }

  get members(): number {
    return this.#entries.values().reduce((sum, { host }) => sum + (host?.size ?? 0), 0)
  }

  get separations(): ReadonlyArray<Group.Separation> {
    return [...this.#separations.keys()].flatMap((version) => this.#findSeparation(version) ?? [])
  }

  /** Returns the memory that a start needs, or undefined if the function runs alone. */
  sizeOf({ name, options, version }: Executor.Sized): number | undefined {
    if (options?.group === undefined || this.#findSeparation(version) !== undefined) return undefined
    const hasHost = this.#entries.values().some((entry) => entry.group === options.group && isAvailable(entry))
    return (hasHost ? 0 : GroupPolicy.hostMb) + (this.#sizes.get(name) ?? GroupPolicy.unknownMemberMb)
  }

  /** Resolves to undefined if the function must run alone. Rejects with `StartError`. */
  async start(spec: Executor.StartSpec, group: string, began: number): Promise<Executor.Instance | undefined> {
    if (this.#options.hasGrant(spec.name)) this.#separate(spec, "unshareable", "it has a granted path")
    let extraMs = 0
    for (let attempt = 1; this.#findSeparation(spec.version) === undefined; attempt++) {
      if (attempt > maxAttempts) throw startError("host-crash", "the group's process failed while it was loading")
      const outcome = await this.#try(spec, group, { began, extraMs })
      if (!("_tag" in outcome)) return outcome
      if (outcome._tag === "Unshareable") this.#separate(spec, outcome.cause, outcome.detail)
      if (outcome._tag === "Starved") extraMs = LoadTimeout.maxMs
      if (outcome._tag === "Starved" && attempt === maxAttempts) throw startError("capacity", outcome.detail)
    }
    return undefined
  }

  log(worker: ExecutorWorker, line: Control.Line): void {
    for (const { host } of this.#entries) if (host?.worker === worker) host.log(line)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#entries].flatMap(({ host }) => host?.stop("the executor closed") ?? []))
  }

  async #try(spec: Executor.StartSpec, group: string, attempt: Attempt): Promise<GroupedInstance | Refusal> {
    if (this.#isClosed) throw closedError()
    const warnings: Array<string> = []
    const locate = (path: string) => this.#options.locate(spec.name, path)
    const env = HostEnvironment.resolve(spec.env, (text) => warnings.push(text), locate)
    const key = JSON.stringify([group, env])
    await this.#makeRoom(spec)
    const entry = this.#pick(key) ?? this.#boot({ group, key, env })
    const start = entry.host === undefined ? "cold" : "prewarmed"
    const host = await entry.ready.catch((reason: unknown) => {
      if (!isReason(reason) || reason instanceof Error) throw reason
      // On its own, the function gets a diagnosis of its variables.
      if (env !== undefined && reason.lacksRoom !== true) return undefined
      throw startError(
        this.#isClosed ? "closed" : reason.lacksRoom === true ? "capacity" : "host-crash",
        reason.message
      )
    })
    if (host === undefined) {
      return { _tag: "Unshareable", cause: "unshareable", detail: "a group's process cannot start with its variables" }
    }
    if (!host.isOpen) return { _tag: "HostLost" }
    const member = host.add({ spec, start, graceMs: this.#options.timesOf(spec).graceMs })
    for (const text of warnings) this.#log(member, Control.warning(text))
    return await this.#load(host, member, attempt) ?? member
  }

  /** The calls that a stalled process still holds matter less than the members that need its memory. */
  async #makeRoom(spec: Executor.StartSpec): Promise<void> {
    const { clock, memory } = this.#options
    memory.measure()
    const closed = memory.fits(spec) ? [] : [...this.#entries].flatMap(({ host }) => host?.isOpen === false ? host : [])
    for (const { worker } of closed) worker.kill({ kind: "host-crash", message: "its successor needed its memory" })
    if (closed.length > 0) await Promise.all(closed.map(({ worker }) => worker.exited)).then(() => memory.measure())
    const deadline = clock.now() + shrinkMs
    const isShrinking = () => this.#entries.values().some(({ host }) => host?.isOpen === true && host.isShrinking)
    while (!memory.fits(spec) && isShrinking() && clock.now() < deadline) {
      await Clock.sleep(clock, shrinkPollMs)
      memory.measure()
    }
    // A member is small enough to use part of the safety margin.
    memory.require({ ...spec, isSuccessor: true })
  }

  async #load(host: GroupHost, member: GroupedInstance, { began, extraMs }: Attempt): Promise<Refusal | undefined> {
    const { spec } = member
    const { admit, clock, nice, timesOf } = this.#options
    const timeoutMs = timesOf(spec).startupMs + extraMs
    const cancel = (): void => void member.stop(canceled)
    spec.signal?.addEventListener("abort", cancel)
    try {
      const bundlePath = await provide(host, member)
      if (spec.signal?.aborted === true) throw startError("stopped", canceled)
      const deadline = clock.now() + timeoutMs
      const refusal = await member.init({ began, nice, timeoutMs, bundlePath })
      if (refusal !== undefined) {
        void member.stop("it could not load in this process")
        return refusal
      }
      await admit(spec, member, deadline - clock.now())
      host.count(member)
      Bounded.set(this.#sizes, spec.name, member.codeMb, maxRemembered)
      return undefined
    } catch (error) {
      void member.stop("the instance failed to start")
      await Clock.sleep(clock, lastLinesMs)
      throw this.#isClosed ? closedError() : await explainFailure(clock, error, spec)
    } finally {
      spec.signal?.removeEventListener("abort", cancel)
    }
  }

  /** Prefers the oldest process that is not busy, so that the others empty. Returns undefined to boot another. */
  #pick(key: string): Entry | undefined {
    const entries = [...this.#entries].filter((entry) => entry.key === key && isAvailable(entry))
    const [calmest] = entries.toSorted((a, b) => shareOf(a) - shareOf(b))
    const calm = entries.find((entry) => shareOf(entry) < GroupPolicy.calmShare)
    const isSplitting = entries.length < availableParallelism() && entries.some(({ host }) => host?.isSplitting)
    return calm ?? (isSplitting ? undefined : calmest)
  }

  #canSplit(key: string): boolean {
    const entries = [...this.#entries].filter((entry) => entry.key === key && isAvailable(entry))
    return entries.some((entry) => shareOf(entry) < GroupPolicy.calmShare) ||
      (entries.length < availableParallelism() && this.#options.memory.measure().freeMb >= 2 * GroupPolicy.hostMb)
  }

  #boot({ env, group, key }: Pick<Entry, "group" | "key"> & { readonly env: Launcher.Environment | undefined }): Entry {
    const { clock, hosts, listener, memory, nice } = this.#options
    const { hardMb, softMb } = GroupPolicy.limitsOf(memory.measure().totalMb)
    const markedMs = clock.now() - (this.#unexplainedFailures.get(group) ?? -Infinity)
    const boot = { nice: 0, isWarm: true, group: { limitMb: softMb, markMs: Math.max(0, markMs - markedMs) } }
    const sized = {
      name: `the group ${group}`,
      version: key,
      limits: { memoryMb: hardMb },
      fixedMb: GroupPolicy.hostMb
    }
    const ready = memory.admit(sized, async (track) => {
      const worker = await hosts.spawnAlone(hardMb, boot, { env, bare: GroupProcess.make })
      const host = entry.host = new GroupHost({
        worker,
        softMb,
        separate: ({ spec }, cause, detail) => this.#separate(spec, cause, detail),
        onUnexplainedFailure: () => Bounded.set(this.#unexplainedFailures, group, clock.now(), maxRemembered),
        isShort: () => memory.freeMb < GroupPolicy.hostMb,
        canSplit: () => this.#canSplit(key),
        onFailure: (failure) => listener()?.onFailure({ ...failure, group }),
        onLine: (member, line) => member === undefined ? listener()?.onLine(group, line.text) : this.#log(member, line)
      })
      track(residentOf(host))
      worker.maxMemoryMb = 2 * hardMb + 256
      worker.host.assign(worker.id, hardMb)
      worker.host.lowerPriority(worker, nice)
      return host
    })
    const entry: Entry = { group, key, ready }
    this.#entries.add(entry)
    const remove = (): boolean => this.#entries.delete(entry)
    // Each start that waits for the process reports its failure.
    ready.then(({ worker }) => worker.exited).then(remove, remove)
    return entry
  }

  #findSeparation(version: string): Group.Separation | undefined {
    const { at = 0, separation } = this.#separations.get(version) ?? {}
    if (separation?.cause !== "busy" || this.#options.clock.now() - at < busyMs) return separation
    this.#separations.delete(version)
    return undefined
  }

  #separate(spec: Executor.StartSpec, cause: Group.Cause, detail: string): void {
    const { name, options, version } = spec
    const earlier = this.#findSeparation(version)
    // A member that blocks the loop for long may turn out to be filling the heap.
    const isNew = earlier === undefined || (earlier.cause !== cause && cause !== "busy" && cause !== "unshareable")
    if (options?.group === undefined || !isNew) return
    const separation = { name, version, group: options.group, cause, detail }
    Bounded.set(this.#separations, version, { separation, at: this.#options.clock.now() }, maxRemembered)
    this.#options.listener()?.onSeparation(separation)
    const text = warningPrefix + Group.describe(separation)
    spec.onLog?.({ ...Control.warning(text), instance: name, name, version })
  }

  #log({ id, spec: { name, onLog, version } }: GroupedInstance, { work, ...line }: Control.Line): void {
    if (work !== undefined) this.#options.onWork({ name, version }, work)
    if (work !== undefined && line.dropped === 0) return
    const log = { ...line, instance: id, name, version }
    onLog?.(log)
    this.#options.onLog(log)
  }
}

const isAvailable = ({ host }: Entry): boolean => host === undefined || (host.isOpen && !host.isFull)

const shareOf = ({ host }: Entry): number => host?.share ?? 0

/** The members' code is not growth, which decides what to kill when the node runs out of memory. */
const residentOf = (host: GroupHost): Parameters<MemoryBudget["follow"]>[1] => ({
  get memoryMb() {
    const { memoryMb } = host.worker
    return Math.max(Math.min(memoryMb, GroupPolicy.hostMb), Math.round(memoryMb - host.codeMb))
  },
  get reason() {
    return host.abortReason ?? host.worker.reason
  },
  exited: host.worker.exited,
  remeasure: () => host.worker.remeasure(),
  abort: (reason) => host.abort(reason)
})

/** Returns the path at which the process finds a member's bundle. */
const provide = async ({ worker: { host: { launcher } } }: GroupHost, member: GroupedInstance): Promise<string> => {
  try {
    const { bundlePath } = member.spec
    return await launcher.lend?.({ bundlePath, directory: String(member.member), until: member.unloaded }) ?? bundlePath
  } catch (error) {
    // As with any bundle that cannot be read, the gateway then restores the files.
    throw startError("import-failed", sandboxFailure(error).message)
  }
}
