/** The instances of one function version on this node, and the calls that wait for one.
 *
 * Boundary: starts, fills, checks and stops instances; where a call goes that finds no place here is decided by
 * `Invocation`, and `Placement` carries calls in and out. Starts of one version are single flight: as long as the queue
 * fits the instances that are on their way, no further one is started. An instance whose loop does not turn gets no more
 * calls: they wait a moment, then another one is started for them.
 * Invariants: M5 (queue and instances are bounded by the version's limits), F1 (a queued call is run, or handed back by
 * `lost` or `failed`). */
import * as Executor from "../../functions/protocol/Executor.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import { ResponseHeadCache } from "../http/ResponseHeadCache.ts"
import type { Call } from "./Call.ts"
import type * as DispatchState from "./DispatchState.ts"
import { Slot } from "./Slot.ts"

/** How often the lease of a start is renewed, milliseconds. */
const renewMs = 100
const firstPauseMs = 200
/** For the answer of an instance whether it has nothing to do. */
const idleWithinMs = 100
/** Until one that had is asked again. */
const workMs = 1000
const longestPauseMs = 5000

/** How a deploy follows the start of its version. */
export type Following = Pick<Executor.StartSpec, "onLog" | "signal">

export interface Owner {
  readonly executor: Executor.Executor
  /** No function starts here just now, through no fault of its own. */
  readonly isUnable: boolean
  readonly now: () => number
  /** what every function sees in its environment beside its own */
  readonly env: Readonly<Record<string, string>>
  readonly bundle: (manifest: Link.Version) => Promise<string>
  /** Ends an instance that has nothing to do, of any function. False: there is none. */
  readonly makeRoom: () => Promise<boolean>
  /** True if the bundle's file was damaged and is whole again. */
  readonly repair: (manifest: Link.Version) => Promise<boolean>
  readonly post: (message: Exclude<Link.ToControl, { readonly id: number }>) => void
  readonly run: (call: Call, slot: Slot) => void
  /** It answers no more: calls it never looked at may go elsewhere. */
  readonly stuck: (slot: Slot) => void
  /** A start found no place. */
  readonly full: (error: Executor.StartError) => void
  /** No instance could be started for the queued call. */
  readonly failed: (call: Call, error: Executor.StartError) => void
  readonly log: (level: "info" | "warn" | "error", message: string, fields: Readonly<Record<string, unknown>>) => void
}

export class InstancePool {
  readonly manifest: Link.Version
  readonly around: DispatchState.Surroundings
  readonly slots: Array<Slot> = []
  readonly queue = new Set<Call>()
  readonly heads = new ResponseHeadCache()
  /** Calls that wait for the answer of a look-up; undefined while none is open. */
  locating: Array<Call> | undefined
  /** Calls that wait for another node's start. */
  waiting: Array<Call> = []
  /** Until when another node holds the start lease, as far as we heard. */
  leasedUntil = 0
  /** It is no longer in the catalog. */
  retired = false
  usedAt = 0
  /** Until then its instances stay though no call comes: the version is being deployed. */
  heldUntil = 0
  readonly #owner: Owner
  #starting = 0
  #newest: Promise<Executor.Instance | Executor.StartError> | undefined
  #failures = 0
  #failedUntil = 0
  /** Until then no further instance is tried for, as the node had no place. */
  #fullUntil = 0

  constructor(manifest: Link.Version, owner: Owner, others: Omit<DispatchState.Surroundings, "local">) {
    this.manifest = manifest
    this.#owner = owner
    this.around = { local: () => this.local(), ...others }
  }

  get isIdle(): boolean {
    return this.slots.length === 0 && this.#starting === 0 && this.queue.size === 0 && this.locating === undefined
      && this.waiting.length === 0
  }

  /** An instance starts, or has to be asked or judged soon. */
  get isBusy(): boolean {
    return this.#starting > 0 || this.queue.size > 0 ||
      this.slots.some(({ askedAt, checkAt }) => askedAt !== 0 || checkAt !== Infinity)
  }

  get starting(): number {
    return this.#starting
  }

  local(): DispatchState.Local {
    const { concurrency, instances } = this.manifest.limits
    if (this.queue.size === 0 && this.place() !== undefined) return "ready"
    if (this.queue.size < this.#awaited()) return "starting"
    if (this.slots.length + this.#starting >= instances) {
      const behind = this.slots.reduce((sum, slot) => slot.stuck ? sum + concurrency - slot.inflight : sum, 0)
      return this.queue.size < behind ? "stuck" : "full"
    }
    const now = this.#owner.now()
    const failing = this.#failedUntil > now
    if (this.slots.length === 0 && this.#starting === 0) {
      if (this.#owner.isUnable) return "unable"
      return failing ? "failing" : "none"
    }
    return failing || this.#fullUntil > now ? "full" : "grow"
  }

  /** The instance with a place that has least to do. */
  place(): Slot | undefined {
    const { concurrency } = this.manifest.limits
    let best: Slot | undefined
    for (const slot of this.slots) {
      if (slot.inflight >= concurrency || (best !== undefined && slot.inflight >= best.inflight)) continue
      if (slot.askedAt === 0 || slot.takes(this.#owner.now())) best = slot
    }
    return best
  }

  /** Queues a call, and starts an instance when those on their way have no place for it. */
  join(call: Call): void {
    this.queue.add(call)
    if (this.#isShort()) void this.#start()
  }

  /** An instance that no call asks for: one that is here or on its way, else a new one, started with `following`. */
  async warm(following: Following): Promise<Executor.Instance | Executor.StartError> {
    const [slot] = this.slots
    if (slot !== undefined) return slot.instance
    return this.#starting > 0 && this.#newest !== undefined ? this.#newest : this.#start(following)
  }

  /** The places of those on their way and of those whose answer is a little late. */
  #awaited(): number {
    const { concurrency } = this.manifest.limits
    let places = this.#starting * concurrency
    for (const slot of this.slots) {
      if (slot.askedAt !== 0 && !slot.stuck) places += Math.max(0, concurrency - slot.inflight)
    }
    return places
  }

  /** More calls are queued than will find a place, and another instance may be started. */
  #isShort(): boolean {
    const places = this.slots.length + this.#starting
    return this.queue.size > 0 && places < this.manifest.limits.instances && this.queue.size > this.#awaited()
  }

  release(slot: Slot, now = this.#owner.now()): void {
    slot.inflight--
    this.usedAt = slot.idleSince = now
    if (this.queue.size > 0) this.#fill()
  }

  /** Stops what has been idle for its time, asks those for a sign of life whose calls were given up, and goes around
   * those that give none. `late`: our own loop has paused, so that answers may lie unread. */
  sweep(now: number, late: boolean): void {
    for (const slot of this.slots.slice()) {
      if (late) slot.pardon(now)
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
          this.#owner.log("warn", "instance blocks its event loop; sending new calls elsewhere", this.#fields(slot))
        }
        slot.noted = true
        this.#owner.stuck(slot)
      }
      const idle = slot.inflight === 0 && this.queue.size === 0 && this.heldUntil <= now && slot.workingUntil <= now
      if (idle && (this.retired || now - slot.idleSince >= this.manifest.limits.idleMs)) void this.dismiss(slot, "idle")
    }
    if (this.#isShort() && this.#failedUntil <= now && this.#fullUntil <= now) void this.#start()
  }

  /** Ends an instance unless its loop turns. */
  check(slot: Slot): void {
    if (slot.ended !== undefined) return
    slot.doomed = true
    if (slot.askedAt === 0) void this.ask(slot, this.#owner.now())
  }

  /** Asks for a sign of life. */
  async ask(slot: Slot, now: number): Promise<void> {
    slot.askedAt = now
    const alive = await slot.instance.ping()
    if (!alive || slot.ended !== undefined || slot.killed) return
    slot.askedAt = 0
    slot.doomed = false
    this.heard(slot, this.#owner.now())
  }

  /** It gave a sign of life. */
  heard(slot: Slot, now: number): void {
    slot.heard(now)
    if (this.queue.size > 0) this.#fill()
  }

  /** The instance that has had nothing to do for the longest, if one may end for others. */
  idlest(): Slot | undefined {
    // One that is being tried for its deploy stays until that is decided.
    if (this.queue.size > 0 || this.heldUntil === Infinity) return undefined
    const now = this.#owner.now()
    let best: Slot | undefined
    for (const slot of this.slots) {
      if (slot.inflight > 0 || slot.workingUntil > now) continue
      if (best === undefined || slot.idleSince < best.idleSince) best = slot
    }
    return best
  }

  /** Ends an instance without calls, unless it works on after its answers. */
  async dismiss(slot: Slot, reason: string): Promise<boolean> {
    slot.workingUntil = Infinity
    const idle = await slot.instance.isIdle(idleWithinMs)
    slot.workingUntil = this.#owner.now() + workMs
    // Meanwhile a call may have come, or its end.
    if (!idle || slot.inflight > 0 || !this.slots.includes(slot)) return false
    await this.stop(slot, reason)
    return true
  }

  async stopAll(reason: string): Promise<void> {
    await Promise.all([...this.slots].map((slot) => this.stop(slot, reason)))
  }

  #fields(slot: Slot): Readonly<Record<string, unknown>> {
    return { function: this.manifest.name, version: this.manifest.version, instance: slot.instance.id }
  }

  async #kill(slot: Slot): Promise<void> {
    slot.killed = true
    this.#remove(slot)
    this.#owner.log("warn", "ended an instance that did not answer", this.#fields(slot))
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
    if (this.slots.length === 0) this.#owner.post({ _tag: "Stopped", version: this.manifest.version })
  }

  #fill(): void {
    for (const call of this.queue) {
      const slot = this.place()
      if (slot === undefined) return
      this.queue.delete(call)
      this.#owner.run(call, slot)
    }
  }

  #start(following?: Following): Promise<Executor.Instance | Executor.StartError> {
    this.#starting++
    return this.#newest = this.#begin(following)
  }

  async #begin(following: Following | undefined): Promise<Executor.Instance | Executor.StartError> {
    const { version } = this.manifest
    const renewing = setInterval(() => this.#owner.post({ _tag: "LeaseRenew", version }), renewMs)
    try {
      const instance = await this.#instance(following)
      this.#started(instance)
      return instance
    } catch (cause) {
      const error = asStartError(cause)
      // Who deploys it gets the reason as an answer.
      this.#failed(error, following === undefined ? "error" : "info")
      return error
    } finally {
      clearInterval(renewing)
    }
  }

  /** A start that fails may be the fault of a damaged file: once that is repaired, it is tried again. */
  async #instance(following: Following | undefined): Promise<Executor.Instance> {
    const { limits, name, version } = this.manifest
    const env = { ...this.#owner.env, ...this.manifest.env }
    const bundlePath = await this.#owner.bundle(this.manifest)
    const start = () => this.#place({ version, name, bundlePath, env, limits, ...following })
    try {
      return await start()
    } catch (error) {
      const blamesFile = Executor.isStartError(error) && fileErrors.has(error.reason)
      if (!blamesFile || !await this.#owner.repair(this.manifest)) throw error
      return await start()
    }
  }

  /** Starts an instance; where every place is taken, one that has nothing to do makes room. */
  async #place(spec: Executor.StartSpec): Promise<Executor.Instance> {
    const { executor, makeRoom } = this.#owner
    while (true) {
      try {
        return await executor.start(spec)
      } catch (error) {
        // Another start may have been quicker to take the place.
        if (!isCapacity(error) || !executor.isFull || !await makeRoom()) throw error
      }
    }
  }

  #started(instance: Executor.Instance): void {
    this.#starting--
    this.#failures = 0
    const slot = new Slot(instance, this.#owner.now())
    this.slots.push(slot)
    void instance.exited.then((reason) => this.#exited(slot, reason))
    this.#owner.post({ _tag: "Started", version: this.manifest.version })
    // The call that caused the start tells of it; whoever waited with it was served warm.
    const [first] = this.queue
    if (first !== undefined) {
      first.start = instance.start
      first.initMs = instance.initMs
    }
    this.#fill()
  }

  #exited(slot: Slot, reason: Executor.ExitReason): void {
    slot.ended = reason
    this.#remove(slot)
    if (reason.kind !== "stopped") {
      this.#owner.log("warn", "instance ended unexpectedly", { ...this.#fields(slot), ...reason })
    }
    this.#refill()
  }

  /** Calls are queued and what they waited for is gone. */
  #refill(): void {
    if (this.slots.length === 0 && this.#isShort()) void this.#start()
  }

  #failed(error: Executor.StartError, level: "info" | "error"): void {
    this.#starting--
    if (isCapacity(error)) {
      this.#fullUntil = this.#owner.now() + firstPauseMs
      this.#owner.full(error)
    } else this.#blame(error, level)
    if (this.slots.length > 0 || this.#starting > 0) return
    this.#owner.post({ _tag: "LeaseEnd", version: this.manifest.version })
    const queued = [...this.queue]
    this.queue.clear()
    for (const call of queued) this.#owner.failed(call, error)
  }

  /** The function does not start: the next attempt waits a little, ever longer. */
  #blame({ message, reason }: Executor.StartError, level: "info" | "error"): void {
    const { name, version } = this.manifest
    this.#failures++
    this.#failedUntil = this.#owner.now() + Math.min(longestPauseMs, firstPauseMs * 2 ** (this.#failures - 1))
    this.#owner.log(level, "could not start an instance", { function: name, version, reason, cause: message })
  }
}

const isCapacity = (error: unknown): error is Executor.StartError =>
  Executor.isStartError(error) && error.reason === "capacity"

/** What a damaged bundle can look like. */
const fileErrors: ReadonlySet<Executor.StartReason> = new Set([
  "import-failed",
  "no-handler",
  "init-timeout",
  "crashed"
])

const asStartError = (error: unknown): Executor.StartError =>
  Executor.isStartError(error)
    ? error
    : new Executor.StartError({ reason: "crashed", message: error instanceof Error ? error.message : String(error) })
