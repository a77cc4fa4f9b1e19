/** Whether the node at the other end of a data connection still gives signs of life. PURE.
 *
 * Anything received is a sign of life, so a slow function is no silence: the gateway of its node answers a question (`Ping`)
 * whatever its functions do. Questions are asked only while calls are on their way and nothing comes back, ever less often
 * when the answers come. A node that leaves one unanswered is held in doubt, then silent, until it is heard again. How
 * long that takes follows the answers it gave before: a distant or a busy node has more time.
 * Boundary: the owner sends the questions and moves the calls. Times are milliseconds of an `Attention`, which does not
 * count the pauses of the owner's own event loop. */

/** Nothing was heard for so long although calls are on their way: time for a question. */
export const quietMs = 30
/** Between questions about calls that take long, at most. */
export const longestQuietMs = 1000
/** Beyond the usual time of an answer: new calls wait for it, */
export const doubtMs = 20
/** and go elsewhere. */
export const silentMs = 70
/** The usual time of an answer before there was one: a connection is made in several round trips. */
export const firstMs = 230
/** The longest time that counts as usual. */
export const slowestMs = 1000
/** A connection that was silent for so long is given up: a firewall that forgot it lets nothing through again. */
export const lostMs = 10_000

export interface PeerLiveness {
  /** when something was last received */
  heardAt: number
  /** when the first call was sent after that, or before it */
  calledAt: number
  /** when the open question was asked */
  askedAt: number | undefined
  /** how long to wait for a sign of life before the next question */
  pause: number
  silent: boolean
  /** round trip and its deviation, smoothed as for the timeouts of TCP (RFC 6298); undefined before the first */
  trip: number | undefined
  deviation: number
}

/** Of a node whose connection is being made: its greeting is the answer that is waited for. */
export const make = (now: number): PeerLiveness => ({
  heardAt: now,
  calledAt: now,
  askedAt: now,
  pause: quietMs,
  silent: false,
  trip: undefined,
  deviation: 0
})

/** A call is sent. */
export const called = (self: PeerLiveness, now: number): void => {
  if (self.calledAt <= self.heardAt) self.calledAt = now
  self.pause = quietMs
}

/** Something was received. */
export const heard = (self: PeerLiveness, now: number): void => {
  self.heardAt = now
  self.silent = false
}

/** The open question was answered. */
export const answered = (self: PeerLiveness, now: number): void => {
  if (self.askedAt === undefined) return
  // What came after a silence says how long that was, not how far away the node is.
  const took = Math.min(now - self.askedAt, usual(self) + silentMs)
  if (self.trip === undefined) {
    self.trip = took
    self.deviation = took / 2
  } else {
    self.deviation += (Math.abs(took - self.trip) - self.deviation) / 4
    self.trip += (took - self.trip) / 8
  }
  self.askedAt = undefined
  self.pause = Math.min(longestQuietMs, self.pause * 2)
  heard(self, now)
}

const usual = ({ deviation, trip }: PeerLiveness): number =>
  trip === undefined ? firstMs : Math.min(slowestMs, trip + 4 * deviation)

const overdue = (self: PeerLiveness, now: number): number =>
  self.askedAt === undefined ? -Infinity : now - Math.max(self.askedAt, self.heardAt) - usual(self)

/** Its answer is late: a call that is sent now may be lost. */
export const isDoubtful = (self: PeerLiveness, now: number): boolean => overdue(self, now) >= doubtMs

/** What to do at `now`, to be asked regularly: send a question; take the calls elsewhere, once per silence; or give the
 * connection up. `busy`: calls are on their way. */
export const check = (self: PeerLiveness, now: number, busy: boolean): "ask" | "leave" | "close" | undefined => {
  if (self.askedAt === undefined) {
    if (!busy || now - Math.max(self.heardAt, self.calledAt) < self.pause) return undefined
    self.askedAt = now
    return "ask"
  }
  const late = overdue(self, now)
  if (self.silent) return late < lostMs ? undefined : "close"
  if (late < silentMs) return undefined
  self.silent = true
  return "leave"
}

/** Time as far as its owner was there to listen: a pause of its event loop counts as one step of at most `mostMs`. */
export class Attention {
  #now = 0
  #seenAt: number | undefined
  readonly #mostMs: number

  constructor(mostMs: number) {
    this.#mostMs = mostMs
  }

  get now(): number {
    return this.#now
  }

  /** Called regularly, with a monotonic time. */
  pass(now: number): number {
    this.#now += this.#seenAt === undefined ? 0 : Math.min(this.#mostMs, Math.max(0, now - this.#seenAt))
    this.#seenAt = now
    return this.#now
  }
}
