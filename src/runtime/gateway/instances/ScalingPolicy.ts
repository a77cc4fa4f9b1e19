/** Decides when a function version gains or loses instances, which node runs a call, and when to shed load. PURE.
 *
 * A pool grows only when its instances are busy and calls are waiting for them. Neither signal is enough on its
 * own: a single sequential client can keep an instance busy, and a short burst can queue calls on a mostly idle
 * instance. Thresholds scale with the event loop time per call, so they work for both short and long calls.
 *
 * Invariants: M5 (each scaling step is bounded, and no step is taken while an instance is starting). */
import type { Limits } from "../../../contract/Manifest.ts"
import { hash } from "../../../library/swim/TextHash.ts"
import * as Versions from "../../../platform/stored/Versions.ts"

/** A pool may grow when its utilization exceeds this value. */
const highUtilization = 0.7
/** A shrinking pool keeps enough instances to stay below this utilization. The gap between this value and
 * `highUtilization` prevents oscillation. */
const lowUtilization = 0.5
const shrinkAfterMs = 15_000
/** For calls that take less time than this, the gateway is the bottleneck, so more instances would not help. */
const minCostMs = 0.2
/** A scaling step adds at most the current capacity multiplied by this factor. */
const maxGrowth = 3
const maxNewNodes = 8
/** How long the expected queue time may exceed its target before new calls are rejected. */
const burstMs = 1000
const shortQueueMs = 25
const maxWeightMs = 50
/** Load reports older than this are ignored. */
const staleMs = 1000
/** How many calls may queue beyond those that the instances have room for. */
export const maxQueue = 512
/** How long a new or restarted node has to work off its first calls. They come in one burst while its functions start,
 * which says nothing about a function's capacity, so only `maxCatchUpQueue` and their timeouts limit them. */
export const catchUpMs = 30_000
export const maxCatchUpQueue = 4096
const waitingConcurrency = 1000

/** The load of one version on one node. */
export interface Load {
  readonly instances: number
  /** Running and queued calls. */
  readonly calls: number
  /** Calls waiting for an instance. */
  readonly waiting: number
  /** Event loop time per call, or 0 if unknown. */
  readonly costMs: number
  /** The instances' mean utilization, from 0 to 1. */
  readonly utilization: number
  /** True if the version needs more instances than the node may run. */
  readonly saturated: boolean
  /** True if another instance would help only on an idle core. A copy of a blocked or capped one helps anyway. */
  readonly needsCore?: boolean
}

export interface Sample extends Omit<Load, "calls" | "saturated"> {
  readonly now: number
  readonly starting: number
  /** The maximum number of instances of the version on this node. */
  readonly limit: number
  /** True if calls are waiting because of the concurrency limit, not because the instances' event loops are busy. */
  readonly isCapped?: boolean
  /** See `catchUpMs`. */
  readonly isCatchingUp?: boolean
}

export interface ScalingPolicy {
  at: number
  /** Smoothed utilization. */
  utilization: number
  /** Total queueing delay since `busySince`. */
  delayMs: number
  busySince: number
  /** The last time that the pool needed more capacity. */
  pressedAt: number
  /** The number of busy instances, averaged over about a second, and the peak of that average since `peakSince`. */
  demand: number
  peak: number
  peakSince: number
  /** The last time that the expected queue time was within its target. */
  shortAt: number
  /** True while calls should be balanced across nodes. */
  isHot: boolean
  isSaturated: boolean
  isOverloaded: boolean
}

export const make = (now: number): ScalingPolicy => ({
  at: now,
  utilization: 0,
  delayMs: 0,
  busySince: now,
  pressedAt: -Infinity,
  demand: 0,
  peak: 0,
  peakSince: now,
  shortAt: now,
  isHot: false,
  isSaturated: false,
  isOverloaded: false
})

/** The most that `instances` can be set to. */
const maxSerialInstances = 256

const clamp = (value: number, min: number, max: number): number => Math.max(min, Math.min(max, value))

/** The longest that a call should wait under sustained load. */
export const queueTargetMs = (costMs: number): number => Math.max(500, 10 * costMs)

/** Whether the deploy left it to the node to decide how many calls an instance takes. */
export const hasDefaultConcurrency = (limits: Limits): boolean => Versions.limit(limits, "concurrency") === "auto"

/** Returns how many calls an instance may have in flight. More copies of an app that mostly waits for I/O would only
 * use more memory, so its default limit is raised. `busy` is the instances' recent event loop utilization. */
export const concurrencyLimit = (limits: Limits, busy: number): number =>
  hasDefaultConcurrency(limits) && busy < highUtilization ? waitingConcurrency : limits.concurrency

/** Returns the limit on instances that take one call each. Slow calls overlap only on separate instances, so memory
 * decides while those leave most cores idle. `usedCores` is the sum of their utilization. */
export const serialLimit = (limit: number, { cores, usedCores }: Record<"cores" | "usedCores", number>): number =>
  usedCores < cores / 2 ? maxSerialInstances : limit

/** Returns how many calls may be waiting inside an instance. A small backlog keeps the instance busy, and leaves the
 * remaining calls free to run elsewhere. */
export const backlogLimit = (costMs: number): number =>
  costMs === 0 ? 8 : costMs >= 25 ? 1 : Math.max(2, Math.ceil(6 / costMs))

type Queue = Pick<Load, "costMs" | "instances" | "waiting">

/** Returns the expected queue time divided by `queueTargetMs`. */
const queueRatio = ({ costMs, instances, waiting }: Queue): number =>
  waiting * costMs / Math.max(1, instances) / queueTargetMs(costMs)

/** Whether one more call would start so soon that looking for another node is not worthwhile. */
export const isQueueShort = ({ costMs, instances, waiting }: Queue): boolean =>
  costMs > 0 && (waiting + 1) * costMs <= shortQueueMs * instances

/** Whether to reject a new call. */
export const sheds = (self: ScalingPolicy, queue: Queue): boolean => self.isOverloaded && queueRatio(queue) >= 1

/** Returns the time that a sample stands for. A pool that is not busy is rarely sampled, so a sign of load says nothing
 * about most of the time since the last one. */
export const weightMs = (self: ScalingPolicy, now: number, isLoaded: boolean): number =>
  isLoaded ? Math.min(maxWeightMs, now - self.at) : now - self.at

/** Records a sample. Returns the number of instances to start or, if negative, to stop. */
export const observe = (self: ScalingPolicy, sample: Sample): number => {
  const { instances, isCatchingUp = false, limit, now, starting, utilization, waiting } = sample
  const elapsed = weightMs(self, now, utilization > self.utilization)
  if (self.shortAt === self.at) self.shortAt = now - weightMs(self, now, true)
  self.at = now
  self.utilization += (utilization - self.utilization) * (1 - Math.exp(-elapsed / 60))
  self.demand += (utilization * instances - self.demand) * (1 - Math.exp(-elapsed / 1000))
  if (starting > 0 || isCatchingUp || queueRatio(sample) < (self.isOverloaded ? 0.5 : 1)) self.shortAt = now
  self.isOverloaded = now - self.shortAt >= burstMs
  if (!isPressed(self, sample, elapsed)) {
    if (now - self.pressedAt > 250) self.isSaturated = false
    if (now - self.pressedAt > 2000 && self.demand < lowUtilization) self.isHot = false
    return shrink(self, sample)
  }
  self.delayMs = 0
  self.busySince = self.pressedAt = self.peakSince = now
  self.isHot = true
  const wanted = Math.min(Math.ceil(waiting), maxGrowth * instances)
  self.isSaturated = instances + wanted > limit
  return starting > 0 ? 0 : clamp(limit - instances, 0, wanted)
}

/** Accumulates queueing delay while the instances are busy. Returns true once the delay is too large to be a random
 * spike. */
const isPressed = (self: ScalingPolicy, { costMs, isCapped, now, waiting }: Sample, elapsed: number): boolean => {
  if (self.utilization < highUtilization || (costMs < minCostMs && isCapped !== true)) {
    self.delayMs = 0
    self.busySince = now
    return false
  }
  self.delayMs += waiting * elapsed
  // Short calls run slowly until V8 has optimized their code, so wait longer before scaling up.
  const sustainMs = costMs < 1 && isCapped !== true ? 1000 : 60
  return waiting > 0 && self.delayMs >= clamp(50 * costMs, 300, 5000) && now - self.busySince >= sustainMs
}

/** Returns how many instances to stop, as a negative number, given the peak demand over the last `shrinkAfterMs`. The
 * last instance is always kept, and stops only when its idle timeout expires. */
const shrink = (self: ScalingPolicy, { instances, now, starting }: Sample): number => {
  self.peak = Math.max(self.peak, self.demand)
  if (starting > 0) self.peakSince = now
  if (now - self.peakSince < shrinkAfterMs) return 0
  const needed = Math.max(1, Math.ceil(self.peak / lowUtilization))
  self.peak = 0
  self.peakSince = now
  return Math.min(0, needed - instances)
}

/** Estimates how long a node would take to complete one more call. */
export const responseMs = ({ calls, costMs, instances }: Pick<Load, "calls" | "costMs" | "instances">): number =>
  Math.max(minCostMs, costMs) * Math.max(1, (calls + 1) / Math.max(1, instances))

/** Whether a peer would respond sooner than this node, even with the overhead of forwarding. */
export const prefersPeer = (local: Load, peerMs: number): boolean =>
  local.calls >= local.instances && peerMs * 1.2 + minCostMs < responseMs(local)

/** A gateway's view of one version on one peer. */
export interface Report {
  load: Load | undefined
  at: number
  /** Calls that this gateway has in flight to the peer. */
  inflight: number
  /** The number of calls in the peer's report that did not come from this gateway. */
  others: number
}

/** Estimates a peer's current load. A peer with no recent report is assumed to perform like `typical`. */
export const estimate = ({ at, inflight, load, others }: Report, typical: Load, now: number): Load => {
  if (load === undefined || now - at > staleMs + 2 * typical.costMs) {
    return { ...typical, calls: inflight, waiting: Math.max(0, inflight - typical.instances), saturated: false }
  }
  const costMs = load.costMs || typical.costMs
  // Assume that the peer's other calls finish over time. Otherwise, a peer that was once busy would never be tried
  // again.
  const drained = (now - at) * load.instances / Math.max(minCostMs, costMs) / 4
  return { ...load, costMs, calls: inflight + Math.max(0, others - drained) }
}

/** Counts the waiting calls that the warm nodes cannot absorb, even if they start more instances. */
const excess = (loads: ReadonlyArray<Load>, limit: number): number =>
  loads.reduce(
    (sum, { calls, instances, saturated, waiting }) =>
      sum + waiting - Math.max(0, instances - calls) - (saturated ? 0 : Math.max(0, limit - instances)),
    0
  )

/** Returns how many more nodes should run a version, given its warm nodes and the instance limit per node. */
export const nodesToAdd = (loads: ReadonlyArray<Load>, limit: number): number =>
  loads.some(({ saturated }) => saturated)
    ? clamp(Math.ceil(excess(loads, limit) / limit), 0, Math.min(maxNewNodes, maxGrowth * loads.length))
    : 0

/** Returns how many instances each new node should run, where `nodes` is the number of new nodes. A new node starts one
 * instance, then the rest as soon as that instance is up. It does not wait to measure its own load, because the queue
 * would keep growing in the meantime. */
export const instancesPerNode = (
  loads: ReadonlyArray<Load>,
  { limit, nodes }: { readonly limit: number; readonly nodes: number }
): number => clamp(Math.floor(excess(loads, limit) / nodes), 1, Math.min(limit, 1 + maxGrowth))

/** Scores a node as a scale-out target, where higher is better. The score is deterministic, so all gateways pick the
 * same nodes. */
export const rank = (version: string, node: string): number => hash(`${node} ${version}`)
