/** Retires this node's copy of a function that also runs elsewhere, unless its load or its visitors' distance justifies
 * it. Such copies appear whenever a peer is briefly silent, and would otherwise keep their node's calls for good.
 *
 * Nodes decide alone, and take turns by waiting for different numbers of reviews. A copy is only parked at first, so if
 * all of them give way at once, the next call or review brings one back without a cold start.
 *
 * Invariants: M5 (a sweep begins at most `maxLookups` lookups, and a function without calls needs none). */
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Pool } from "../dispatch/Call.ts"
import * as RouteCache from "../dispatch/RouteCache.ts"
import * as Sweeper from "../dispatch/Sweeper.ts"
import { type PeerPool, suspectLoad } from "../forward/PeerPool.ts"
import * as InstancePolicy from "../instances/InstancePolicy.ts"
import { rank } from "../instances/ScalingPolicy.ts"
import type { Slot } from "../instances/Slot.ts"
import type { Options as WarmerOptions } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const reviewMs = 15_000
/** The time between the reviews of an instance that was the only one at the last, or that stays in any case. */
const calmReviewMs = 60_000
/** An instance counts as the original at this age, or once it has been the only one. It has more in its memory. */
const youngMs = 120_000
/** An original gives way after this many reviews, if the others have not. */
const oldStrikes = 4
/** Forwarding this many calls would cost more than the copy does, even if they are trivial. */
const busyCallsPerSecond = 10
/** The copies stay if one instance would be this busy with the calls of them all. */
const maxUtilization = 0.5
const maxLookups = 16

export interface Options extends WarmerOptions {
  readonly peers: PeerPool
  readonly routes: RouteCache.RouteCache
}

/** An instance's load since its last review. */
interface Period {
  readonly since: number
  /** The instance's count of calls when the period began. Undefined in its first period. */
  readonly calls: number | undefined
  /** How many reviews in a row have found the copy needless. */
  strikes: number
  /** Whether the last review found no other copy. */
  isSole: boolean
  sampledAt: number
  busyMs: number
}

export class Copies {
  readonly #options: Options
  readonly #originals = new WeakSet<Slot>()
  readonly #periods = new WeakMap<Slot, Period>()

  constructor(options: Options) {
    this.#options = options
  }

  /** An upgrade needs copies on both releases, and a stopping node hands its own over. */
  get #isSuspended(): boolean {
    const { draining, forwarder } = this.#options.dispatcher
    return draining || forwarder.canaries !== undefined
  }

  /** Samples the pools that a sweep has visited, and has each visited again when its review is due. */
  sweep(pools: ReadonlyArray<Pool>, now: number): void {
    if (pools.length === 0 || this.#isSuspended || !this.#options.peers.isOpen) return
    let lookups = 0
    for (const pool of pools) {
      const slot = pool.parked ?? pool.slots[0]
      if (slot === undefined || pool.isBound || pool.stage !== "current") continue

      const period = this.#periods.get(slot) ?? this.#begin(slot, undefined)
      const utilization = pool.policy.isHot ? 1 : pool.policy.utilization
      period.busyMs += utilization * Math.min(Sweeper.idleMs, now - period.sampledAt)
      period.sampledAt = now
      if (period.strikes === 0 && period.calls === slot.calls) continue

      const dueAt = period.since + (period.isSole || pool.locality.isLocal ? calmReviewMs : reviewMs)
      pool.wake(dueAt)
      if (now >= dueAt && !pool.isHeld(now) && lookups++ < maxLookups) void this.#review(pool, slot, period)
    }
  }

  #begin(slot: Slot, calls: number | undefined): Period {
    const since = this.#options.now()
    const period: Period = { since, calls, strikes: 0, isSole: false, sampledAt: since, busyMs: 0 }
    this.#periods.set(slot, period)
    return period
  }

  async #review(pool: Pool, slot: Slot, period: Period): Promise<void> {
    const { dispatcher: { local }, now, routes, self } = this.#options
    const { name, version } = pool.manifest
    const next = this.#begin(slot, slot.calls)
    const others = await this.#listOthers(version)
    if (pool.parked === slot) {
      next.strikes = period.strikes
      return others.length === 0 ? void pool.resume() : this.#stopIfHarmless(pool, slot)
    }
    next.isSole = others.length === 0
    if (next.isSole) this.#originals.add(slot)
    pool.locality.isSpare &&= !next.isSole
    if (next.isSole || this.#isSuspended || this.#isJustified(pool, slot, period, others)) return
    next.strikes = period.strikes + 1
    const isPreferred = others.every(({ id }) => rank(version, id) < rank(version, self))
    const isYoung = !this.#originals.has(slot) && now() - slot.startedAt < youngMs
    if (next.strikes < (isYoung ? 1 : oldStrikes) + (isPreferred ? 1 : 0)) return
    if (InstancePolicy.admitStop("surplus", pool, slot.connections > 0 ? "connected" : "active") === "keep") return
    RouteCache.set(routes, version, others, now())
    pool.park(slot)
    next.strikes = oldStrikes // If a call brings it back, it is the first to give way again.
    const nodes = others.map(({ id }) => id).join(", ")
    local.log("info", "a surplus instance gets no more calls", { function: name, version, nodes })
  }

  /** Lists the responsive peers that run a version. */
  async #listOthers(version: string): Promise<ReadonlyArray<Link.NodeRef>> {
    const { dispatcher: { local: { link } }, locateMs, peers } = this.#options
    const found = await link.ask("locate", version, locateMs)
    if (found?.lease === "granted") link.notify("leaseEnd", version)
    const nodes = found?.lease === "none" ? found.nodes : []
    return nodes.filter((node) => peers.load(node) >= 0 && peers.load(node) < suspectLoad)
  }

  #isJustified(pool: Pool, slot: Slot, period: Period, others: ReadonlyArray<Link.NodeRef>): boolean {
    const { now, peers } = this.#options
    const calls = slot.calls - (period.calls ?? 0)
    const utilization = period.busyMs / (period.sampledAt - period.since)
    const isChanging = pool.slots[0] !== slot || slot.use !== "serving" || pool.isHeld(now())
    const isLoaded = pool.slots.length + pool.starting + pool.queue.size > 1 ||
      utilization >= Math.min(WarmSet.lightLoad, maxUtilization / (others.length + 1)) ||
      calls * 1000 / (now() - period.since) >= busyCallsPerSecond
    const { locality } = pool
    const isNearVisitors = calls > 0 && others.every(({ id }) => locality.isWanted(peers.distanceMs(id)))
    return isChanging || isLoaded || isNearVisitors || locality.isLocal
  }

  async #stopIfHarmless(pool: Pool, slot: Slot): Promise<void> {
    const verdict = InstancePolicy.admitStop("surplus", pool, await slot.inspect())
    if (verdict === "stop" && pool.parked === slot) await pool.retire(slot, "no longer needed")
  }
}
