/** Shares a congested connection fairly among its streams. PURE.
 *
 * Windows bound each stream, but hundreds of them add up to seconds of data that a small message would have to wait
 * behind. The scheduler therefore limits the data in transit to what the link delivers in about two round trips. It
 * measures that with pings, because the kernel and the network hold megabytes that the socket reports as written.
 *
 * At the limit, each stream may send only one `quantum`, which is refilled round-robin. A new or quiet stream still has
 * its quantum, so it never waits for a turn.
 *
 * Invariants: M5 (a stream is queued at most once, and at most `maxPings` are pending). */

export const quantum = 64 * 1024
/** The lowest limit. It keeps data moving when the delay comes from other traffic. */
const minLimit = 512 * 1024
/** Extra delay that is tolerated, because both event loops add to a round trip. */
const slackMs = 25
const pingsPerLimit = 4
const maxPings = 16

export interface RoundTrip {
  readonly ms: number
  /** The shortest round trip seen on the connection. */
  readonly shortestMs: number
}

/** Sends a ping after the data sent so far. Returns false if it could not be sent. */
type Ping = (onPong: (roundTrip: RoundTrip) => void) => boolean

interface Sender {
  /** Refills the quantum, and sends what was waiting for it. */
  takeTurn(): void
}

export class SendScheduler {
  readonly #ping: Ping
  readonly #queue = new Set<Sender>()
  #limit = minLimit
  #inTransit = 0
  /** The part of `#inTransit` that was sent after the last ping. */
  #sincePing = 0
  #pings = 0

  constructor(ping: Ping) {
    this.#ping = ping
  }

  /** Only a pong hands out turns, so streams never wait unless a ping is pending. */
  get isCongested(): boolean {
    return this.#queue.size > 0 || this.#isFull
  }

  get #isFull(): boolean {
    return this.#inTransit >= this.#limit && this.#pings > 0
  }

  /** Queues a stream that has used some of its quantum. */
  enqueue(sender: Sender): void {
    this.#queue.add(sender)
  }

  forget(sender: Sender): void {
    if (this.#queue.size > 0) this.#queue.delete(sender)
  }

  sent(bytes: number): void {
    const ahead = this.#inTransit += bytes
    const covered = this.#sincePing += bytes
    if (covered < this.#limit / pingsPerLimit || this.#pings >= maxPings) return
    if (!this.#ping((roundTrip) => this.#arrived(covered, ahead, roundTrip))) return
    this.#sincePing = 0
    this.#pings++
  }

  /** Records that `bytes` more have arrived. The link delivered `ahead` bytes during the round trip. */
  #arrived(bytes: number, ahead: number, { ms, shortestMs }: RoundTrip): void {
    this.#pings--
    this.#inTransit -= bytes
    // Growth is capped, or the limit would rise without bound on a connection that is mostly idle.
    this.#limit = Math.max(minLimit, ahead * Math.min(2, (2 * shortestMs + slackMs) / ms))
    for (const sender of this.#queue) {
      if (this.#isFull) return
      this.#queue.delete(sender)
      sender.takeTurn()
    }
  }
}
