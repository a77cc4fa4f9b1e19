/** Keeps a member's later write ahead of its earlier ones, even those that it gave up on. PURE.
 *
 * A request that got no response may still be applied, by a master that was paused or cut off. So each request carries
 * the highest sequence number that its writes may get, and a master refuses those that it would stamp later. Once a
 * member gives up on a request, its next writes are stamped above that limit. Clocks and delays therefore decide only how
 * often a write is sent again. Invariants: S8. */
import { tick } from "../cluster/state/HybridClock.ts"

/** The longest delay that a limit allows for, in milliseconds. An abandoned request can advance the stamps this far. */
const maxDelay = 5000

export class StampLimit {
  /** The member's next writes must be stamped later than this. */
  after = 0
  /** The master's sequence number when it handles a request, relative to the time at which that was sent. */
  private offset = -Infinity

  /** The limit for a request that is sent now. It may take `slack` milliseconds longer than the last one did. */
  at(now: number, slack: number): number {
    return Math.ceil(Math.max(this.after, this.offset + tick * now) + tick * slack)
  }

  /** Records a sequence number that one of the member's writes or reads has, or may yet get. */
  observe(sequence: number): void {
    this.after = Math.max(this.after, sequence)
  }

  /** Records the sequence number that a master had reached when it handled a request. */
  calibrate(sequence: number, { now, sentAt }: { readonly sentAt: number; readonly now: number }): void {
    this.offset = sequence - tick * Math.max(sentAt, now - maxDelay)
  }
}
