/** Queues the calls of one function version, assigns them to its local instances, and decides how many instances run.
 *
 * Calls wait here rather than inside a busy instance, so they can still go to another instance or node. A new instance
 * starts when `ScalingPolicy` asks for one, or when the existing instances are blocked or at their concurrency limit.
 *
 * Invariants: M5 (the queue and instances are bounded), F1 (every queued call is run or handed back to the pool's
 * `Owner`). */
import * as LocalPlacement from "../../../contract/options/LocalPlacement.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import * as IdleCores from "../../../os/process/IdleCores.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import { Balancer, type Options as BalancerOptions, type Prewarmed } from "../dispatch/Balancer.ts"
import type * as DispatchState from "../dispatch/DispatchState.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"
import * as Lifetime from "../dispatch/Lifetime.ts"
import { Locality } from "../dispatch/Locality.ts"
import { ResponseHeadCache } from "../http/ResponseHeadCache.ts"
import * as IdlePolicy from "./IdlePolicy.ts"
import { InstanceSet, maxBackoffMs, type Owner as SetOwner } from "./InstanceSet.ts"
import { PoolLoad } from "./PoolLoad.ts"
import * as ScalingPolicy from "./ScalingPolicy.ts"
import type { Slot } from "./Slot.ts"

/** The idle timeout of a replaced version. It is short so that the old code's timers stop soon after a deploy. */
const replacedIdleMs = 3000
/** Below this utilization, one busy sample cannot make `ScalingPolicy` scale up. */
const restingUtilization = 0.25
/** A resting pool is still visited this often, because a group's member can be busy without calls. */
const maxRestMs = 10_000

export type Peers =
  & BalancerOptions
  & Required<Pick<DispatchState.RoutingView, "warmCanary" | "coldCanary" | "overflow">>

interface QueuedCall {
  readonly arrivedAt: number
  readonly placedAt: number
  readonly deadline: number
  startWaitMs: number
  /** Set on the call that caused a cold start. */
  start: Executor.Instance["start"] | "warm"
  initMs: number
  /** Returns the instance that holds the call's session, if any. */
  readonly findSlot?: (() => Slot | undefined) | undefined
}

const maxCoreSamples = 3

export interface Owner<Call> extends SetOwner {
  /** When the node stops catching up after a restart. See `ScalingPolicy.catchUpMs`. */
  readonly catchUpUntil: number
  readonly run: (call: Call, slot: Slot) => void
  /** Called when an instance is blocked, so that the calls it has not read yet can be retried. */
  readonly stuck: (slot: Slot) => void
  /** Called when the first instance is ready, if calls were waiting for it. */
  readonly onColdStart: (manifest: Link.Version) => void
  /** Called when the pool starts shedding calls. */
  readonly onOverload: (manifest: Link.Version) => void
  /** Called for each queued call when no instance could be started. */
  readonly onStartFailed: (call: Call, error: Executor.StartError) => void
}

export class InstancePool<Call extends QueuedCall> extends InstanceSet implements IdlePolicy.PoolView {
  isInService = true
  readonly routing: DispatchState.RoutingView
  readonly policy: ScalingPolicy.ScalingPolicy
  readonly rules: Lifetime.Rules
  readonly balancer: Balancer
  readonly locality: Locality
  /** True if `StickyRouting` routes the version's calls. */
  readonly isSticky: boolean
  /** WebSockets and long-lived streams that pass through this node, including pending handshakes. */
  connections = 0
  readonly queue = new Set<Call>()
  readonly heads = new ResponseHeadCache()
  /** Calls waiting for the pending lookup. Undefined if no lookup is pending. */
  locating: Array<Call> | undefined
  /** Calls waiting for another node to start the version. */
  waiting: Array<Call> = []
  /** True if the last lookup found a node that was still starting the version. */
  isLeased = false
  /** True once a WebSocket handshake has been forwarded from this node. */
  hasWebSockets = false
  /** The number of instances to keep running even when idle. */
  minimum = 0
  /** The recent mean time that calls spent in the queue. */
  queueMs = 0
  /** When a lookup last searched for warm peers. */
  discoveredAt = -Infinity
  readonly #owner: Owner<Call>
  readonly #meter = new PoolLoad()
  #restsUntil = 0
  /** When the newest instance became ready. */
  #readyAt = 0
  /** How many calls an instance may have in flight now. */
  #concurrency: number
  /** Whether an instance gets one call at a time. The first one tells. */
  #isSerial = false

  constructor(manifest: Link.Version, owner: Owner<Call>, peers: Peers) {
    super(manifest, owner)
    this.#owner = owner
    this.locality = new Locality(LocalPlacement.isLocal(manifest.options))
    this.isSticky = this.isPinned || manifest.options?.affinity !== undefined
    this.#concurrency = ScalingPolicy.concurrencyLimit(manifest.limits, 0)
    this.policy = ScalingPolicy.make(owner.now())
    this.rules = Lifetime.rulesOf(manifest, this.isSingle)

    this.balancer = new Balancer(this, peers)
    this.routing = {
      local: () => this.local(),
      canQueue: () => this.#canQueue(),
      offload: () => this.balancer.offload(),
      // A peer that holds the lease is listed as a route, but is no warmer than this node.
      bypass: (tried) => this.slots.length > 0 || this.isLeased ? undefined : this.balancer.pickHealthy(tried),
      pick: (tried) => this.balancer.pick(tried),
      pickAny: (tried) => peers.peers.pickAny(tried),
      warmCanary: peers.warmCanary,
      coldCanary: peers.coldCanary,
      overflow: peers.overflow
    }
  }

  get load(): ScalingPolicy.Load & { readonly queueMs: number } {
    const { policy: { isSaturated: saturated, utilization }, queue, queueMs, slots } = this
    let calls = queue.size
    // A new instance could take `concurrency` I/O-bound calls at once, so count each such group as one waiting call.
    let waiting = this.#isCapped ? Math.ceil(calls / this.#concurrency) : calls
    for (const { inflight, instance } of slots) {
      calls += inflight
      // If the event loop is saturated, calls that have started must wait to resume, so count them as waiting too.
      const resuming = inflight > 2 && (instance.utilization ?? 0) > 0.9 ? Math.min(inflight, 4) : 0
      waiting += Math.max(1, instance.backlog ?? 0, resuming) - 1
    }
    const needsCore = !this.#isCapped && !slots.some(({ instance }) => instance.isBlocked === true)
    return {
      instances: slots.length,
      calls,
      waiting,
      costMs: this.#meter.costMs,
      utilization,
      saturated,
      needsCore,
      queueMs
    }
  }

  /** Whether calls are queued only because of the concurrency limit. */
  get #isCapped(): boolean {
    return this.queue.size > 0 && !this.#meter.isCpuBound && this.starting === 0 && this.slots.length > 0
      && this.slots.every(({ inflight }) => inflight >= this.#concurrency)
  }

  get idleMs(): number {
    return Math.min(this.manifest.limits.idleMs, this.stage === "current" ? Infinity : replacedIdleMs)
  }

  get isFinished(): boolean {
    return this.stage === "removed" || this.isStopped
  }

  get isBound(): boolean {
    return this.isSticky || this.minimum > 0
  }

  get isApp(): boolean {
    return this.manifest.options?.runtime !== undefined
  }

  /** Whether the deploy left it to the node to decide when an instance runs. */
  get hasDefaultIdle(): boolean {
    return Versions.limit(this.manifest.limits, "idleMs") === "auto"
  }

  /** Whether the version's last instance may outlive the idle timeout. */
  get allowsLingering(): boolean {
    return this.#owner.eviction.allowsLingering && this.hasDefaultIdle && !this.isPinned && !this.isApp
  }

  get mayLinger(): boolean {
    return this.allowsLingering && this.slots.length === 1 && this.stage === "current" && !this.isStopped
  }

  /** The number of calls per instance that planning counts on. */
  get #baseConcurrency(): number {
    return this.#isSerial ? 1 : this.manifest.limits.concurrency
  }

  /** How many instances the queued calls may start. */
  get #callLimit(): number {
    const { limit, manifest, scaleLimit: cores, slots } = this
    if (!this.#isSerial || this.isPinned || Versions.limit(manifest.limits, "instances") !== "auto") return limit

    // Starts are costly, so their number at most doubles with each round.
    const allowed = ScalingPolicy.serialLimit(limit, { cores, usedCores: this.#meter.busy * slots.length })
    return Math.min(allowed, Math.max(2 * limit, 2 * slots.length))
  }

  /** How long a call may wait for an instance. At a concurrency of 1, a queue is normal and does not imply overload. */
  get #maxQueueMs(): number {
    const { timeoutMs } = this.manifest.limits
    return Math.max(ScalingPolicy.queueTargetMs(this.#meter.costMs), this.#baseConcurrency === 1 ? timeoutMs / 2 : 0)
  }

  get maxQueue(): number {
    return this.#owner.now() < this.#owner.catchUpUntil ? ScalingPolicy.maxCatchUpQueue : ScalingPolicy.maxQueue
  }

  get #floor(): number {
    return this.minimum === 0 || this.isFinished || this.isStandby ? 0 : this.minimum
  }

  /** Applies the catalog. When a version leaves service, or its function is stopped, the watches of its instances end,
   * also of those that are starting. One that starts later is being deployed, or is called by its version. */
  follow(functions: FunctionIndex.FunctionIndex): void {
    const isInService = FunctionIndex.isInService(functions, this.manifest) && !this.isStopped
    this.stage = FunctionIndex.stageOf(functions, this.manifest)
    if (isInService === this.isInService) return

    this.isInService = isInService
    this.retiredAt = isInService ? undefined : this.#owner.now()
    for (const { instance } of this.slots) instance.watches?.setDraining(!isInService)
  }

  get isIdle(): boolean {
    return this.slots.length === 0 && this.starting === 0 && this.queue.size === 0 && this.locating === undefined
      && this.waiting.length === 0 && this.#floor === 0 && this.connections === 0
  }

  /** Whether the pool may have to scale, or to judge or hand over an instance, so that an occasional sweep is not
   * enough. One call at a time gives it no reason to, unless it has instances to spare. */
  get isBusy(): boolean {
    const { parked, policy, slots } = this
    if (this.starting + this.queue.size > 0 || policy.isHot || policy.utilization >= restingUtilization) return true

    const maxCalls = slots.length > Math.max(1, this.minimum) ? 0 : 1
    for (const slot of slots) if (slot.isWatched || slot.inflight > maxCalls) return true
    return parked?.isWatched === true || (slots.length > 0 && this.isStandby) || this.balancer.isSaturated
  }

  /** Until then, a sweep would find nothing to do. */
  get restsUntil(): number {
    return this.#restsUntil
  }

  /** Requests a sweep by the time `at`, or else the next one. */
  wake(at = 0): void {
    this.#restsUntil = Math.min(this.#restsUntil, at)
  }

  /** Lets the pool skip sweeps if it is only waiting for a call or for its idle timeout. Call it after a sweep. */
  rest(now: number): void {
    const { policy, slots: [slot], slots } = this
    const isPlain = slots.length <= 1 && this.minimum + this.connections === 0 && this.parked === undefined &&
      this.stage === "current" && !this.isPinned && !this.isStopped && !this.isHeld(now)
    const isCalm = !this.isBusy && policy.utilization < 0.01 && this.queueMs < 1 &&
      (slot === undefined || (slot.use === "serving" && slot.inflight + slot.connections === 0))
    if (!isPlain || !isCalm) return

    const idleSince = slot?.idleSince ?? this.usedAt
    const timeoutAt = slot?.isLingering === true ? Infinity : idleSince + this.idleMs
    this.#restsUntil = Math.min(timeoutAt, now + maxRestMs)
  }

  /** Reports this node's capacity for one more call. */
  local(): DispatchState.Local {
    // A new call must not overtake the queued ones.
    if (this.queue.size === 0 && this.place() !== undefined) return "ready"
    if (this.policy.isOverloaded && ScalingPolicy.sheds(this.policy, this.load)) return "overloaded"
    if (this.queue.size < this.#countPendingCapacity()) return "starting"
    if (this.slots.length + this.starting >= this.#callLimit) return this.#localAtLimit()

    // The call needs another instance, which a backoff may forbid.
    const now = this.#owner.now()
    const isFailing = this.failedUntil > now
    if (this.slots.length === 0 && this.starting === 0) {
      if (this.#owner.isExecutorDown) return "unable"
      return isFailing ? "failing" : "none"
    }
    return isFailing || this.fullUntil > now ? "full" : "grow"
  }

  /** The capacity when every instance is busy, and the limit allows no other. */
  #localAtLimit(): DispatchState.Local {
    const concurrency = this.#baseConcurrency
    const blockedPlaces = this.slots.reduce((sum, slot) => slot.isStuck ? sum + concurrency - slot.inflight : sum, 0)
    if (this.queue.size < blockedPlaces) return "stuck"

    // Under heavy load, the balancer has already looked for a faster peer, so queue the call instead of trying each
    // peer.
    const prefersQueue = this.#meter.isCpuBound && (this.policy.isHot || ScalingPolicy.isQueueShort(this.load))
    return prefersQueue && this.#canQueue() ? "starting" : "full"
  }

  /** Returns the least loaded instance that can take a call. Pass `only` to pin the call to one instance. */
  place(only?: Slot): Slot | undefined {
    const concurrency = this.#concurrency
    let best: Slot | undefined
    let least = Infinity
    for (const slot of this.slots) {
      if (only !== undefined && slot !== only) continue

      const { backlog = 0, costMs = 0, isClosed = false } = slot.instance
      const load = backlog + slot.inflight / concurrency
      const hasRoom = slot.inflight < concurrency && slot.use !== "surplus" && !isClosed
      if (!hasRoom || load >= least) continue
      // A call that waits in the pool instead of the instance can still run elsewhere.
      if (backlog >= ScalingPolicy.backlogLimit(costMs || this.#meter.costMs)) continue
      // The tag is tested first, so that the normal case does not read the clock.
      if (slot.health._tag !== "Responsive" && !slot.takes(this.#owner.now())) continue

      best = slot
      least = load
    }
    return best
  }

  /** Whether another call may be queued when every instance is at its concurrency limit. */
  #canQueue(): boolean {
    const [oldest] = this.queue
    if (oldest === undefined) return true
    if (this.queue.size >= this.#countPendingCapacity() + this.maxQueue) return false

    // `findExpired` rejects I/O-bound calls at the full limit, so their queue closes well before that.
    const maxWaitMs = this.#meter.isCpuBound ? this.#maxQueueMs : this.#maxQueueMs / 2
    return this.#waitedMs(oldest, this.#owner.now()) < maxWaitMs
  }

  /** How long a call has waited for busy instances. Waiting for a cold start or a restart is not a sign of overload. */
  #waitedMs({ placedAt }: Call, now: number): number {
    return this.starting > 0 ? 0 : now - Math.max(placedAt, this.#readyAt, this.#owner.catchUpUntil)
  }

  /** Returns the calls that have waited too long for instances at their concurrency limit. */
  findExpired(now: number): ReadonlyArray<Call> {
    if (!this.#isCapped) return []
    return [...this.queue].filter((call) => this.#waitedMs(call, now) > this.#maxQueueMs)
  }

  /** Queues a call and starts another instance if needed. */
  join(call: Call): void {
    this.queue.add(call)
    if (this.#needsInstance()) void this.start({ reason: "call" })
  }

  /** Starts an instance in spare room, for local placement. Calls go to other nodes until it is ready. */
  startSpare(): void {
    if (this.slots.length + this.starting > 0 || !this.admits("local")) return
    // A parked instance is resumed, and needs no room.
    const hasRoom = this.parked !== undefined ||
      (this.canStart() && this.#owner.eviction.offers("spare", this.manifest))
    if (!hasRoom) return

    this.locality.isSpare = true
    void this.startInBackground(1, "local", "spare")
  }

  /** Stops sending calls to up to `count` instances, and returns them. Each stops once it is idle. */
  shrink(count: number): ReadonlyArray<Slot> {
    const active = this.slots.filter(({ use }) => use === "serving")
      .sort((a, b) => b.connections - a.connections || b.inflight - a.inflight)
    const kept = Math.max(1, this.#floor, active.length - count)
    const extra = active.slice(kept)
    for (const slot of extra) slot.changeUse("surplus")
    return extra
  }

  #judgeCores(): IdleCores.Verdict {
    return this.#owner.executor.judgeCores?.() ?? "idle"
  }

  async #awaitIdleCore(): Promise<boolean> {
    for (let left = maxCoreSamples; left > 0 && this.#judgeCores() === "measuring"; left--) {
      await Clock.sleep(this.#owner, IdleCores.windowMs + 1)
    }
    return this.#judgeCores() === "idle"
  }

  /** Starts a first instance. With `needsCore`, it does so only beside an idle core. */
  async prewarm(needsCore: boolean): Promise<Prewarmed> {
    if (this.slots.length === 0 && needsCore && !(await this.#awaitIdleCore())) return "busy"

    await this.warmTo(1, "spread")
    return this.slots.length > 0 ? "warm" : "refused"
  }

  /** Samples the instances and applies the policy's decision. */
  #scale(now: number): void {
    const count = this.slots.length
    const utilization = this.#meter.sample(this, this.#concurrency, now)
    this.#updateConcurrency()
    if (utilization === 0) this.queueMs /= 2

    const wasOverloaded = this.policy.isOverloaded
    const { load } = this
    // Waiting for a core keeps an event loop busy too. Without an idle one, only another node can help.
    const cores = load.waiting > 0 && load.needsCore === true ? this.#judgeCores() : "idle"
    const change = ScalingPolicy.observe(this.policy, {
      ...load,
      now,
      starting: this.starting,
      // The limit matters only if calls are waiting, and on a full node, finding room visits every pool.
      limit: load.waiting > 0 && cores !== "busy" && this.canStart() ? this.scaleLimit : count,
      utilization,
      isCapped: this.#isCapped,
      isCatchingUp: now < this.#owner.catchUpUntil
    })
    if (this.policy.isOverloaded && !wasOverloaded) this.#owner.onOverload(this.manifest)

    // Do not scale up soon after a crash, because the new instances would probably crash too.
    if (now - this.crashedAt < maxBackoffMs) this.policy.isSaturated = false
    else if (change > 0 && cores === "idle") void this.warmTo(count + change, "call")
    // An instance that may hold sessions stops only after its idle timeout.
    if (change < 0 && !this.isSticky && !this.isHeld(now)) this.shrink(-change)

    if (count + this.starting < this.#floor && now - this.crashedAt >= IdlePolicy.workMs) {
      void this.warmTo(this.#floor, "minimum")
    }
  }

  /** A server whose queue is not visible may handle one call at a time, so it gets more copies for as long as they fit. */
  #updateConcurrency(): void {
    const { limits } = this.manifest
    const prefersCopies = this.slots.some(({ hasEventLoop }) => !hasEventLoop) &&
      (this.#owner.executor.memory?.fits(this.manifest) !== false ||
        this.#owner.eviction.offers("reclaimable", this.manifest))
    this.#concurrency = prefersCopies || this.#isSerial
      ? this.#baseConcurrency
      : ScalingPolicy.concurrencyLimit(limits, this.#meter.busy)
  }

  /** Counts the calls that could soon run on instances that are starting or briefly busy. */
  #countPendingCapacity(): number {
    const concurrency = this.#baseConcurrency
    let places = this.starting * (this.slots.length === 0 ? this.#concurrency : concurrency)
    for (const slot of this.slots) {
      if (slot.isStuck || slot.use === "surplus") continue
      places += Math.max(0, Math.min(concurrency, this.#concurrency - slot.inflight))
    }
    return places
  }

  /** Whether the queue needs another instance and the limit allows one. */
  #needsInstance(): boolean {
    const places = this.slots.length + this.starting
    return this.queue.size > 0 && places < this.#callLimit &&
      this.queue.size > this.#countPendingCapacity()
  }

  /** A serial handler runs on after its call has ended without a response, so its instance must get no other call. */
  abandon(slot: Slot): void {
    if (!this.#isSerial || !this.slots.includes(slot)) return
    void this.retire(slot, "its call was abandoned")
    this.#startForQueue(this.#owner.now())
  }

  release(slot: Slot, now = this.#owner.now()): void {
    slot.inflight--
    slot.idleSince = now
    this.usedAt = now
    if (this.queue.size > 0) this.#drainQueue()
  }

  /** Scales the pool and detects blocked instances. `late` is true if the gateway's event loop stalled. */
  sweep(now: number, late: boolean): void {
    if (this.slots.length > 0 || this.minimum > 0 || this.policy.isHot) this.#scale(now)

    let aboveFloor = this.slots.filter(({ work }) => work._tag !== "Checking").length - this.#floor
    for (const slot of this.slots.slice()) {
      this.#checkHealth(slot, now, late)
      const action = slot.hasEnded ? "keep" : IdlePolicy.decide(this, slot, now)
      if (action === "keep") continue

      if (action === "resume") slot.changeUse("serving")
      else if (slot.use === "surplus") void this.stopIfIdle(slot, "no longer needed")
      else if (aboveFloor > 0) {
        aboveFloor--
        if (action === "stop") void this.stopIfIdle(slot, "idle")
        else void this.lingerOrStop(slot)
      }
    }
    if (this.parked !== undefined) this.#sweepParked(this.parked, now, late)

    if (this.queue.size > 0) this.#drainQueue()
    this.#startForQueue(now)
  }

  /** Starts an instance if the queue needs one, or one for each call if they are serial. */
  #startForQueue(now: number): void {
    const isBackingOff = this.failedUntil > now || this.fullUntil > now
    const count = isBackingOff ? 0 : this.#isSerial ? this.queue.size : 1
    for (let i = 0; i < count && this.#needsInstance(); i++) void this.start({ reason: "call" })
  }

  #sweepParked(slot: Slot, now: number, late: boolean): void {
    this.#checkHealth(slot, now, late)
    if (!slot.hasEnded && IdlePolicy.hasExpired(this, slot, now)) void this.stopIfIdle(slot, "idle")
  }

  #checkHealth(slot: Slot, now: number, late: boolean): void {
    // An instance with a backlog may get no further call, and so no ping from `Owner.run`.
    const holdsUpQueue = this.queue.size > 0 && (slot.instance.backlog ?? 0) > 0
    if (holdsUpQueue && slot.isQuiet(now)) this.ping(slot, now)
    if (late) slot.resetPingTimeout(now)
    if (slot.takeDueCheck(now)) this.check(slot)

    const action = slot.diagnose(now, this.#owner.executor.cpuShortage !== undefined)
    if (action === "kill") void this.kill(slot)
    if (action !== "reroute") return

    if (slot.markStuck()) {
      this.#owner.log("warn", "instance is blocking its event loop; rerouting new calls", this.fields(slot))
    }
    this.#owner.stuck(slot)
  }

  /** Records that an instance is responsive and resumes queued calls. */
  heard(slot: Slot, now: number): void {
    slot.heard(now)
    if (this.queue.size > 0) this.#drainQueue()
  }

  /** Returns the instances that may be evicted, longest idle first. */
  listEvictable(): ReadonlyArray<Slot> {
    const slots = this.parked === undefined ? this.slots : [this.parked]
    // Never evict an instance during its startup check.
    if (this.queue.size > 0 || this.isBeingChecked || slots.length <= this.#floor) return []

    const now = this.#owner.now()
    const idle = slots.filter((slot) => slot.inflight + slot.connections === 0 && !slot.mayBeWorking(now))
    return idle.sort((a, b) => a.idleSince - b.idleSince).slice(0, slots.length - this.#floor)
  }

  #drainQueue(): void {
    for (const call of this.queue) {
      const only = call.findSlot?.()
      const slot = this.place(only)
      // A call that waits for its session's instance must not hold up the calls behind it.
      if (slot === undefined && only !== undefined) continue
      if (slot === undefined) return

      this.queue.delete(call)
      this.#owner.run(call, slot)
    }
  }

  protected onReady(instance: Executor.Instance): void {
    this.wake()
    this.#readyAt = this.#owner.now()
    const { limits } = this.manifest
    this.#isSerial = instance.isSerial === true &&
      (ScalingPolicy.hasDefaultConcurrency(limits) || limits.concurrency === 1)
    this.#updateConcurrency()
    instance.onLoad = () => this.#drainQueue()

    for (const call of this.queue) call.startWaitMs = this.#readyAt - call.arrivedAt
    // Only the first queued call reports the start as its own. The others count as warm.
    const [first] = this.queue
    if (first !== undefined) {
      this.locality.isSpare = false
      first.start = instance.start
      first.initMs = instance.initMs
      if (this.slots.length === 1) this.#owner.onColdStart(this.manifest)
    }

    this.#drainQueue()
    if (this.#isSerial) this.#startForQueue(this.#readyAt)
  }

  /** Starts a replacement if the last instance exited while calls were queued. */
  protected refill(): void {
    if (this.slots.length === 0 && this.#needsInstance()) void this.start({ reason: "call" })
  }

  protected onUnavailable(error: Executor.StartError): void {
    const queued = [...this.queue]
    this.queue.clear()
    for (const call of queued) this.#owner.onStartFailed(call, error)
  }
}
