/** Manages the local instances of one function version and the calls queued for them.
 *
 * Calls wait here rather than inside a busy instance, so they can still go to another instance or node. A new instance
 * starts when `ScalingPolicy` asks for one, or when the existing instances are blocked or at their concurrency limit.
 *
 * Invariants: M5 (the queue and instances are bounded), F1 (every queued call is run or handed back to the pool's
 * `Owner`). */
import { availableParallelism } from "node:os"
import * as Executor from "../../functions/protocol/Executor.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import { ResponseHeadCache } from "../http/ResponseHeadCache.ts"
import { Balancer, type Options as BalancerOptions } from "./Balancer.ts"
import type * as DispatchState from "./DispatchState.ts"
import * as InstanceStart from "./InstanceStart.ts"
import * as Replacement from "./Replacement.ts"
import * as ScalingPolicy from "./ScalingPolicy.ts"
import { Slot } from "./Slot.ts"

/** How often the start lease is renewed while an instance is starting. */
const renewMs = 100
const minBackoffMs = 200
/** Timeout for an instance's idle check. */
const idleWithinMs = 100
/** Delay before repeating the idle check on a busy instance. */
const workMs = 1000
const maxBackoffMs = 5000
/** The idle timeout of a replaced version. It is short so that the old code's timers stop soon after a deploy. */
const replacedIdleMs = 3000
/** Duplicates a value in `Manifest.defaults`, because importing `Manifest` would slow down this thread's startup. */
const defaultInstances = 4
const cores = availableParallelism()

export type Peers = BalancerOptions & Pick<DispatchState.RoutingView, "canary">

interface QueuedCall {
  readonly placedAt: number
  /** Set on the call that caused a cold start. */
  start: Executor.Instance["start"] | "warm"
  initMs: number
  /** Returns the instance that holds the call's session, if any. */
  readonly findSlot?: (() => Slot | undefined) | undefined
}

export interface Owner<Call> extends InstanceStart.Resources {
  /** True if the executor used to work but currently cannot start any function. */
  readonly isExecutorDown: boolean
  readonly now: () => number
  readonly post: (message: Exclude<Link.ToControl, { readonly id: number }>) => void
  readonly run: (call: Call, slot: Slot) => void
  /** Called when an instance is blocked, so that the calls it has not read yet can be retried. */
  readonly stuck: (slot: Slot) => void
  /** Called when a start fails because the node is at capacity. */
  readonly onCapacityError: (error: Executor.StartError) => void
  /** Called when the pool starts shedding calls. */
  readonly onOverload: (manifest: Link.Version) => void
  /** Called for each queued call when no instance could be started. */
  readonly onStartFailed: (call: Call, error: Executor.StartError) => void
  readonly log: (level: "info" | "warn" | "error", message: string, fields: Readonly<Record<string, unknown>>) => void
}

export class InstancePool<Call extends QueuedCall> {
  readonly manifest: Link.Version
  readonly routing: DispatchState.RoutingView
  readonly policy: ScalingPolicy.ScalingPolicy
  readonly balancer: Balancer
  /** The maximum number of instances. */
  readonly limit: number
  /** The maximum number of instances that `ScalingPolicy` may scale up to. */
  readonly scaleLimit: number
  /** True if the cluster runs only one instance of the version. */
  readonly isSingle: boolean
  /** True if `StickyRouting` routes the version's calls. */
  readonly isSticky: boolean
  /** True if the version uses `singleInstance` and its instance should run on another node. */
  isStandby = false
  /** WebSockets and long-lived streams that pass through this node, including pending handshakes. */
  connections = 0
  readonly slots: Array<Slot> = []
  readonly queue = new Set<Call>()
  readonly heads = new ResponseHeadCache()
  /** Calls waiting for the pending lookup. Undefined if no lookup is pending. */
  locating: Array<Call> | undefined
  /** Calls waiting for another node to start the version. */
  waiting: Array<Call> = []
  /** When another node's start lease is expected to expire. */
  leasedUntil = 0
  /** True if the version was removed from the catalog. */
  retired = false
  /** True if no alias or rollout refers to the version any longer. */
  isReplaced = false
  usedAt = 0
  /** Idle instances are kept until this time because the version is being deployed. */
  heldUntil = 0
  /** The number of instances to keep running even when idle. */
  minimum = 0
  /** The recent mean time that calls spent in the queue. */
  queueMs = 0
  /** When a background lookup last searched for warm peers. */
  discoveredAt = -Infinity
  readonly #owner: Owner<Call>
  #costMs = 0
  /** True if the instances spend most of their time running code rather than waiting for I/O. */
  #isCpuBound = false
  #crashedAt = -Infinity
  #starting = 0
  #newest: Promise<Executor.Instance | Executor.StartError> | undefined
  #failures = 0
  #failedUntil = 0
  /** When the backoff after a capacity error ends. */
  #fullUntil = 0

  constructor(manifest: Link.Version, owner: Owner<Call>, peers: Peers) {
    this.manifest = manifest
    this.#owner = owner
    this.isSingle = manifest.options?.singleInstance === true
    this.isSticky = this.isSingle || manifest.options?.affinity !== undefined
    const { instances } = manifest.limits
    const maxInstances = this.isSingle ? 1 : manifest.limits.maxInstances
    this.scaleLimit = maxInstances ?? (instances === defaultInstances ? cores : instances)
    this.limit = maxInstances ?? Math.max(instances, this.scaleLimit)
    this.policy = ScalingPolicy.make(owner.now())
    this.balancer = new Balancer(this, peers)
    this.routing = {
      local: () => this.local(),
      canQueue: () => this.#canQueue(),
      offload: () => this.balancer.offload(),
      pick: (tried) => this.balancer.pick(tried),
      pickAny: (tried) => peers.peers.pickAny(tried),
      canary: peers.canary
    }
  }

  get load(): ScalingPolicy.Load & { readonly queueMs: number } {
    const { policy: { isSaturated: saturated, utilization }, queue, queueMs, slots } = this
    let calls = queue.size
    // A new instance could take `concurrency` I/O-bound calls at once, so count each such group as one waiting call.
    let waiting = this.#isCapped ? Math.ceil(calls / this.manifest.limits.concurrency) : calls
    for (const { inflight, instance } of slots) {
      calls += inflight
      // If the event loop is saturated, calls that have started must wait to resume, so count them as waiting too.
      const resuming = inflight > 2 && (instance.utilization ?? 0) > 0.9 ? Math.min(inflight, 4) : 0
      waiting += Math.max(1, instance.backlog ?? 0, resuming) - 1
    }
    return { instances: slots.length, calls, waiting, costMs: this.#costMs, utilization, saturated, queueMs }
  }

  /** Whether calls are queued only because of the concurrency limit. */
  get #isCapped(): boolean {
    return this.queue.size > 0 && !this.#isCpuBound && this.#starting === 0 && this.slots.length > 0
      && this.slots.every(({ inflight }) => inflight >= this.manifest.limits.concurrency)
  }

  get #idleMs(): number {
    return Math.min(this.manifest.limits.idleMs, this.isReplaced ? replacedIdleMs : Infinity)
  }

  /** How long a call may wait for an instance. At a concurrency of 1, a queue is normal and does not imply overload. */
  get #maxQueueMs(): number {
    const { concurrency, timeoutMs } = this.manifest.limits
    return Math.max(ScalingPolicy.queueTargetMs(this.#costMs), concurrency === 1 ? timeoutMs / 2 : 0)
  }

  get #floor(): number {
    return this.retired || this.isStandby ? 0 : this.minimum
  }

  get isIdle(): boolean {
    return this.slots.length === 0 && this.#starting === 0 && this.queue.size === 0 && this.locating === undefined
      && this.waiting.length === 0 && this.#floor === 0 && this.connections === 0
  }

  /** Whether a start, a queued call or a health check is pending. */
  get isBusy(): boolean {
    return this.#starting > 0 || this.queue.size > 0 ||
      this.slots.some(({ pingedAt, checkAt }) => pingedAt !== 0 || checkAt !== Infinity)
  }

  local(): DispatchState.Local {
    const { concurrency } = this.manifest.limits
    if (this.queue.size === 0 && this.place() !== undefined) return "ready"
    if (this.policy.isOverloaded && ScalingPolicy.sheds(this.policy, this.load)) return "overloaded"
    if (this.queue.size < this.#countPendingCapacity()) return "starting"
    if (this.slots.length + this.#starting >= this.limit) {
      const behind = this.slots.reduce((sum, slot) => slot.stuck ? sum + concurrency - slot.inflight : sum, 0)
      if (this.queue.size < behind) return "stuck"
      // Under heavy load, the balancer has already looked for a faster peer, so queue the call instead of trying each
      // peer.
      const queues = this.#isCpuBound && (this.policy.isHot || ScalingPolicy.isQueueShort(this.load))
      return queues && this.#canQueue() ? "starting" : "full"
    }
    const now = this.#owner.now()
    const failing = this.#failedUntil > now
    if (this.slots.length === 0 && this.#starting === 0) {
      if (this.#owner.isExecutorDown) return "unable"
      return failing ? "failing" : "none"
    }
    return failing || this.#fullUntil > now ? "full" : "grow"
  }

  /** Returns the least loaded instance that can take a call. Pass `only` to pin the call to one instance. */
  place(only?: Slot): Slot | undefined {
    const { concurrency } = this.manifest.limits
    let best: Slot | undefined
    let least = Infinity
    for (const slot of this.slots) {
      if (only !== undefined && slot !== only) continue
      const { backlog = 0, costMs = 0, isClosed = false } = slot.instance
      const load = backlog + slot.inflight / concurrency
      if (slot.inflight >= concurrency || slot.surplus || isClosed || load >= least) continue
      if (backlog >= ScalingPolicy.backlogLimit(costMs || this.#costMs)) continue
      if (slot.pingedAt !== 0 && !slot.takes(this.#owner.now())) continue
      best = slot
      least = load
    }
    return best
  }

  /** Whether another call may be queued when every instance is at its concurrency limit. */
  #canQueue(): boolean {
    const [oldest] = this.queue
    if (oldest === undefined) return true
    return this.queue.size < ScalingPolicy.maxQueue
      && this.#owner.now() - oldest.placedAt < this.#maxQueueMs / (this.#isCpuBound ? 1 : 2)
  }

  /** Returns the calls that have waited too long for instances at their concurrency limit. */
  findExpired(now: number): ReadonlyArray<Call> {
    if (!this.#isCapped) return []
    return [...this.queue].filter(({ placedAt }) => now - placedAt > this.#maxQueueMs)
  }

  /** Queues a call and starts another instance if needed. */
  join(call: Call): void {
    this.queue.add(call)
    if (this.#needsInstance()) void this.#start()
  }

  /** Returns a running or starting instance, or starts one if there is none. */
  async warm(hooks: InstanceStart.Hooks): Promise<Executor.Instance | Executor.StartError> {
    const slot = this.slots.find(({ outdated }) => !outdated)
    if (slot !== undefined) return slot.instance
    return this.#starting > 0 && this.#newest !== undefined ? this.#newest : this.#start(hooks)
  }

  /** Starts instances until `count` are running, subject to limits and backoff. It never evicts other instances. */
  async warmTo(count: number): Promise<void> {
    const starts = [Promise.resolve(this.#newest)]
    const missing = this.#canStart() ? Math.min(count, this.limit) - this.slots.length - this.#starting : 0
    if (missing <= 0 && this.slots.length >= count) return
    for (let i = 0; i < missing; i++) starts.push(this.#start(undefined, false))
    await Promise.all(starts)
  }

  /** Replaces every instance, so that the function picks up a changed secret. */
  replaceInstances(): Promise<void> {
    this.#failedUntil = 0 // The new value may fix a failing start.
    return Replacement.run({
      slots: this.slots,
      overlaps: !this.isSingle,
      timeoutMs: this.manifest.limits.timeoutMs,
      start: async () => this.retired || this.isStandby ? undefined : this.#start(),
      remove: (slot) => this.#remove(slot)
    })
  }

  /** Replaces one instance once its successor is ready. If the successor fails to start, the instance keeps serving. */
  async replace(slot: Slot): Promise<Executor.StartError | undefined> {
    const started = await this.#start()
    if (Executor.isStartError(started)) return started
    slot.outdated = true
    this.#remove(slot)
    await Replacement.drain(slot, this.manifest.limits.timeoutMs)
    return undefined
  }

  #canStart(): boolean {
    const { executor, isExecutorDown, now } = this.#owner
    return !executor.isFull && !isExecutorDown && Math.max(this.#failedUntil, this.#fullUntil) <= now()
  }

  /** Stops sending calls to up to `count` instances, and returns them. Each stops once it is idle. */
  shrink(count: number): ReadonlyArray<Slot> {
    const active = this.slots.filter(({ surplus }) => !surplus)
      .sort((a, b) => b.connections - a.connections || b.inflight - a.inflight)
    const extra = active.slice(Math.max(1, this.#floor, active.length - count))
    for (const slot of extra) slot.surplus = true
    return extra
  }

  /** Samples the instances and applies the policy's decision. */
  #scale(now: number): void {
    const count = this.slots.length
    let [busy, used, cost, measured] = [0, 0, 0, 0]
    for (const { connections, idleSince, inflight, instance } of this.slots) {
      const { costMs = 0 } = instance
      // Open connections cannot move to a new instance, so their load alone must not trigger a scale-up.
      const utilization = connections > 0 && inflight === 0 && now - idleSince > 100 ? 0 : instance.utilization ?? 0
      busy += utilization
      used += Math.max(utilization, inflight / this.manifest.limits.concurrency)
      cost += costMs
      if (costMs > 0) measured++
    }
    if (measured > 0) this.#costMs = cost / measured
    this.#isCpuBound = busy > count / 2
    if (used === 0) this.queueMs /= 2
    const { isOverloaded } = this.policy
    const change = ScalingPolicy.observe(this.policy, {
      ...this.load,
      now,
      starting: this.#starting,
      limit: this.#canStart() ? this.scaleLimit : count,
      utilization: used / Math.max(1, count),
      isCapped: this.#isCapped
    })
    if (this.policy.isOverloaded && !isOverloaded) this.#owner.onOverload(this.manifest)
    // Do not scale up soon after a crash, because the new instances would probably crash too.
    if (now - this.#crashedAt < maxBackoffMs) this.policy.isSaturated = false
    else if (change > 0) void this.warmTo(count + change)
    // An instance that may hold sessions stops only after its idle timeout.
    if (change < 0 && !this.isSticky && this.heldUntil <= now) this.shrink(-change)
    if (count + this.#starting < this.#floor && now - this.#crashedAt >= workMs) void this.warmTo(this.#floor)
  }

  /** Counts the calls that could soon run on instances that are starting or briefly busy. */
  #countPendingCapacity(): number {
    const { concurrency } = this.manifest.limits
    let places = this.#starting * concurrency
    for (const slot of this.slots) {
      if (!slot.stuck && !slot.surplus) places += Math.max(0, concurrency - slot.inflight)
    }
    return places
  }

  /** Whether the queue needs another instance and the limit allows one. */
  #needsInstance(): boolean {
    const places = this.slots.length + this.#starting
    return this.queue.size > 0 && places < this.limit &&
      this.queue.size > this.#countPendingCapacity()
  }

  release(slot: Slot, now = this.#owner.now()): void {
    slot.inflight--
    this.usedAt = slot.idleSince = now
    if (this.queue.size > 0) this.#drainQueue()
  }

  /** Scales the pool and detects blocked instances. `late` is true if the gateway's event loop stalled. */
  sweep(now: number, late: boolean): void {
    if (this.slots.length > 0 || this.minimum > 0 || this.policy.isHot) this.#scale(now)
    let spare = this.slots.filter(({ workingUntil }) => workingUntil !== Infinity).length - this.#floor
    for (const slot of this.slots.slice()) {
      if (this.queue.size > 0 && (slot.instance.backlog ?? 0) > 0 && slot.isQuiet(now)) void this.ping(slot, now)
      if (late) slot.resetPingTimeout(now)
      if (slot.checkAt <= now) {
        slot.checkAt = Infinity
        this.check(slot)
      }
      if (slot.seemsDead(now)) {
        void this.#kill(slot)
        continue
      }
      if (!slot.stuck && slot.seemsStuck(now)) {
        slot.stuck = true
        if (!slot.noted) {
          this.#owner.log("warn", "instance is blocking its event loop; rerouting new calls", this.#fields(slot))
        }
        slot.noted = true
        this.#owner.stuck(slot)
      }
      const idle = slot.inflight === 0 && this.queue.size === 0 && this.heldUntil <= now && slot.workingUntil <= now
      if (slot.connections > 0 && !slot.surplus) continue
      if (slot.surplus) this.#sweepSurplus(slot, now)
      else if (idle && (this.retired || now - slot.idleSince >= this.#idleMs) && spare-- > 0) {
        void this.stopIfIdle(slot, "idle")
      }
    }
    if (this.queue.size > 0) this.#drainQueue()
    if (this.#needsInstance() && this.#failedUntil <= now && this.#fullUntil <= now) void this.#start()
  }

  #sweepSurplus(slot: Slot, now: number): void {
    if (slot.inflight + slot.connections === 0 && slot.workingUntil <= now) {
      void this.stopIfIdle(slot, "no longer needed")
    } else if (this.queue.size > 0 && now - slot.idleSince > workMs) {
      // A long call or background task is keeping the instance alive, so resume sending it calls.
      slot.surplus = false
    }
  }

  /** Pings an instance, and marks it to be killed if it does not respond. */
  check(slot: Slot): void {
    if (slot.ended !== undefined) return
    slot.doomed = true
    if (slot.pingedAt === 0) void this.ping(slot, this.#owner.now())
  }

  async ping(slot: Slot, now: number): Promise<void> {
    slot.pingedAt = now
    const alive = await slot.instance.ping()
    if (!alive || slot.ended !== undefined || slot.killed) return
    slot.pingedAt = 0
    slot.doomed = false
    this.heard(slot, this.#owner.now())
  }

  /** Records that an instance is responsive and resumes queued calls. */
  heard(slot: Slot, now: number): void {
    slot.heard(now)
    if (this.queue.size > 0) this.#drainQueue()
  }

  /** Returns the longest-idle instance that may be evicted. */
  findEvictable(): Slot | undefined {
    // Never evict an instance during its startup check.
    if (this.queue.size > 0 || this.heldUntil === Infinity || this.slots.length <= this.#floor) return undefined
    const now = this.#owner.now()
    let best: Slot | undefined
    for (const slot of this.slots) {
      if (slot.inflight + slot.connections > 0 || slot.workingUntil > now) continue
      if (best === undefined || slot.idleSince < best.idleSince) best = slot
    }
    return best
  }

  /** Stops an idle instance unless it still has background work. */
  async stopIfIdle(slot: Slot, reason: string): Promise<boolean> {
    slot.workingUntil = Infinity
    const idle = await slot.instance.isIdle(idleWithinMs)
    slot.workingUntil = this.#owner.now() + workMs
    // The instance may have received a call or exited during the check.
    if (!idle || slot.inflight + slot.connections > 0 || !this.slots.includes(slot)) return false
    await this.stop(slot, reason)
    return true
  }

  #fields(slot: Slot): Readonly<Record<string, unknown>> {
    return { function: this.manifest.name, version: this.manifest.version, instance: slot.instance.id }
  }

  async #kill(slot: Slot): Promise<void> {
    slot.killed = true
    this.#remove(slot)
    this.#owner.log("warn", "killed an unresponsive instance", this.#fields(slot))
    await slot.instance.stop("spinning")
  }

  async stop(slot: Slot, reason: string): Promise<void> {
    this.#remove(slot)
    await slot.instance.stop(reason)
  }

  #remove(slot: Slot): void {
    const at = this.slots.indexOf(slot)
    if (at === -1) return
    this.slots.splice(at, 1)
    if (!slot.surplus) { for (const other of this.slots) other.surplus = false }
    if (this.slots.length === 0) this.#owner.post({ _tag: "Stopped", version: this.manifest.version })
  }

  #drainQueue(): void {
    for (const call of this.queue) {
      const only = call.findSlot?.()
      const slot = this.place(only)
      if (slot === undefined && only !== undefined) continue
      if (slot === undefined) return
      this.queue.delete(call)
      this.#owner.run(call, slot)
    }
  }

  #start(hooks?: InstanceStart.Hooks, evicts = true): Promise<Executor.Instance | Executor.StartError> {
    this.#starting++
    return this.#newest = this.#begin(hooks, evicts)
  }

  async #begin(
    hooks: InstanceStart.Hooks | undefined,
    evicts: boolean
  ): Promise<Executor.Instance | Executor.StartError> {
    const { version } = this.manifest
    const isFirst = (): boolean => this.slots.length === 0
    const renewing = setInterval(() => this.#owner.post({ _tag: "LeaseRenew", version }), renewMs)
    try {
      const instance = await InstanceStart.run(this.#owner, this.manifest, { hooks, evicts, isFirst })
      this.#onStarted(instance)
      return instance
    } catch (cause) {
      const error = InstanceStart.asStartError(cause)
      // A deploy reports the failure to its client, so a lower log level is enough.
      this.#onStartFailed(error, hooks === undefined ? "error" : "info")
      return error
    } finally {
      clearInterval(renewing)
    }
  }

  #onStarted(instance: Executor.Instance): void {
    this.#starting--
    this.#failures = 0
    const slot = new Slot(instance, this.#owner.now())
    this.slots.push(slot)
    instance.onLoad = () => this.#drainQueue()
    void instance.exited.then((reason) => this.#onExit(slot, reason))
    this.#owner.post({ _tag: "Started", version: this.manifest.version })
    // Only the first queued call reports the cold start. The others count as warm.
    const [first] = this.queue
    if (first !== undefined) {
      first.start = instance.start
      first.initMs = instance.initMs
    }
    this.#drainQueue()
  }

  #onExit(slot: Slot, reason: Executor.ExitReason): void {
    slot.ended = reason
    this.#remove(slot)
    if (reason.kind !== "stopped") {
      this.#crashedAt = this.#owner.now()
      this.#owner.log("warn", "instance exited unexpectedly", { ...this.#fields(slot), ...reason })
      // Some apps deliberately exit after serving a request.
      const isDeliberate = reason.message.endsWith("exited with code 0") && this.usedAt > slot.startedAt
      if (!isDeliberate) this.#noteCrash(reason.kind)
    }
    this.#refill()
  }

  #noteCrash(reason: Executor.StartReason): void {
    // A deploy reports its own failures.
    if (this.heldUntil === Infinity || this.retired || this.isReplaced || /^(?:stopped|closed)$/.test(reason)) return
    this.#owner.post({ _tag: "Crashed", name: this.manifest.name, reason })
  }

  /** Starts a replacement if the last instance exited while calls were queued. */
  #refill(): void {
    if (this.slots.length === 0 && this.#needsInstance()) void this.#start()
  }

  #onStartFailed(error: Executor.StartError, level: "info" | "error"): void {
    this.#starting--
    if (InstanceStart.isCapacity(error)) {
      this.#fullUntil = this.#owner.now() + minBackoffMs
      this.#owner.onCapacityError(error)
    } else this.#backOff(error, level)
    if (this.slots.length > 0 || this.#starting > 0) return
    this.#owner.post({ _tag: "LeaseEnd", version: this.manifest.version })
    const queued = [...this.queue]
    this.queue.clear()
    for (const call of queued) this.#owner.onStartFailed(call, error)
  }

  /** Logs a failed start and backs off exponentially. */
  #backOff({ message, reason }: Executor.StartError, level: "info" | "error"): void {
    const { name, version } = this.manifest
    this.#failures++
    this.#noteCrash(reason)
    this.#failedUntil = this.#owner.now() + Math.min(maxBackoffMs, minBackoffMs * 2 ** (this.#failures - 1))
    this.#owner.log(level, "could not start an instance", { function: name, version, reason, cause: message })
  }
}
