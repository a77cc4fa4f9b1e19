/** Uses samples of a group's event loop to find the members that delay the others, or use most of its time. PURE. */
import * as GroupControl from "../channel/GroupControl.ts"

/** The time between samples, unless the group is quiet. */
export const intervalMs = 50
/** The group gives up on its event loop after a stall of this length. A load stalls it only once, so it may take longer. */
export const stallMs = 2000
export const loadingStallMs = 5000
/** How long a bundle's top-level code may block the others before it is interrupted. */
export const evaluateMs = 3000
/** A member moves out once its recent stalls add up to this. They count for half as much after `halfLifeMs`. */
const blockingMs = 500
const halfLifeMs = 10_000
/** One late sample counts for no more than this, because a garbage collection or a suspended machine delays samples too. */
const lateMs = 300
/** The garbage that a member may create in one stall, beyond its memory limit. */
const slackMb = 96
/** On an overloaded machine, neighbors wait no longer than this for a member that has itself used `blockingMs`. */
const starvedStallMs = 3 * stallMs
const windowSamples = 40

export interface Sample {
  /** The member that is running. */
  readonly member: number
  readonly isLoading: boolean
  /** That member's memory limit. */
  readonly limitMb: number
  /** Counts the iterations of the event loop. */
  readonly turn: number
  readonly usedMb: number
}

export interface Timing {
  /** The time since the previous sample. */
  readonly elapsedMs: number
  /** How long the sample took to arrive. */
  readonly delayMs: number
  /** The part of `elapsedMs` in which the event loop's thread was waiting for a core. */
  readonly starvedMs: number
}

/** The watchdog completes a `Stalled` verdict from the `Fence`. */
export type Verdict =
  | Extract<GroupControl.Report, { readonly _tag: "Running" | "Blocking" | "Usage" }>
  | { readonly _tag: "Stalled"; readonly member: number; readonly isOutOfMemory: boolean }

export class StallDetector {
  readonly #limitMb: number
  /** The first sample of the current stall, or else the latest sample. */
  #first: Sample | undefined
  /** The length of the current stall, without and with the time spent waiting for a core. */
  #stalledMs = 0
  #waitedMs = 0
  #suspect = GroupControl.noMember
  readonly #scores = new Map<number, number>()
  readonly #counts = new Map<number, number>()
  #samples = 0
  #windowMs = 0
  #wasBusy = false
  /** The samples that have found a member running, in this window and in the last. */
  #hits = 0
  #lastHits = 0

  constructor(limitMb: number) {
    this.#limitMb = limitMb
  }

  /** The member of the latest `Running` verdict. */
  get suspect(): number {
    return this.#suspect
  }

  /** Whether occasional samples are enough. Even a light load is caught running now and then. */
  get isQuiet(): boolean {
    return (this.#first?.member ?? GroupControl.noMember) === GroupControl.noMember &&
      Math.max(this.#hits, this.#lastHits) <= 1
  }

  /** Whether further samples of an idle event loop would change nothing. */
  get isSettled(): boolean {
    return this.#hits + this.#lastHits + this.#scores.size === 0
  }

  record(sample: Sample, timing: Timing): ReadonlyArray<Verdict> {
    return [...this.#findStall(sample, timing), ...this.#count(sample, timing)]
  }

  #findStall(sample: Sample, timing: Timing): ReadonlyArray<Verdict> {
    const { isLoading, member, turn, usedMb } = sample
    const first = this.#first
    const isStalled = first !== undefined && first.turn === turn && first.member === member &&
      member !== GroupControl.noMember
    const isLate = timing.delayMs - timing.starvedMs >= lateMs && member !== GroupControl.noMember
    const stalledMs = isStalled || isLate ? Math.min(lateMs, timing.elapsedMs - timing.starvedMs) : 0
    this.#stalledMs = isStalled ? this.#stalledMs + stalledMs : 0
    this.#waitedMs = isStalled ? this.#waitedMs + stalledMs + timing.starvedMs : 0
    if (!isStalled) this.#first = sample
    const verdicts: Array<Verdict> = []
    const suspect = isStalled ? member : GroupControl.noMember
    if (suspect !== this.#suspect) verdicts.push({ _tag: "Running", member: this.#suspect = suspect })
    if (stalledMs > 0 && !isLoading) {
      const score = (this.#scores.get(member) ?? 0) + stalledMs
      this.#scores.set(member, score >= blockingMs ? 0 : score)
      if (score >= blockingMs) verdicts.push({ _tag: "Blocking", member })
    }
    if (!isStalled) return verdicts
    const grownMb = usedMb - first.usedMb
    const isOutOfMemory = grownMb > sample.limitMb + slackMb || (usedMb > this.#limitMb && grownMb > slackMb / 4)
    const limitMs = isLoading ? loadingStallMs : this.#waitedMs >= starvedStallMs ? blockingMs : stallMs
    if (isOutOfMemory || this.#stalledMs >= limitMs) {
      verdicts.push({ _tag: "Stalled", member, isOutOfMemory })
    }
    return verdicts
  }

  #count({ isLoading, member }: Sample, { elapsedMs, starvedMs }: Timing): ReadonlyArray<Verdict> {
    // Another process would not help a member that is waiting for a core.
    const weight = Math.max(0, 1 - starvedMs / elapsedMs) || 0
    if (member !== GroupControl.noMember && !isLoading) {
      this.#hits++
      this.#counts.set(member, (this.#counts.get(member) ?? 0) + weight)
    }
    this.#windowMs += elapsedMs
    if (++this.#samples < windowSamples) return []
    const shares = [...this.#counts].map(([id, count]) => [id, count / windowSamples] as const)
    const total = shares.reduce((sum, [, share]) => sum + share, 0)
    const verdicts: ReadonlyArray<Verdict> = total > 0 || this.#wasBusy
      ? [{ _tag: "Usage", shares, total, ms: this.#windowMs }]
      : []
    for (const [id, score] of this.#scores) {
      if (score < 1) this.#scores.delete(id)
      else this.#scores.set(id, score / 2 ** (this.#windowMs / halfLifeMs))
    }
    this.#wasBusy = total > 0
    this.#counts.clear()
    this.#lastHits = this.#hits
    this.#hits = this.#samples = this.#windowMs = 0
    return verdicts
  }
}
