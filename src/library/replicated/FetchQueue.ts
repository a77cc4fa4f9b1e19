/** Decides which keys a worker asks its replica for next, and how many requests it has in flight. Times are monotonic, in
 * milliseconds. PURE. */

export interface Waiting {
  readonly key: string
  readonly since: number
  /** When its last reader gives up. */
  readonly deadline: number
}

interface Outcome {
  /** The length of each value that arrived. */
  readonly sizes: ReadonlyArray<number>
  readonly took: number
}

/** The characters of keys in one request, and of values in one response. A larger one travels alone. */
export const maxBatchSize = 32 * 1024

const maxKeys = 256
/** The approximate size of a key and its framing. */
const entrySize = 64
const minWindow = maxBatchSize / 2
const initialWindow = 4 * maxBatchSize
const maxWindow = 256 * maxBatchSize
/** How long responses may queue on the connection, which also carries the cache's heartbeats. It allows for a
 * retransmission, or a link that loses packets would look full. */
const maxDelay = 300
/** A key that has waited this long shows that the link is overloaded. */
const maxWait = 1000

export class FetchQueue<A extends Waiting> {
  private inFlight = 0
  private readonly waiting: Array<A> = []
  /** The characters that may be in flight, and those to expect for each request. */
  private window = initialWindow
  private responseSize = maxBatchSize
  private isAtFloor = false
  private received = 0
  /** The most characters per millisecond that the link has carried lately. */
  private peakRate = 0
  private batchKeys = maxKeys
  private roundTrip = Infinity
  private lastTook = 0
  private turns = 0

  /** Whether a key is waiting, and another request may start. */
  get hasRoom(): boolean {
    return this.waiting.length > 0 && this.inFlight * this.responseSize < this.window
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
    const first = this.waiting.findIndex(({ deadline }) =>
      deadline > now + Math.min(2 * (this.lastTook + maxDelay), 2 * maxWait)
    )
    return this.waiting.splice(0, Math.max(0, first))
  }

  /** Returns the keys of the next request. In overload, every third request takes the newest keys, and so does the
   * next one if it can take all that are recent. Reads are then quick again as soon as a burst ends. */
  next(now: number): ReadonlyArray<A> {
    const { waiting } = this
    const isLate = (item: A | undefined): boolean => now > (item?.since ?? now) + maxWait
    const hasBurstEnded = isLate(waiting.at(-1 - this.batchKeys)) && !isLate(waiting.at(-1))
    const isNewestFirst = isLate(waiting[0]) && (hasBurstEnded || ++this.turns % 3 === 0)
    const candidates = isNewestFirst ? waiting.slice(-this.batchKeys).reverse() : waiting.slice(0, this.batchKeys)
    let size = 0
    const batch = candidates.filter(({ key }, at) => (size += key.length) <= maxBatchSize || at === 0)
    waiting.splice(isNewestFirst ? -batch.length : 0, batch.length)
    return batch
  }

  /** Starts a request, and returns the function that ends it. The keys that did not fit in its response return to their
   * places. */
  begin(batch: ReadonlyArray<A>): (outcome: Outcome | undefined) => void {
    const { isAtFloor, received } = this
    this.inFlight++
    return (outcome) => {
      const rest = batch.slice(outcome?.sizes.length ?? batch.length)
      this.waiting.push(...rest)
      if (rest.length > 0) this.waiting.sort((a, b) => a.since - b.since)
      if (outcome !== undefined) this.adapt(outcome, { isAtFloor, received })
      if (--this.inFlight === 0 && this.waiting.length === 0) this.reset()
    }
  }

  private adapt(
    { sizes, took }: Outcome,
    before: { readonly isAtFloor: boolean; readonly received: number }
  ): void {
    const size = sizes.reduce((sum, each) => sum + each + entrySize, 0)
    const isSaturated = this.waiting.length > 0 && !this.hasRoom
    // On a slow link, a full batch would be a long wait for the next one.
    const batchSize = Math.min(maxBatchSize, this.window / 8)
    this.batchKeys = Math.max(1, Math.min(maxKeys, Math.floor(sizes.length * batchSize / size)))
    this.responseSize = Math.max(size, batchSize, this.responseSize / 2)

    // A delay that the smallest window does not cure is the link's own.
    this.roundTrip = before.isAtFloor ? took : Math.min(this.roundTrip, took)
    this.lastTook = took
    this.received += size
    const decay = 1 - Math.min(1, size / this.window) / 4
    this.peakRate = Math.max(decay * this.peakRate, (this.received - before.received) / Math.max(1, took))

    const floor = Math.min(this.window, Math.max(minWindow, this.peakRate * maxDelay / 2))
    const isCongested = took > this.roundTrip + maxDelay
    if (isCongested) this.window = Math.max(floor, this.window - size)
    else if (isSaturated) this.window = Math.min(maxWindow, this.window + size)
    this.isAtFloor = isCongested && this.window === floor
  }

  /** The next burst may have other sizes, or go over another link. */
  private reset(): void {
    this.window = initialWindow
    this.responseSize = maxBatchSize
    this.batchKeys = maxKeys
    this.roundTrip = Infinity
    this.lastTook = 0
    this.isAtFloor = false
    this.peakRate = 0
  }
}
