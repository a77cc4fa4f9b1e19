/** Decides whether a client that the gateway is waiting for is still making progress. PURE.
 *
 * Waiting puts the client behind, and each byte lets it catch up. It cannot get ahead, so a fast start does not pay for
 * a later stall. */

const minBytesPerSecond = 500
const minPatienceMs = 60_000

/** How far a client may fall behind. A function's timeout can only raise this limit. */
export const patienceMs = (timeoutMs: number): number => Math.max(minPatienceMs, timeoutMs)

export const tooSlow = `the client stalled or stayed below ${minBytesPerSecond} bytes per second`

export class Pace {
  /** How far the client is behind the minimum rate. */
  lagMs = 0
  /** The time since the last byte. */
  silentMs = 0
  waitedMs = 0
  #bytes = 0

  /** Records a wait. `bytes` is the total so far. While `isEnding`, they earn nothing, which bounds the remaining time. */
  wait(ms: number, bytes: number, isEnding: boolean): void {
    const earnedMs = isEnding ? 0 : Math.max(0, bytes - this.#bytes) * 1000 / minBytesPerSecond
    this.lagMs = Math.max(0, this.lagMs + ms - earnedMs)
    this.silentMs = bytes === this.#bytes ? this.silentMs + ms : 0
    this.waitedMs += ms
    this.#bytes = bytes
  }
}
