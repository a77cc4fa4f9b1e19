/** Grows the flow control windows of one connection's streams to fit a long link. PURE.
 *
 * A stream moves at most one window per round trip. If its receiver consumes a whole window within a few round trips,
 * the window is what limits the stream, so it is doubled. A slow reader or a slow link therefore never causes growth.
 *
 * Invariants: M5 (a connection's streams share `maxGrowth`). */

/** The largest window that this release grants or accepts. It fills 200 Mbit/s at a round trip of 200 ms. */
export const maxWindow = 8 * 1024 * 1024
const maxGrowth = 2 * maxWindow
const fastTrips = 3

interface Growth {
  /** When the previous window was used up. */
  since: number
  consumed: number
  added: number
}

export class WindowTuner {
  /** The largest window that the peer accepts. No window grows before its handshake says so. */
  peerWindow = 0
  /** The link's round trip, or 0 if it is too short for windows to matter. */
  roundTripMs = 0
  /** When a stream last needed credit, in either direction. Small messages never do. */
  creditedAt = -Infinity
  readonly #now: () => number
  readonly #streams = new Map<number, Growth>()
  #added = 0

  constructor(now: () => number) {
    this.#now = now
  }

  noteCredit(): void {
    this.creditedAt = this.#now()
  }

  /** Records that a stream's receiver consumed `bytes`, and returns how much to add to its window. */
  grow(id: number, { bytes, window }: { readonly bytes: number; readonly window: number }): number {
    if (this.roundTripMs === 0) return 0
    const now = this.creditedAt = this.#now()
    const growth = this.#streams.get(id) ?? { since: -Infinity, consumed: 0, added: 0 }
    this.#streams.set(id, growth)
    if ((growth.consumed += bytes) < window) return 0
    const isFast = now - growth.since < fastTrips * this.roundTripMs
    const room = Math.min(Math.min(maxWindow, this.peerWindow) - window, maxGrowth - this.#added)
    const added = isFast ? Math.max(0, Math.min(window, room)) : 0
    this.#streams.set(id, { since: now, consumed: 0, added: growth.added + added })
    this.#added += added
    return added
  }

  forget(id: number): void {
    this.#added -= this.#streams.get(id)?.added ?? 0
    this.#streams.delete(id)
  }
}
