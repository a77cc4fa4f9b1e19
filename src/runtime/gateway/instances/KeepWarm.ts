/** Decides which idle instances are worth their memory. PURE.
 *
 * An instance's value is the start time that it saves, per MiB and per unit of time until its expected next call. The
 * least valuable one is evicted first. A function's history outlives its instances, so a busy function that was evicted
 * or redeployed does not have to prove itself again. */
import { busyPriority } from "../../../contract/protocol/Warm.ts"

/** Calls this close together count as one use, because a single start would serve them all. */
const burstMs = 1000
/** The assumed time until the second use of a function. */
const firstGapMs = 600_000
/** A function is busy if it is used this often, on average. */
const busyGapMs = 20_000
const busyUses = 4
/** A busy function that has been silent for this long is no longer busy. */
const busySilenceMs = 60_000
/** The cost of any start, beyond the time that the instance takes to load. */
const overheadMs = 200

/** How long a dormant handler may stay warm. It covers a daily call. */
export const lingerMs = 25 * 3_600_000
/** Instances stay past their idle timeout only while this share of the node's memory and instance limit is free. */
export const headroom = 0.15

/** A function's history on one node. */
export interface Usage {
  /** When the latest use began. */
  usedAt: number
  uses: number
  /** The smoothed time between uses, and its mean deviation. */
  gapMs: number
  deviationMs: number
  /** The fastest start, or 0 if there was none. Slower ones also measure the node's load. */
  startMs: number
}

export const make = (now: number): Usage => ({ usedAt: now, uses: 0, gapMs: firstGapMs, deviationMs: 0, startMs: 0 })

export const recordCall = (self: Usage, now: number): void => {
  const gapMs = now - self.usedAt
  if (gapMs < burstMs && self.uses > 0) return
  self.usedAt = now
  const gaps = self.uses++
  if (gaps === 0) return
  // The first gaps replace the assumption, and a function that speeds up is recognized within a few calls.
  const weight = Math.max(1 / gaps, gapMs < self.gapMs / 8 ? 0.75 : 0.25)
  if (gaps > 1) self.deviationMs += (Math.abs(gapMs - self.gapMs) - self.deviationMs) * Math.max(1 / (gaps - 1), 0.25)
  self.gapMs += (gapMs - self.gapMs) * weight
}

export const recordStart = (self: Usage, initMs: number): void => {
  self.startMs = Math.min(self.startMs || Infinity, initMs)
}

/** Combines the histories of two nodes. The one that has seen more calls knows the pattern better. */
export const merge = (self: Usage, other: Usage): void => {
  const usedAt = self.uses === 0 ? other.usedAt : other.uses === 0 ? self.usedAt : Math.max(self.usedAt, other.usedAt)
  const startMs = self.startMs || other.startMs
  Object.assign(self, other.uses > self.uses ? other : self, { usedAt, startMs })
}

/** The expected time until the next call. It falls as a periodic function's next call approaches. For any other
 * function, silence suggests more silence. */
export const expectedMs = ({ deviationMs, gapMs, usedAt, uses }: Usage, now: number): number => {
  const idleMs = now - usedAt
  const isPeriodic = uses > 2 && deviationMs < gapMs / 8 && idleMs < gapMs * 1.25
  return isPeriodic ? Math.max(burstMs + deviationMs, gapMs - idleMs) : gapMs / 4 + idleMs
}

export const isBusy = ({ gapMs, usedAt, uses }: Usage, now: number): boolean =>
  uses >= busyUses && gapMs <= busyGapMs && now - usedAt < busySilenceMs

export interface Candidate {
  readonly usage: Usage
  readonly sizeMb: number
  /** True if the instance has outlived its idle timeout, only saves a hop, or its version gets no more calls. */
  readonly isExpired: boolean
  /** True if the function would be cold on this node without it. */
  readonly isLast: boolean
}

/** Whether evicting an instance would cause a cold start within seconds. */
export const isProtected = ({ isExpired, isLast, usage }: Candidate, now: number): boolean =>
  isLast && !isExpired && isBusy(usage, now)

/** Ranks an instance: expired ones below 1, protected ones from `busyPriority`, and otherwise by value. */
export const priorityOf = (candidate: Candidate, now: number): number => {
  const { isExpired, sizeMb, usage } = candidate
  const value = (overheadMs + usage.startMs) / Math.max(1, sizeMb) / expectedMs(usage, now)
  return (isExpired ? 0 : isProtected(candidate, now) ? busyPriority : 1) + value / (1 + value)
}

/** Sorts instances in the order of eviction. */
export const order = <A extends Candidate>(candidates: ReadonlyArray<A>, now: number): ReadonlyArray<A> =>
  candidates.map((candidate) => ({ candidate, priority: priorityOf(candidate, now) }))
    .sort((a, b) => a.priority - b.priority).map(({ candidate }) => candidate)

/** Whether a start should wait for a rarely called function to finish, rather than evict a busy one. Rarely called
 * functions may use a quarter of the node's instances, and share those during a burst. */
export const mustWait = (instances: { readonly rare: number; readonly all: number }): boolean =>
  instances.rare >= Math.max(2, instances.all / 4)
