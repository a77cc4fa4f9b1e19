/** Keeps a member's later write ahead of its earlier ones, even those that it gave up on. PURE.
 *
 * A request that got no response may still be applied, by a master that was paused or cut off. So each request carries
 * the highest sequence number that its writes may get, and a master refuses those that it would stamp later. Once a
 * member gives up on a request, its next writes are stamped above that limit. Clocks and delays therefore decide only
 * how often a write is sent again. Invariants: S8 (a member's writes to a key keep their order). */
import { tick } from "../cluster/state/HybridClock.ts"

/** Bounds each of the allowances for delay, in milliseconds, because an abandoned request advances the stamps by them. */
const maxDelay = 5000
/** The slowest link that a limit allows for, in characters per millisecond. */
const minRate = 100
/** By how many milliseconds per millisecond the allowance for a slow response shrinks. */
const decay = 0.1

export interface Request {
  readonly now: number
  /** The present sequence number by this member's clock. It is used until a master has responded. */
  readonly sequence: number
  /** By how many milliseconds a small request may be slower than the recent ones. */
  readonly slack: number
  /** The combined length of the writes in flight, including its own. */
  readonly size: number
}

export class StampLimit {
  /** The member's next writes must be stamped later than this. */
  after = 0
  /** `offset` is the master's sequence number when it handles a request, relative to the time at which that was sent. */
  private estimate: { readonly offset: number; readonly at: number } | undefined

  /** The limit for a request that is sent now. */
  of({ now, sequence, size, slack }: Request): number {
    const expected = this.estimate === undefined ? sequence : this.estimate.offset + tick * now
    return Math.ceil(Math.max(this.after, expected) + tick * Math.min(maxDelay, slack + size / minRate))
  }

  /** Records a sequence number that one of the member's writes or reads has, or may yet get. */
  observe(sequence: number): void {
    this.after = Math.max(this.after, sequence)
  }

  /** Records the sequence number that a master had reached when it handled a request. */
  calibrate(sequence: number, { now, sentAt }: { readonly sentAt: number; readonly now: number }): void {
    const measured = sequence - tick * sentAt
    const recent = this.estimate === undefined
      ? measured
      : this.estimate.offset - tick * decay * (now - this.estimate.at)
    this.estimate = { offset: Math.min(Math.max(measured, recent), sequence - tick * (now - maxDelay)), at: now }
  }
}
