/** Starts, replaces and stops the local instances of one function version, and backs off after failed starts.
 *
 * `InstancePool` extends this class instead of holding an instance of it, so that the call path reads one object. */
import { availableParallelism } from "node:os"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import type { Stage } from "../dispatch/FunctionIndex.ts"
import { workMs } from "./IdlePolicy.ts"
import * as InstancePolicy from "./InstancePolicy.ts"
import * as InstanceStart from "./InstanceStart.ts"
import * as InstanceStop from "./InstanceStop.ts"
import * as KeepWarm from "./KeepWarm.ts"
import type { LeaseRenewal } from "./LeaseRenewal.ts"
import { Slot } from "./Slot.ts"

const minBackoffMs = 200
/** Timeout for an instance's idle check. */
const idleWithinMs = 100
export const maxBackoffMs = 5000
/** Stands in for the deadline of a start that no call is waiting for. */
const deployPatienceMs = 10_000
const restartPatienceMs = 60_000
const drainPollMs = 100
const cores = availableParallelism()

export interface Crash {
  readonly reason: Executor.StartReason
  readonly message: string
  readonly hadStarted: boolean
}

export interface Owner extends InstanceStart.Resources, Pick<InstanceStop.Options, "metrics"> {
  /** True if the executor used to work but currently cannot start any function. */
  readonly isExecutorDown: boolean
  readonly isDraining: boolean
  readonly hasLeft: boolean
  /** The functions that `shoal stop` keeps offline. */
  readonly stopped: ReadonlyMap<string, string>
  /** Every instance that has joined a pool and has not exited. */
  readonly running: Map<Executor.Instance, Link.Version>
  /** The function of each instance that takes no more calls, until its process has exited. */
  readonly exiting: Map<Slot, string>
  /** Whether a version is pinned to another node. */
  readonly isElsewhere: (manifest: Link.Version) => boolean
  readonly link: Pick<ControlLink, "notify">
  readonly leases: LeaseRenewal
  readonly eviction: InstanceStart.Resources["eviction"] & {
    readonly allowsLingering: boolean
    usageOf(name: string): KeepWarm.Usage
  }
  /** Called when a start fails because the node is at capacity. `isFirst` means that no instance is running. */
  readonly onCapacityError: (error: Executor.StartError, isFirst: boolean) => void
  /** Called when an instance of a deployed version crashes or fails to start. */
  readonly onCrash: (manifest: Link.Version, crash: Crash) => void
  readonly log: (level: "info" | "warn" | "error", message: string, fields: Readonly<Record<string, unknown>>) => void
}

/** How long to keep the instance after a deploy, since the catalog update may not have reached this gateway yet. */
export const graceMs = 5000

/** Keeps idle instances while their version is being deployed: during its startup check, and for a while afterward. */
type Hold = { readonly _tag: "Checking" } | { readonly _tag: "Until"; readonly at: number }

interface StartOptions {
  readonly reason: InstancePolicy.StartReason
  readonly hooks?: InstanceStart.Hooks | undefined
  /** Limits the start to this room. By default, it may evict. */
  readonly room?: InstanceStart.Room | undefined
  /** Cancels a start that gives way to those that calls are waiting for. */
  readonly background?: AbortController
}

type Started = Executor.Instance | Executor.StartError

export abstract class InstanceSet implements InstancePolicy.FunctionState {
  readonly manifest: Link.Version
  /** The maximum number of instances. */
  readonly limit: number
  /** The maximum number of instances that `ScalingPolicy` may scale up to. */
  readonly scaleLimit: number
  /** True if the cluster runs only one instance of the version. */
  readonly isSingle: boolean
  /** True if all of the version's instances run on one node. */
  readonly isPinned: boolean
  readonly slots: Array<Slot> = []
  /** The only instance, while another node gets all of the calls. The next start resumes it. */
  parked: Slot | undefined
  stage: Stage = "current"
  /** When the version last left service, unless it has returned. */
  retiredAt: number | undefined
  usedAt = 0
  /** When this node was chosen for the version. Undefined if it only took the version in; see `Warm.Version`. */
  settledAt: number | undefined
  readonly usage: KeepWarm.Usage
  #hold: Hold | undefined
  /** The domains that the latest deploy gave the function. */
  #domains: ReadonlyArray<string> = []
  readonly #owner: Owner
  protected crashedAt = -Infinity
  readonly #starts = new Map<StartOptions, Promise<Started>>()
  /** The instances that are waiting for their successor. */
  readonly #superseded = new Set<Slot>()
  #failures = 0
  protected failedUntil = 0
  /** Why the latest start failed, until one succeeds. */
  startError: string | undefined
  /** When the backoff after a capacity error ends. */
  protected fullUntil = 0

  constructor(manifest: Link.Version, owner: Owner) {
    this.manifest = manifest
    this.#owner = owner
    this.usage = owner.eviction.usageOf(manifest.name)
    this.isSingle = manifest.options?.singleInstance === true || Versions.isExclusive(manifest)
    this.isPinned = this.isSingle || manifest.options?.volumes !== undefined

    const instances = this.isSingle ? 1 : Versions.limit(manifest.limits, "instances")
    this.scaleLimit = instances === "auto" ? cores : instances
    this.limit = instances === "auto" ? Math.max(manifest.limits.instances, cores) : instances
  }

  abstract readonly isBound: boolean
  abstract readonly isApp: boolean
  abstract readonly hasDefaultIdle: boolean
  abstract readonly allowsLingering: boolean
  abstract readonly idleMs: number
  /** Called when an instance answers a ping. */
  abstract heard(slot: Slot, now: number): void
  /** The calls that are waiting for an instance, oldest first. */
  abstract readonly queue: ReadonlySet<{ readonly deadline: number }>
  /** Called when a new instance can take calls. */
  protected abstract onReady(instance: Executor.Instance): void
  /** Called after an instance has exited, or a start was canceled. */
  protected abstract refill(): void
  /** Called when a start has failed and no other instance is running or starting. */
  protected abstract onUnavailable(error: Executor.StartError): void

  get isStopped(): boolean {
    return this.#owner.stopped.has(this.manifest.name)
  }

  get isDraining(): boolean {
    return this.#owner.isDraining
  }

  get hasLeft(): boolean {
    return this.#owner.hasLeft
  }

  get isStandby(): boolean {
    return this.isPinned && this.#owner.isElsewhere(this.manifest)
  }

  admits(reason: InstancePolicy.StartReason): boolean {
    return InstancePolicy.findObstacle(reason, this) === undefined
  }

  get starting(): number {
    return this.#starts.size
  }

  /** Counts the instances that are not waiting for a successor. */
  countCurrent(): number {
    return this.slots.filter(({ use }) => use !== "outdated").length
  }

  isFailing(now: number): boolean {
    return this.failedUntil > now
  }

  /** Whether the latest start failed. */
  get hasFailedStart(): boolean {
    return this.#failures > 0
  }

  resetBackoff(): void {
    this.#failures = 0
    this.failedUntil = 0
  }

  get isBeingChecked(): boolean {
    return this.#hold?._tag === "Checking"
  }

  isHeld(now: number): boolean {
    return this.#hold !== undefined && (this.#hold._tag === "Checking" || this.#hold.at > now)
  }

  beginCheck(domains: ReadonlyArray<string>): void {
    this.#hold = { _tag: "Checking" }
    this.#domains = domains
  }

  /** Ends the startup check, but keeps idle instances for another `holdMs`. */
  endCheck(holdMs = 0): void {
    this.#hold = { _tag: "Until", at: this.#owner.now() + holdMs }
  }

  /** Limits the hold once the version is in use. */
  shortenHold(): void {
    if (this.#hold?._tag === "Until" && this.#hold.at > this.#owner.now() + graceMs) this.endCheck(graceMs)
  }

  /** Returns a running or starting instance, or starts one if there is none. */
  async warm(reason: "deploy" | "check", hooks: InstanceStart.Hooks): Promise<Started> {
    const slot = this.slots.find(({ use }) => use !== "outdated")
    return slot?.instance ?? [...this.#starts.values()].at(-1) ?? this.start({ reason, hooks })
  }

  /** Starts instances until `count` are running, subject to limits and backoff. */
  async warmTo(count: number, reason: InstancePolicy.StartReason): Promise<void> {
    const evicts = reason === "minimum"
    // A parked instance is resumed, so it needs neither room nor the end of a backoff.
    const mayStart = this.admits(reason) && (this.parked !== undefined || this.canStart(evicts))
    const missing = mayStart ? Math.min(count, this.limit) - this.slots.length - this.starting : 0
    if (missing <= 0 && this.slots.length >= count) return

    for (let i = 0; i < missing; i++) void this.start({ reason, room: evicts ? undefined : "reclaimable" })
    await Promise.all(this.#starts.values())
  }

  /** Starts instances until `count` are running, apart from outdated ones. Returns the errors. */
  async startInBackground(
    count: number,
    reason: InstancePolicy.StartReason,
    room: InstanceStart.Room
  ): Promise<ReadonlyArray<Executor.StartError>> {
    const missing = Math.min(count, this.limit) - this.countCurrent() - this.starting
    for (let i = 0; i < missing; i++) void this.start({ reason, room, background: new AbortController() })
    return (await Promise.all(this.#starts.values())).filter(Executor.isStartError)
  }

  /** Cancels the background starts that no call has joined, and returns them. */
  cancelBackgroundStarts(): ReadonlyArray<Promise<unknown>> {
    if (this.queue.size > 0) return []
    return [...this.#starts].flatMap(([{ background }, started]) => {
      if (background?.signal.aborted !== false) return []
      background.abort()
      return [started]
    })
  }

  /** Continues the idle time of an instance that this pool has taken over from, so that a move does not reset it. The
   * instances that have started since `requestedAt` have none of their own. */
  inherit({ idleMs, isDormant }: InstancePolicy.Predecessor, requestedAt: number): void {
    const idleSince = this.#owner.now() - idleMs
    for (const slot of this.slots) {
      slot.wasDormant ||= isDormant === true
      const isNew = slot.startedAt >= requestedAt && slot.idleSince === slot.startedAt && slot.inflight === 0
      if (slot.use === "serving" && (isNew || idleSince > slot.idleSince)) slot.idleSince = idleSince
    }
    if (this.slots.length > 0) this.usedAt = Math.max(...this.slots.map((slot) => slot.idleSince))
  }

  /** Replaces one instance once its successor is ready. If the successor fails to start, the instance keeps serving. */
  async replace(slot: Slot): Promise<Executor.StartError | undefined> {
    const started = await this.start({ reason: "replacement" })
    if (Executor.isStartError(started)) return started

    // A slow transfer may keep the old instance running for much longer than a restart should take.
    const patience = Clock.sleep(this.#owner, this.manifest.limits.timeoutMs + restartPatienceMs, { ref: false })
    await Promise.race([this.retire(slot, "replaced"), patience])
    return undefined
  }

  /** Stops sending calls to an instance, and stops it once its calls and its background work have finished. */
  async retire(slot: Slot, reason: string): Promise<void> {
    this.#remove(slot)
    this.#owner.exiting.set(slot, this.manifest.name)

    // Calls and connections have their own deadlines.
    while (!slot.hasEnded && slot.inflight + slot.connections > 0) {
      await Clock.sleep(this.#owner, drainPollMs, { ref: false })
    }
    await this.#stop(slot, reason, "calls")
  }

  /** Takes the only instance out of the routing table, and leaves it running. */
  park(slot: Slot): void {
    this.slots.length = 0
    this.parked = slot
    this.#owner.link.notify("stopped", this.manifest.version)
  }

  /** Returns the parked instance to service, if there is one. */
  resume(): Executor.Instance | undefined {
    const slot = this.parked
    if (slot === undefined) return undefined

    this.parked = undefined
    this.slots.push(slot)
    slot.instance.watches?.setDraining(false)
    this.#owner.link.notify("started", this.manifest.version)
    this.heard(slot, this.#owner.now())
    return slot.instance
  }

  /** Ends an instance's probation. If its first call has failed, the next one gets a new instance. */
  endProbation(slot: Slot, hasFailed: boolean): void {
    // A single instance must not serve beside its successor, so a later call decides.
    if (hasFailed && this.isSingle && slot.inflight + slot.connections > 1) return
    slot.isOnProbation = false
    if (!hasFailed || slot.use === "withdrawn") return

    this.#owner.log("info", "replacing a restored instance whose first call failed", this.fields(slot))
    void this.retire(slot, "its first call failed")
    this.refill()
  }

  /** Stops sending calls to the running instances. The caller must stop them. */
  withdraw(): void {
    for (const slot of this.slots.slice()) this.#remove(slot)
  }

  protected canStart(evicts = false): boolean {
    const { eviction, isExecutorDown, now } = this.#owner
    return !isExecutorDown && Math.max(this.failedUntil, this.fullUntil) <= now() &&
      (evicts || eviction.offers("reclaimable", this.manifest))
  }

  /** Pings an instance, and marks it to be killed if it does not respond. */
  check(slot: Slot): void {
    this.ping(slot, this.#owner.now(), true)
  }

  ping(slot: Slot, now: number, isDoomed = false): void {
    if (!slot.expectAnswer(now, isDoomed)) return
    void slot.instance.ping().then((isAlive) => {
      if (!isAlive || slot.hasEnded) return
      slot.answered()
      this.heard(slot, this.#owner.now())
    })
  }

  /** Stops an idle instance unless it still has background work. */
  async stopIfIdle(slot: Slot, reason: string): Promise<boolean> {
    slot.recordWork({ _tag: "Checking" })
    const idle = await slot.instance.isIdle(idleWithinMs)
    slot.recordWork({ _tag: "Working", until: this.#owner.now() + workMs })

    // The instance may have received a call or exited during the check.
    if (!idle || slot.inflight + slot.connections > 0 || slot.use === "withdrawn") return false
    await this.#stop(slot, reason, "nothing")
    return true
  }

  /** Lets an idle instance outlive its idle timeout if only a call can make it run code, and stops it otherwise. */
  protected async lingerOrStop(slot: Slot): Promise<void> {
    const { idleSince } = slot
    slot.recordWork({ _tag: "Checking" })
    const activity = await slot.inspect()
    slot.recordWork({ _tag: "Unknown" })

    // The answer is obsolete if the instance received a call during the check.
    if (slot.idleSince !== idleSince || slot.inflight > 0) return
    if (activity === "dormant") slot.recordWork({ _tag: "Dormant", idleSince })
    else await this.stopIfIdle(slot, "idle")
  }

  protected fields(slot: Slot): Readonly<Record<string, unknown>> {
    return { function: this.manifest.name, version: this.manifest.version, instance: slot.instance.id }
  }

  protected async kill(slot: Slot): Promise<void> {
    slot.markKilled()
    this.#remove(slot)
    this.#owner.log("warn", "killed an unresponsive instance", this.fields(slot))
    await slot.instance.stop("spinning")
  }

  async #stop(slot: Slot, reason: string, awaited: InstanceStop.Awaited): Promise<void> {
    this.#remove(slot)
    this.#owner.exiting.set(slot, this.manifest.name)
    if (!slot.hasEnded) {
      await InstanceStop.finish(this.#owner, new Map([[slot.instance, this.manifest]]), { reason, awaited })
    }
    if (!slot.hasEnded) await slot.instance.stop(reason)
    this.#owner.exiting.delete(slot)
  }

  #remove(slot: Slot): void {
    slot.instance.watches?.setDraining(true)
    if (this.parked === slot) {
      this.parked = undefined
      return slot.changeUse("withdrawn")
    }

    const at = this.slots.indexOf(slot)
    if (at === -1) return
    this.slots.splice(at, 1)

    // The pool was counting on this instance, so the surplus ones return to service.
    if (slot.use !== "surplus") {
      for (const other of this.slots) other.changeUse("serving")
    }
    slot.changeUse("withdrawn")
    if (this.slots.length === 0) this.#owner.link.notify("stopped", this.manifest.version)
  }

  #refusalOf(reason: InstancePolicy.StartReason): Executor.StartError | undefined {
    const obstacle = InstancePolicy.findObstacle(reason, this)
    return obstacle && new Executor.StartError({ reason: "closed", message: InstancePolicy.explanations[obstacle] })
  }

  /** Starts an instance that gets no calls, to see whether a replacement would work. The caller must stop it. */
  async startTrial(): Promise<Executor.Instance> {
    const refusal = this.#refusalOf("replacement")
    if (refusal !== undefined) throw refusal
    return InstanceStart.run(this.#owner, this.manifest, {
      room: {
        manifest: this.manifest,
        since: this.#owner.now(),
        need: () => "free",
        waiting: () => 0,
        patienceMs: () => 0
      },
      hooks: undefined,
      domains: this.#domains,
      isBackground: false,
      isEssential: false
    })
  }

  /** The only way for an instance to join the pool. */
  start(options: StartOptions): Promise<Started> {
    const error = this.#refusalOf(options.reason)
    if (error !== undefined) {
      this.#giveUp(error)
      return Promise.resolve(error)
    }

    const resumed = this.resume()
    if (resumed !== undefined) return Promise.resolve(resumed)

    const started = this.#begin(options)
    this.#starts.set(options, started)
    return started
  }

  /** Describes a start's need for room, which changes as calls arrive and other instances start. */
  #requestRoom({ background, room }: StartOptions): InstanceStart.RoomRequest {
    const since = this.#owner.now()
    return {
      manifest: this.manifest,
      since,
      need: () => {
        const isFirst = this.slots.length === 0
        // Once calls depend on a background start, it may evict like any other.
        const isAwaited = background !== undefined && isFirst && this.queue.size > 0
        if (room !== undefined && !isAwaited) return room
        return isFirst ? "first" : "more"
      },
      waiting: () => this.queue.size,
      // Leave the oldest call half of its time to run, here or on another node.
      patienceMs: () => {
        const [oldest] = this.queue
        const deadline = oldest?.deadline ?? since + deployPatienceMs
        return (deadline - since) / 2
      }
    }
  }

  async #begin(options: StartOptions): Promise<Started> {
    const { background, hooks = background && { signal: background.signal } } = options
    const room = this.#requestRoom(options)
    // No call asks for a version that a deploy is still checking, so that start needs no lease.
    const stopRenewing = this.isBeingChecked ? undefined : this.#owner.leases.add(room)

    try {
      const isEssential = this.slots.length === 0 && !this.isBeingChecked
      const how = { hooks, room, isEssential, domains: this.#domains, isBackground: background !== undefined }
      const instance = await InstanceStart.run(this.#owner, this.manifest, how)
      this.#starts.delete(options)
      this.#onStarted(instance, options.reason)
      return instance
    } catch (cause) {
      const error = InstanceStart.asStartError(cause)
      const isCanceled = error.reason === "stopped" && hooks?.signal?.aborted === true
      this.#starts.delete(options)

      const hasGivenWay = background !== undefined && InstanceStart.isCapacity(error)
      if (isCanceled && background === undefined) this.#logFailure("info", error)
      if (isCanceled || hasGivenWay) this.#onGivenUp()
      else this.#onStartFailed(error)
      return error
    } finally {
      stopRenewing?.()
    }
  }

  #onStarted(instance: Executor.Instance, startReason: InstancePolicy.StartReason): void {
    if (this.slots.length === 0) this.settledAt = this.#owner.now()
    this.#failures = 0
    this.startError = undefined
    KeepWarm.recordStart(this.usage, instance.initMs)

    const slot = new Slot(instance, this.#owner.now(), startReason)
    slot.isOnProbation = InstancePolicy.needsProbation(startReason)
    this.slots.push(slot)
    this.#owner.running.set(instance, this.manifest)
    instance.watches?.setDraining(this.#owner.now() - instance.initMs <= (this.retiredAt ?? -Infinity))
    instance.onSuperseded = () => void this.#supersede(slot)
    void instance.exited.then((reason) => this.#onExit(slot, reason))
    void instance.unsaved?.then((paths) => this.#noteUnsaved(paths, false))

    this.#owner.link.notify("started", this.manifest.version)
    this.onReady(instance)
  }

  /** Moves an instance out of its group's process. If the successor fails to start, the executor asks again. */
  async #supersede(slot: Slot): Promise<void> {
    // A parked instance gets no calls, so it needs no successor.
    if (this.parked === slot) return this.retire(slot, "replaced")
    if (this.#superseded.has(slot) || !this.slots.includes(slot) || !this.canStart(true)) return

    this.#superseded.add(slot)
    await this.replace(slot)
    this.#superseded.delete(slot)
  }

  #onExit(slot: Slot, reason: Executor.ExitReason): void {
    slot.markEnded(reason)
    this.#owner.running.delete(slot.instance)
    this.#remove(slot)
    this.#noteUnsaved(slot.instance.discarded ?? [], true)
    if (reason.kind !== "stopped") this.#onUnexpectedExit(slot, reason)
    this.refill()
  }

  #onUnexpectedExit(slot: Slot, reason: Executor.ExitReason): void {
    this.crashedAt = this.#owner.now()
    const { message: cause, ...details } = reason
    this.#owner.log("warn", "instance exited unexpectedly", { ...this.fields(slot), ...details, cause })

    // Some apps deliberately exit after serving a request.
    const isDeliberate = reason.exitCode === 0 && this.usedAt > slot.startedAt
    // A shortage of CPU or memory is the node's problem, and must not be reported as the function's crash loop.
    const isStarved = reason.isSilent === true && this.#owner.executor.cpuShortage !== undefined
    if (isDeliberate || isStarved || reason.lacksRoom === true) return
    this.#noteCrash({ reason: reason.kind, message: cause, hadStarted: true })
  }

  #noteUnsaved(paths: ReadonlyArray<string>, isLost: boolean): void {
    const { name, options: { volumes = [] } = {}, version } = this.manifest
    if (paths.length > 0) this.#owner.link.notify("discarded", { name, version, paths, volumes, isLost })
  }

  #noteCrash(crash: Crash): void {
    // A deploy reports its own failures.
    if (this.isBeingChecked || this.stage !== "current" || InstanceStart.isInterrupted(crash.reason)) return
    this.#owner.onCrash(this.manifest, crash)
  }

  /** A start that was canceled or gave way says nothing about the version, so the calls behind it get another. */
  #onGivenUp(): void {
    this.refill()
    if (this.slots.length + this.starting === 0) this.#owner.link.notify("leaseEnd", this.manifest.version)
  }

  #onStartFailed(error: Executor.StartError): void {
    if (error.reason === "no-volume") {
      // The control plane reports what is wrong with a volume.
      this.fullUntil = this.#owner.now() + minBackoffMs
    } else if (InstanceStart.isCapacity(error)) {
      this.fullUntil = this.#owner.now() + minBackoffMs
      this.#owner.onCapacityError(error, this.slots.length === 0)
    } else {
      this.#backOff(error)
    }
    this.#giveUp(error)
  }

  /** Hands the queued calls back, unless another instance can take them. */
  #giveUp(error: Executor.StartError): void {
    if (this.slots.length > 0 || this.starting > 0) return
    this.#owner.link.notify("leaseEnd", this.manifest.version)
    this.onUnavailable(error)
  }

  /** Logs a failed start and backs off exponentially. */
  #backOff(error: Executor.StartError): void {
    const { reason } = error
    // A deploy reports the failure to its client, and an interrupted start is not a fault.
    const level = this.isBeingChecked || InstanceStart.isInterrupted(reason) ? "info" : "error"
    this.#failures++
    this.startError = error.message
    this.#noteCrash({ reason, message: error.message, hadStarted: false })
    this.failedUntil = this.#owner.now() + Math.min(maxBackoffMs, minBackoffMs * 2 ** (this.#failures - 1))
    this.#logFailure(level, error)
  }

  #logFailure(level: "info" | "error", { message, reason }: Executor.StartError): void {
    const { name, version } = this.manifest
    this.#owner.log(level, "could not start an instance", { function: name, version, reason, cause: message })
  }
}
