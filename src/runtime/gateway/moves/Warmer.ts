/** Starts the instances that no call is waiting for: those that move to this node, and the successors of outdated ones.
 *
 * The most valuable starts first. None evicts an instance, and each gives way to a start that a call is waiting for. A
 * request is carried out even if the node that sent it has exited in the meantime.
 *
 * Invariants: M5 (the queue, the concurrent starts and every wait are bounded). */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Twins from "../../../contract/protocol/Twins.ts"
import * as Warm from "../../../contract/protocol/Warm.ts"
import type * as Clock from "../../../os/Clock.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { CallLifecycle } from "../dispatch/CallLifecycle.ts"
import type { Forwarder } from "../dispatch/Forwarder.ts"
import type { LocalDispatch } from "../dispatch/LocalDispatch.ts"
import type { StickyRouting } from "../dispatch/StickyRouting.ts"
import type { Eviction } from "../instances/Eviction.ts"
import * as InstancePolicy from "../instances/InstancePolicy.ts"
import type { Room } from "../instances/InstanceStart.ts"
import * as KeepWarm from "../instances/KeepWarm.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as WarmSet from "./WarmSet.ts"

/** The executor lets only a few of them use the CPU at a time. The others are waiting for I/O. */
const maxStarts = 8
const maxRequests = 8192
/** Each refusal looks at every instance, so a long queue is refused over several turns of the event loop. */
const refusalsPerTurn = 16
const pollMs = 250
/** How long to pause after a call has needed the room of a start. */
const yieldMs = 1000
/** If room is scarce, functions that are not busy wait this long, in case another node is stopping too. */
const collectMs = 1000
/** Requests that expect their room to be freed give up once nothing has started for this long. If their predecessor is
 * another node on this machine, they wait for its exit first, for at most `maxExitMs`. */
export const patienceMs = 20_000
const maxExitMs = 900_000
/** How long a predecessor may take to free its memory. */
const exitMs = 2000

export interface Request {
  readonly manifest: Link.Version
  readonly instances: number
  readonly reason: Warm.Reason | "rotation"
  readonly history: Warm.History
  /** The peer that sent the request. */
  readonly from?: string | undefined
  /** Whether that peer has stopped waiting, as it does when it exits. */
  readonly isAbandoned?: (() => boolean) | undefined
}

interface Entry extends Request {
  readonly warm: Warm.Version
  readonly queuedAt: number
  readonly settle: (outcome: Warm.Outcome) => void
  /** `blocked`: it found no room, or its predecessor is still running. It is tried again at the next poll. */
  state: "queued" | "blocked" | "starting"
}

/** The parts of the `Dispatcher` that moves use. */
interface Dispatcher extends Pick<CallLifecycle, "functions" | "draining" | "pool" | "pools"> {
  readonly eviction: Eviction
  readonly forwarder: Forwarder
  readonly local: LocalDispatch
  readonly moves: { readonly rotations: { isDoubtful(manifest: Link.Version): boolean } }
  readonly sticky: StickyRouting
  readonly stopped: ReadonlyMap<string, string>
}

export interface Options extends Clock.Clock {
  readonly self: string
  readonly dispatcher: Dispatcher
  readonly metrics: GatewayMetrics
  readonly locateMs: number
}

export class Warmer {
  readonly #options: Options
  /** In order of priority. */
  readonly #entries: Array<Entry> = []
  /** When a request last arrived or succeeded. */
  #progressAt = -Infinity
  /** When a request last found its predecessor on this machine still running. */
  #exitingAt = -Infinity
  #pausedUntil = 0
  #isPolling = false
  #isScheduled = false
  #isClosed = false

  constructor(options: Options) {
    this.#options = options
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  /** The instances that have been promised, but use no memory yet. */
  get promised(): { readonly instances: number; readonly mb: number } {
    const queued = this.#entries.filter(({ state }) => state !== "starting")
    return { instances: queued.length, mb: queued.reduce((sum, { history }) => sum + history.sizeMb, 0) }
  }

  /** Whether instances and their successors use memory at the same time, for now. */
  get isOverlapping(): boolean {
    return this.#entries.length > 0 || this.#options.now() - this.#progressAt < exitMs
  }

  /** The versions that only this node knows to be worth starting. */
  get orphans(): ReadonlyArray<Warm.Version> {
    return this.#entries.filter(isOrphan).map((entry) => this.#describe(entry))
  }

  warm(request: Request): Promise<Warm.Outcome> {
    const { dispatcher, now } = this.#options
    if (this.#isClosed || this.#entries.length >= maxRequests) return Promise.resolve("refused")
    const pool = dispatcher.pool(request.manifest)
    if (request.reason !== "rotation") WarmSet.adopt(pool, request.history, now())
    const { promise, resolve } = Promise.withResolvers<Warm.Outcome>()
    const warm = WarmSet.describeCold(pool, request.history)
    const entry: Entry = { ...request, warm, queuedAt: now(), settle: resolve, state: "queued" }
    if (pool.countCurrent() >= request.instances) {
      this.#onWarm(pool, entry, false)
      return promise
    }
    this.#entries.splice(this.#entries.findLastIndex((each) => each.warm.priority >= warm.priority) + 1, 0, entry)
    this.#progressAt = now()
    // Requests arrive in batches, which must be complete before the most valuable one can be picked.
    this.#schedule()
    return promise
  }

  /** Refuses all moves, because the node is leaving. */
  close(): void {
    this.#isClosed = true
    for (const entry of this.#entries.slice()) this.#settle(entry, "refused")
  }

  #settle(entry: Entry, outcome: Warm.Outcome): void {
    const at = this.#entries.indexOf(entry)
    if (at !== -1) this.#entries.splice(at, 1)
    entry.settle(outcome)
  }

  #schedule(): void {
    if (!this.#isScheduled) setImmediate(() => this.#next())
    this.#isScheduled = true
  }

  #next(): void {
    const { dispatcher: { eviction, local }, now } = this.#options
    this.#isScheduled = false
    const starting = new Set(this.#entries.filter(({ state }) => state === "starting").map((_) => _.manifest.version))
    const canStart = () => starting.size < maxStarts && now() >= this.#pausedUntil && !eviction.hasWaitingStarts
    if (this.#entries.length === 0) return
    const isScarce = 2 * this.promised.mb > (local.executor.memory?.measure().freeMb ?? Infinity)
    const mayWait = (entry: Entry) =>
      isScarce && entry.reason === "handover" && !this.#replacesNeighbor(entry) &&
      entry.warm.priority < Warm.busyPriority && now() - entry.queuedAt < collectMs
    let blocked = this.#entries.filter(({ state }) => state === "blocked").length
    let refusals = 0
    for (const entry of this.#entries.slice()) {
      if (!canStart() || blocked >= maxStarts) break
      if (entry.state !== "queued" || starting.has(entry.manifest.version) || mayWait(entry)) continue
      const verdict = this.#admit(entry)
      if (verdict === "start") {
        starting.add(entry.manifest.version)
        void this.#start(entry)
      } else if (this.#conclude(entry, verdict)) blocked++
      else if (++refusals === refusalsPerTurn) return this.#schedule()
    }
    if (this.#entries.some(({ state }) => state !== "starting")) this.#poll()
  }

  #poll(): void {
    if (this.#isPolling) return
    this.#isPolling = true
    this.#options.setTimer(pollMs, () => {
      this.#isPolling = false
      const blocked = this.#entries.filter(({ state }) => state === "blocked")
      for (const entry of blocked) entry.state = "queued"
      if (blocked.some(({ reason }) => reason === "rotation")) this.#dropOutdated()
      this.#next()
    }, { ref: false })
  }

  /** A full node cannot start any successor, so its least valuable outdated instance stops first. A busy one never does,
   * because its calls would evict others. */
  #dropOutdated(): void {
    const { dispatcher, now } = this.#options
    // A start that is under way may yet free its room, or show that the new value is wrong.
    if (now() - this.#progressAt < exitMs || dispatcher.pools.values().some(({ starting }) => starting > 0)) return
    for (const { manifest, reason } of this.#entries.toReversed()) {
      const pool = reason === "rotation" ? dispatcher.pools.get(manifest.version) : undefined
      if (pool === undefined || KeepWarm.isBusy(pool.usage, now())) continue
      const slot = pool.listEvictable().find(({ use }) => use === "outdated")
      if (slot === undefined || dispatcher.moves.rotations.isDoubtful(manifest)) continue
      this.#progressAt = now()
      return void pool.stopIfIdle(slot, "its successor needs its memory")
    }
  }

  #admit(entry: Entry): "start" | "unready" | Warm.Outcome {
    const { dispatcher, now, self } = this.#options
    const pool = dispatcher.pool(entry.manifest)
    if (entry.reason !== "rotation") pool.follow(dispatcher.functions)
    const predecessor = pool.slots.length === 0 ? this.#describe(entry).history : undefined
    const obstacle = InstancePolicy.findObstacle(entry.reason, pool, predecessor)
    if (obstacle !== undefined && obstacle !== "standby") return obstacle === "draining" ? "refused" : "skipped"
    if (pool.isFailing(now())) return "failed"
    if (pool.isPinned && dispatcher.sticky.ownerOf(pool)?.id !== self) return "unready"
    if (dispatcher.local.isExecutorDown) return "refused"
    if (pool.parked !== undefined || pool.starting + pool.countCurrent() >= entry.instances) return "start"
    // A request for a canary's copy may come from a node that has never measured the version.
    if (entry.reason !== "canary") dispatcher.local.executor.memory?.expect(pool.manifest, entry.history.sizeMb)
    return dispatcher.eviction.offers(this.#roomOf(entry, pool), pool.manifest) ? "start" : "unready"
  }

  /** Ends a request that did not start, or returns true if it waits for another try. */
  #conclude(entry: Entry, verdict: "unready" | Warm.Outcome): boolean {
    const isPatient = this.#replacesNeighbor(entry) || (entry.warm.mobility === "pinned" && entry.reason === "handover")
    const now = this.#options.now()
    const isExiting = this.#replacesNeighbor(entry) && entry.isAbandoned?.() === false &&
      now - entry.queuedAt < maxExitMs
    if (isExiting) this.#exitingAt = now
    const waits = verdict === "unready" && isPatient && now - Math.max(this.#progressAt, this.#exitingAt) < patienceMs
    if (waits) entry.state = "blocked"
    else this.#settle(entry, verdict === "unready" ? "refused" : verdict)
    return waits
  }

  /** Whether the predecessor runs on this machine, so that the move needs its memory only for a moment. */
  #replacesNeighbor({ from, reason }: Request): boolean {
    return reason === "rotation" ||
      (reason === "handover" && from !== undefined && Twins.machineOf(from) === Twins.machineOf(this.#options.self))
  }

  #roomOf(entry: Entry, pool: Pool): Room {
    if (entry.reason === "rotation" && pool.slots.length > pool.countCurrent()) return "overdraft"
    if (entry.reason === "canary" || this.#replacesNeighbor(entry)) return "free"
    return entry.reason === "balance" || entry.warm.isExpired ? "spare" : "reclaimable"
  }

  /** While its old instance runs, a function may still be called, so its history does not age. */
  #describe(entry: Entry): Warm.Version {
    const elapsedMs = isOrphan(entry) ? this.#options.now() - entry.queuedAt : 0
    return { ...entry.warm, history: Warm.age(entry.history, elapsedMs) }
  }

  async #start(entry: Entry): Promise<void> {
    const { dispatcher, now } = this.#options
    entry.state = "starting"
    // Once a rotation has stopped the old instance, a call may start the function on any node.
    const isInterrupted = entry.reason === "rotation" && entry.instances === 1 && entry.warm.mobility !== "pinned" &&
      dispatcher.pool(entry.manifest).slots.length === 0
    const isCovered = (isOrphan(entry) || isInterrupted) && await this.#runsElsewhere(entry)
    const pool = dispatcher.pool(entry.manifest)
    const wasCold = pool.slots.length + pool.starting === 0
    const errors = isCovered
      ? []
      : await pool.startInBackground(entry.instances, entry.reason, this.#roomOf(entry, pool))
    if (isCovered) this.#settle(entry, "skipped")
    else if (pool.countCurrent() > 0) {
      this.#progressAt = now()
      this.#onWarm(pool, entry, wasCold)
    } else if (errors.some(({ reason }) => reason === "stopped")) {
      this.#pausedUntil = now() + yieldMs
      entry.state = "queued"
    } else {
      const isUnready = errors.every(({ reason }) => ["capacity", "closed", "no-volume"].includes(reason))
      this.#conclude(entry, isUnready ? "unready" : "failed")
    }
    this.#next()
  }

  /** Looks for an instance that a call has started in the meantime. Otherwise, this node now holds the start lease. */
  async #runsElsewhere({ from, manifest }: Entry): Promise<boolean> {
    const { dispatcher, locateMs, self } = this.#options
    const found = await dispatcher.local.link.ask("locate", manifest.version, locateMs)
    return found?.nodes.some(({ id }) => id !== self && id !== from) === true
  }

  #onWarm(pool: Pool, entry: Entry, wasCold: boolean): void {
    const now = this.#options.now()
    pool.inherit(this.#describe(entry).history, entry.queuedAt)
    if (entry.reason === "balance") pool.settledAt = now
    else if (wasCold && entry.reason !== "rotation") pool.settledAt = undefined
    this.#settle(entry, "warm")
  }
}

/** Whether a function has no other instance that is known to serve it until this one is ready. */
const isOrphan = ({ isAbandoned, reason }: Request): boolean =>
  reason === "restore" || (reason === "handover" && isAbandoned?.() === true)
