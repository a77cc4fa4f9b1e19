/** Tracks whether a copy's disk is making progress, and rests one that has timed out. The disk runs one command at a
 * time. Times are monotonic, in milliseconds. PURE. */

/** A disk that finishes no command for this long is treated like a node that does not respond. It is shorter than the
 * master's survey, so that the node can say what is wrong. */
export const timeoutMs = 3500
/** After this long, a read is better off on another holder. */
export const detourMs = 400
/** Well below the timeout, so that a disk near that limit does not come and go. */
const probeMs = 2500

/** A longer gap between two pulses means that the whole process was paused. */
const pauseMs = 2500

const backoff = { firstMs: 10_000, maxMs: 300_000 }

export class DiskPace {
  #pending = 0
  #progressAt = 0
  #pulseAt = 0
  #rest: { readonly forMs: number; readonly until: number } | undefined
  /** From a timeout until a probe has succeeded. */
  isResting = false

  /** Call it every second, so that a pause of the process is not blamed on its disk. */
  pulse(now: number): void {
    if (now > this.#pulseAt + pauseMs) this.#progressAt = now
    this.#pulseAt = now
  }

  begin(now: number): void {
    if (this.#pending++ === 0) this.#progressAt = now
  }

  /** An `unbounded` command reads the whole file, so its duration says nothing about the disk. */
  end(now: number, kind: "bounded" | "unbounded" | "probe"): void {
    const tookMs = this.stalledMs(now)
    this.#pending--
    this.#progressAt = now

    if (kind === "probe" && tookMs < probeMs) this.isResting = false
    else if (kind === "probe" || (kind === "bounded" && tookMs >= timeoutMs && !this.isResting)) this.#backOff(now)
  }

  /** The backoff keeps growing until the disk has behaved for as long as its maximum. */
  #backOff(now: number): void {
    const lastMs = this.#rest !== undefined && now < this.#rest.until + backoff.maxMs ? this.#rest.forMs : 0
    const forMs = Math.min(backoff.maxMs, Math.max(backoff.firstMs, 2 * lastMs))
    this.#rest = { forMs, until: now + forMs }
    this.isResting = true
  }

  /** How long the disk has been working on its current command. */
  stalledMs(now: number): number {
    this.pulse(now)
    return this.#pending > 0 ? now - this.#progressAt : 0
  }

  isProbeDue(now: number): boolean {
    return this.isResting && now >= (this.#rest?.until ?? now)
  }
}
