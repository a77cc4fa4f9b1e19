/** Makes room for new instances by stopping idle ones, in the order that `KeepWarm` gives.
 *
 * During a burst of cold starts, rarely called functions take turns in the room that busy functions leave them. A start
 * waits for its turn only while the node makes progress.
 *
 * Invariants: M5 (the histories, the waiting starts and their waits are bounded). */
import process from "node:process"
import type { ControlLink } from "../../../contract/LinkApi.ts"
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Warm from "../../../contract/protocol/Warm.ts"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as Clock from "../../../os/Clock.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { Overflow } from "../dispatch/Overflow.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as WarmSet from "../moves/WarmSet.ts"
import type { Owner } from "./InstanceSet.ts"
import { type Room, type RoomRequest, takesNothing } from "./InstanceStart.ts"
import * as KeepWarm from "./KeepWarm.ts"
import type { Slot } from "./Slot.ts"
import { Thrashing } from "./Thrashing.ts"

/** How long a cold start waits for another function's instance to stop and free up capacity. */
const reclaimMs = 2000
/** A function that was called this recently keeps its memory when another function merely wants to scale. */
const inUseMs = 10_000
/** Starts stop waiting for room once nothing has been evicted or is starting for this long. */
const stallMs = 3000
const maxWaitMs = 15_000
const pollMs = 50
/** How many starts may wait for room, for each instance that the node runs. */
const waitersPerInstance = 4
/** The part of its instances' memory that a node frees for the node that replaces it on the same machine. */
const successorShare = 0.1
const maxHistories = 20_000
const maxDisplaced = 1024
const thrashingReportMs = 10_000

export interface Options extends Clock.Clock {
  readonly executor: Executor.Executor
  readonly link: Pick<ControlLink, "notify">
  readonly metrics: GatewayMetrics
  readonly log: Owner["log"]
}

interface Cluster {
  readonly pools: ReadonlyMap<string, Pool>
  readonly overflow: Pick<Overflow, "pick">
  /** See `Rotations.isDoubtful`. */
  readonly isDoubtful: (manifest: Link.Version) => boolean
}

interface Candidate extends KeepWarm.Candidate {
  readonly pool: Pool
  readonly slot: Slot
}

const totalMb = (candidates: ReadonlyArray<Candidate>): number => candidates.reduce((sum, _) => sum + _.sizeMb, 0)

export class Eviction {
  /** Whether instances may outlive their idle timeout. That requires knowing when their memory is needed. */
  readonly allowsLingering: boolean
  readonly #options: Options
  readonly #cluster: Cluster
  readonly #histories = new Map<string, KeepWarm.Usage>()
  /** The starts that are waiting for room, with the functions that give them their turn. */
  readonly #waiting = new Map<RoomRequest, (hasTurn: boolean) => void>()
  /** The latest versions that have lost an instance to make room, and when. */
  readonly #displaced = new Map<string, { readonly warm: Warm.Version; readonly at: number }>()
  readonly #thrashing = new Thrashing()
  readonly #logThrottle = new LogThrottle()
  #isPolling = false
  #evictedAt = -Infinity
  #reportedAt = -Infinity
  #totalMb: number | undefined
  /** The time of the latest measurement that `restoreHeadroom` has dealt with. */
  #restoredAt = -Infinity

  constructor(options: Options, cluster: Cluster) {
    this.#options = options
    this.#cluster = cluster
    this.allowsLingering = options.executor.memory !== undefined && process.platform === "linux"
  }

  /** Returns a function's history, which all of its versions share. */
  usageOf(name: string): KeepWarm.Usage {
    const usage = this.#histories.get(name) ?? KeepWarm.make(this.#options.now())
    Bounded.set(this.#histories, name, usage, maxHistories)
    return usage
  }

  /** The instances that run only because nothing needs their room. */
  get expired(): { readonly instances: number; readonly mb: number } {
    const pools = [...this.#cluster.pools.values()].filter(({ locality, slots }) =>
      locality.isSpare || slots.some(({ isLingering }) => isLingering)
    )
    const expired = this.#listIdle(pools).filter(({ isExpired }) => isExpired)
    return { instances: expired.length, mb: totalMb(expired) }
  }

  listDisplaced(since: number): ReadonlyArray<Warm.Version> {
    const now = this.#options.now()
    return [...this.#displaced.values()].filter(({ at }) => at >= since)
      .map(({ at, warm }) => ({ ...warm, history: Warm.age(warm.history, now - at) }))
  }

  /** The free memory beyond the headroom, in MiB. */
  get spareMb(): number | undefined {
    const { instances, mb } = this.#findExcess(0)
    return this.#options.executor.memory && (instances < 0 ? Math.max(0, -mb) : 0)
  }

  get hasWaitingStarts(): boolean {
    return this.#waiting.size > 0
  }

  /** Whether an instance fits in the given kind of room. */
  offers(room: Room, manifest: Link.Version): boolean {
    const { isFull, memory } = this.#options.executor
    const sizeMb = memory?.sizeOf(manifest) ?? 0
    if (this.#fitsNow(manifest)) return room !== "spare" || sizeMb <= (this.spareMb ?? 0)
    if (room === "overdraft") return !isFull && memory !== undefined && sizeMb <= memory.freeMb + memory.overdraftMb
    if (room !== "reclaimable") return false
    const { instances, mb } = this.expired
    return instances > 0 && (memory === undefined || sizeMb <= memory.freeMb + mb)
  }

  /** Whether an instance fits without stopping any other, now or to restore the headroom. */
  hasRoom(manifest: Link.Version): boolean {
    const { isFull, memory } = this.#options.executor
    if (isFull || memory?.fits(manifest) === false) return false
    const { instances, mb } = this.#findExcess(memory?.sizeOf(manifest) ?? 0)
    return (instances < 0 && mb <= 0) || this.expired.instances === 0
  }

  /** Stops an instance for a start that did not fit. Resolves to true if the start should try again. */
  async makeRoom(request: RoomRequest, missingMb = 0): Promise<boolean> {
    let mustQueue = this.#waiting.size > 0
    const hadCalls = request.waiting() > 0
    // Its calls may end, or move to a node where the version is warm.
    while (!hadCalls || request.waiting() > 0) {
      const need = request.need()
      if (need === "first" && await this.#cancelBackgroundStarts()) return true
      // A start that will probably fail must not stop an instance that could not be started again.
      const isDoubtful = this.#cluster.isDoubtful(request.manifest)
      const mayTake = (candidate: Candidate): boolean =>
        !(isDoubtful && candidate.slot.use === "outdated") && this.#mayTake(candidate, need, missingMb)
      const idle = mustQueue && need === "first" ? undefined : this.#listIdle().filter(mayTake)
      const victim = idle === undefined || totalMb(idle) < missingMb ? undefined : idle[0]
      mustQueue = false
      if (idle === undefined || (need === "first" && this.#shouldWait(request, victim, missingMb))) {
        if (!await this.#awaitTurn(request)) return false
        if (this.#fitsNow(request.manifest)) return true
      } else if (victim === undefined) {
        const isReclaimed = need === "first" && await this.#reclaim()
        if (!isReclaimed) this.#wakeNext()
        return isReclaimed
      } else if (await this.#evict(victim)) {
        this.#wakeNext()
        return true
      }
    }
    this.#wakeNext()
    return false
  }

  /** Frees memory that running code needs: every expired instance, or else the least valuable one. */
  async relieve(): Promise<void> {
    const idle = this.#listIdle()
    const expired = idle.filter(({ isExpired }) => isExpired)
    if (expired.length > 0) return void await Promise.all(expired.map((each) => this.#evict(each)))
    for (const candidate of idle) if (await this.#evict(candidate)) return
  }

  /** Evicts the least valuable instances until a share of their memory is free, and at least that of the largest. */
  async freeShare(): Promise<void> {
    const { memory } = this.#options.executor
    if (memory === undefined) return
    const idle = this.#listIdle()
    const wantedMb = Math.max(totalMb(idle) * successorShare, ...idle.map(({ sizeMb }) => sizeMb))
    let missingMb = wantedMb - memory.measure().freeMb
    for (const candidate of idle) if (missingMb > 0 && await this.#evict(candidate)) missingMb -= candidate.sizeMb
  }

  /** Stops expired instances until the node has its headroom again. It acts once for each measurement of the memory,
   * which is frequent during a start or a shortage, and otherwise rare. */
  async restoreHeadroom(): Promise<void> {
    const { memory } = this.#options.executor
    if (memory === undefined || memory.measuredAt <= this.#restoredAt) return

    // A measurement shows the freed memory only once the instances have exited.
    this.#restoredAt = Infinity
    await Promise.all(this.#listSurplus().map((candidate) => this.#evict(candidate)))
    this.#restoredAt = memory.measuredAt
  }

  #listSurplus(): ReadonlyArray<Candidate> {
    let { instances, mb } = this.#findExcess(0)
    const surplus: Array<Candidate> = []
    for (const candidate of instances > 0 || mb > 0 ? this.#listIdle() : []) {
      if (!candidate.isExpired || (instances <= 0 && mb <= 0)) break
      surplus.push(candidate)
      instances--
      mb -= candidate.sizeMb
    }
    return surplus
  }

  /** Records that a call had to wait for a start, on this node or another. */
  onStartWait(name: string): void {
    const { executor: { isFull, limit }, link, now } = this.#options
    if (!this.#thrashing.waited(name, now()) || now() - this.#reportedAt < thrashingReportMs) return
    this.#reportedAt = now()
    const running = this.#cluster.pools.values().filter(({ slots }) => slots.length > 0).map((_) => _.manifest.name)
    link.notify("thrashing", { ...this.#thrashing.report(new Set(running), now()), limit: isFull ? limit : undefined })
  }

  /** Resolves to false if there were none. */
  async #cancelBackgroundStarts(): Promise<boolean> {
    const starts = [...this.#cluster.pools.values()].flatMap((pool) => pool.cancelBackgroundStarts())
    if (starts.length === 0) return false
    await Promise.race([Promise.all(starts), Clock.sleep(this.#options, reclaimMs, { ref: false })])
    return true
  }

  #fitsNow(manifest: Link.Version): boolean {
    const { isFull, memory } = this.#options.executor
    return !isFull && memory?.fits(manifest) !== false
  }

  /** How far the node would be into its headroom with `addedMb` more in use. */
  #findExcess(addedMb: number): { readonly instances: number; readonly mb: number } {
    const { limit, members = 0, memory } = this.#options.executor
    if (memory === undefined) return { instances: -Infinity, mb: 0 }
    this.#totalMb ??= memory.measure().totalMb
    const running = this.#cluster.pools.values().reduce((sum, { slots, starting }) => sum + slots.length + starting, 0)
    return {
      instances: running - members - Math.floor(limit.max * (1 - KeepWarm.headroom)),
      mb: addedMb + this.#totalMb * KeepWarm.headroom - memory.freeMb
    }
  }

  #toCandidate(pool: Pool, slot: Slot): Candidate {
    return {
      pool,
      slot,
      usage: pool.usage,
      sizeMb: slot.instance.memoryMb ?? Executor.guessMemoryMb(pool.manifest),
      isExpired: slot.isLingering || pool.locality.isSpare,
      isLast: pool.slots.length === 1 && pool.stage === "current"
    }
  }

  #listIdle(pools: ReadonlyArray<Pool> = [...this.#cluster.pools.values()]): ReadonlyArray<Candidate> {
    const idle = pools.flatMap((pool) => pool.listEvictable().map((slot) => this.#toCandidate(pool, slot)))
    return KeepWarm.order(idle, this.#options.now())
  }

  #mayTake(candidate: Candidate, need: ReturnType<RoomRequest["need"]>, missingMb: number): boolean {
    if (takesNothing(need)) return false
    if (need === "first" || candidate.isExpired) return true
    const now = this.#options.now()
    return need === "more" && !KeepWarm.isProtected(candidate, now) &&
      (missingMb === 0 || now - candidate.slot.idleSince >= inUseMs)
  }

  /** Whether other instances will soon offer a better victim, or the only one. A busy function waits too, because
   * evicting another busy one would start a chain of evictions. */
  #shouldWait({ manifest }: RoomRequest, victim: Candidate | undefined, missingMb: number): boolean {
    const now = this.#options.now()
    if (victim !== undefined && !KeepWarm.isProtected(victim, now)) return false
    const blocked = new Set([manifest.version, ...this.#waiting.keys().map((request) => request.manifest.version)])
    const pools = [...this.#cluster.pools.values()]
    const starting = pools.filter((pool) => pool.starting > 0 && !blocked.has(pool.manifest.version)).length
    if (starting === 0 && now - this.#evictedAt >= stallMs) return false
    const running = pools.flatMap((pool) => pool.slots.map((slot) => this.#toCandidate(pool, slot)))
    if (victim === undefined) return starting > 0 || totalMb(running) > missingMb
    const rare = running.filter((candidate) => !KeepWarm.isProtected(candidate, now)).length
    return KeepWarm.mustWait({ rare: rare + starting, all: running.length + starting })
  }

  /** Resolves to false if the start has waited for too long, or too many are waiting. */
  #awaitTurn(request: RoomRequest): Promise<boolean> {
    const instances = this.#cluster.pools.values().reduce((sum, { slots }) => sum + slots.length, 0)
    if (this.#waiting.size >= waitersPerInstance * Math.max(16, instances)) return Promise.resolve(false)
    return new Promise((resume) => {
      this.#waiting.set(request, resume)
      if (!this.#isPolling) void this.#poll()
    })
  }

  async #poll(): Promise<void> {
    this.#isPolling = true
    while (this.#waiting.size > 0) {
      await Clock.sleep(this.#options, pollMs)
      const now = this.#options.now()
      for (const request of this.#waiting.keys()) {
        if (now - request.since >= Math.min(maxWaitMs, request.patienceMs())) this.#wake(request, false)
      }
      this.#wakeNext()
    }
    this.#isPolling = false
  }

  /** Only one start looks for room at a time: the one with the most calls, and then the oldest. */
  #wakeNext(): void {
    const [next] = [...this.#waiting.keys()].sort((a, b) => b.waiting() - a.waiting() || a.since - b.since)
    if (next !== undefined) this.#wake(next, true)
  }

  #wake(request: RoomRequest, hasTurn: boolean): void {
    this.#waiting.get(request)?.(hasTurn)
    this.#waiting.delete(request)
  }

  /** Resolves to false if the instance turns out to be working. */
  async #evict({ isExpired, pool, sizeMb, slot }: Candidate): Promise<boolean> {
    const { executor: { isFull, limit: { cause, max, remedy } }, link, log, metrics, now } = this.#options
    if (pool.parked === slot) return pool.stopIfIdle(slot, "evicted to make room for another function")
    const warm = WarmSet.describe(pool, now())
    if (
      !await pool.stopIfIdle(
        slot,
        isExpired && !pool.locality.isSpare ? "idle" : "evicted to make room for another function"
      )
    ) return false
    Bounded.set(this.#displaced, warm.version, { warm, at: now() }, maxDisplaced)
    if (isExpired) return true
    this.#evictedAt = now()
    const { name, version } = pool.manifest
    metrics.instanceEvent(name, "evictions")
    if (isFull && this.#logThrottle.due("eviction", now())) {
      log("warn", "node is at capacity; evicting idle instances", { instances: max, cause, remedy })
    }
    if (pool.stage !== "current" || pool.slots.length > 0) return true
    this.#thrashing.evicted(name, sizeMb, now())
    if (!pool.isPinned && this.#cluster.overflow.pick(version, [])) link.notify("evicted", warm)
    return true
  }

  /** Finds the busy function with the most instances and stops one of them, so that no function can monopolize the
   * node. */
  async #reclaim(): Promise<boolean> {
    const hot = [...this.#cluster.pools.values()].filter(({ policy }) => policy.isHot)
    const [largest] = hot.sort((a, b) => b.slots.length - a.slots.length)
    const [slot] = largest?.shrink(1) ?? []
    if (slot === undefined) return false
    return new Promise((done) => {
      this.#options.setTimer(reclaimMs, () => done(false), { ref: false })
      void slot.instance.exited.then(() => setImmediate(done, true))
    })
  }
}
