/** Notices requests that were held up on their way, without the wall clock: it tracks the difference between
 * each sender's monotonic clock and this member's. PURE. */
import type { BootId } from "../swim/Member.ts"

const maxSenders = 4096

export class Delays {
  private readonly offsets = new Map<BootId, number>()

  /** Records a sender's clock from a response that arrived promptly. */
  calibrate(sender: BootId, sentAt: number, now: number): void {
    if (this.offsets.size >= maxSenders) this.offsets.clear()
    this.offsets.set(sender, now - sentAt)
  }

  /** A request's delay in milliseconds. It is infinite for an unknown sender, and includes any drift since the sender's
   * clock was calibrated. */
  of(sender: BootId, sentAt: number, now: number): number {
    return Math.abs(now - sentAt - (this.offsets.get(sender) ?? Infinity))
  }
}
