/** Notices requests that were held up on their way, without the wall clock: it tracks the difference between
 * each sender's monotonic clock and this member's. PURE. */
import type { BootId } from "../swim/Member.ts"

/** In milliseconds. */
const maxDelay = 500
const maxSenders = 4096

export class Delays {
  private readonly offsets = new Map<BootId, number>()

  /** Records a sender's clock from a response that arrived promptly. */
  calibrate(sender: BootId, sentAt: number, now: number): void {
    if (this.offsets.size >= maxSenders) this.offsets.clear()
    this.offsets.set(sender, now - sentAt)
  }

  /** A request from an unknown sender counts as late. So does one whose clock has drifted, until it is calibrated again. */
  isLate(sender: BootId, sentAt: number, now: number): boolean {
    const offset = this.offsets.get(sender)
    return offset === undefined || Math.abs(now - sentAt - offset) > maxDelay
  }
}
