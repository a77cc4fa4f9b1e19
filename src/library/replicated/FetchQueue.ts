/** Decides which keys a worker asks its replica for next, and how many requests it has in flight. Times are monotonic, in
 * milliseconds. PURE. */

export interface Waiting {
  readonly key: string
  readonly since: number
  /** When its last reader gives up. */
  readonly deadline: number
}

interface Outcome {
  /** How many of the request's keys need no other, and the combined length of their values. */
  readonly settled: number
  readonly size: number
  readonly took: number
}

/** The characters of keys in one request, and of values in one response. A larger one travels alone. */
export const maxBatchSize = 32 * 1024

const maxKeys = 256
const requests = { min: 2, initial: 4, max: 256 }
/** How long responses may queue on the connection, which also carries the cache's heartbeats. */
const maxDelay = 150
/** A key that has waited this long shows that the link is overloaded. */
const maxWait = 1000

export class FetchQueue<A extends Waiting> {
  private inFlight = 0
  private readonly waiting: Array<A> = []
  private window = requests.initial
  private batchKeys = maxKeys
  private roundTrip = Infinity
  private lastTook = 0
  private turns = 0

  /** Whether a key is waiting, and another request may start. */
  get hasRoom(): boolean {
    return this.waiting.length > 0 && this.inFlight < this.window
  }

  add(item: A): void {
    this.waiting.push(item)
  }

  takeAll(): ReadonlyArray<A> {
    return this.waiting.splice(0)
  }

  /** Removes the oldest keys whose responses would come too late, if others still have time. Otherwise, an overloaded
   * link would carry nothing but late responses. */
  shed(now: number): ReadonlyArray<A> {
    const first = this.waiting.findIndex(({ deadline }) => deadline > now + Math.min(2 * this.lastTook, maxWait))
    return this.waiting.splice(0, Math.max(0, first))
  }

  /** Returns the keys of the next request. In overload, every third request takes the newest
   * keys, so that reads are quick again as soon as a burst ends. */
  next(now: number): ReadonlyArray<A> {
    const { waiting } = this
    const isNewestFirst = now > (waiting[0]?.since ?? now) + maxWait && ++this.turns % 3 === 0
    const candidates = isNewestFirst ? waiting.slice(-this.batchKeys).reverse() : waiting.slice(0, this.batchKeys)
    let size = 0
    const batch = candidates.filter(({ key }, at) => (size += key.length) <= maxBatchSize || at === 0)
    waiting.splice(isNewestFirst ? -batch.length : 0, batch.length)
    return batch
  }

  begin(): void {
    this.inFlight++
  }

  /** Ends a request. The keys that did not fit in its response return to their places. */
  finish(batch: ReadonlyArray<A>, { settled, size, took }: Outcome): void {
    if (settled < batch.length) {
      this.waiting.push(...batch.slice(settled))
      this.waiting.sort((a, b) => a.since - b.since)
    }
    this.batchKeys = Math.max(1, Math.min(maxKeys, Math.floor(settled * maxBatchSize / (size + 1))))

    this.lastTook = took
    this.roundTrip = Math.min(this.roundTrip, took)
    if (took > this.roundTrip + maxDelay) this.window = Math.max(requests.min, this.window - 1)
    else if (this.waiting.length > 0 && this.inFlight >= this.window) {
      this.window = Math.min(requests.max, this.window + 1)
    }

    // The next burst may have other sizes, or go over another link.
    if (--this.inFlight > 0 || this.waiting.length > 0) return
    this.window = requests.initial
    this.batchKeys = maxKeys
    this.roundTrip = Infinity
    this.lastTook = 0
  }
}
