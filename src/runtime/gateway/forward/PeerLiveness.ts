/** Detects an unresponsive peer on a data connection. PURE.
 *
 * Any received data proves that the peer is alive, and gateways answer pings even when their functions are slow. Pings
 * are sent only while calls are in flight and no data is arriving. If a pong is late, new calls are queued. If the peer
 * stays silent, calls are rerouted to other nodes. The timeouts adapt to the peer's round-trip time. Timestamps come
 * from `ActiveClock`, which excludes local event loop stalls.
 *
 * Packets are rarely lost on a LAN, so a near peer's silence is acted on at once. A far peer gets time for TCP to
 * retransmit. In both cases the connection stays open, and calls return to the peer as soon as it responds. */

/** How long a connection with calls in flight may be quiet before it is pinged. */
export const quietMs = 30
/** Maximum ping interval during long calls. */
export const longestQuietMs = 1000
/** When a pong is overdue by this long, new calls are queued. */
export const doubtMs = 20
/** When a pong is overdue by this long, calls are sent to other nodes. */
export const silentMs = 70
/** A peer whose round trip is shorter than this is on the same LAN. */
export const nearMs = 5
/** TCP resends a lost packet after this time plus the round trip, and doubles that wait for the next attempt. */
const retransmitMs = 200
/** The round-trip time to assume until it has been measured, in addition to the three round trips that establish a
 * connection. */
export const firstMs = 230
/** Upper bound on the expected response time. */
export const slowestMs = 1000
/** A connection that is silent this long is closed, since a firewall may have dropped its state. */
export const lostMs = 10_000

export interface PeerLiveness {
  /** When data was last received. */
  heardAt: number
  /** The send time of the first call since data was last received. If there has been no such call, this is at most
   * `heardAt`. */
  calledAt: number
  /** When the pending ping was sent. */
  pingedAt: number | undefined
  /** How long the connection may go without receiving data before the next ping, in milliseconds. */
  pause: number
  silent: boolean
  /** Smoothed round-trip time, as in TCP (RFC 6298). Undefined before the first sample. */
  trip: number | undefined
  deviation: number
  /** The shortest round trip to the peer, or 0 if it is unknown. */
  distanceMs: number
}

/** Creates the state for a new connection. The handshake acts as the first ping. */
export const make = (now: number, distanceMs = 0): PeerLiveness => ({
  heardAt: now,
  calledAt: now,
  pingedAt: now,
  pause: quietMs,
  silent: false,
  trip: undefined,
  deviation: 0,
  distanceMs
})

export const called = (self: PeerLiveness, now: number): void => {
  if (self.calledAt <= self.heardAt) self.calledAt = now
  self.pause = quietMs
}

export const heard = (self: PeerLiveness, now: number): void => {
  self.heardAt = now
  self.silent = false
}

export const answered = (self: PeerLiveness, now: number): void => {
  if (self.pingedAt === undefined) return
  // Cap the sample so that an outage does not inflate the round-trip estimate.
  const took = Math.min(now - self.pingedAt, expectedRtt(self) + silentMs)
  if (self.trip === undefined) {
    self.trip = took
    self.deviation = took / 2
  } else {
    self.deviation += (Math.abs(took - self.trip) - self.deviation) / 4
    self.trip += (took - self.trip) / 8
  }
  self.pingedAt = undefined
  self.pause = Math.min(longestQuietMs, self.pause * 2)
  heard(self, now)
}

const expectedRtt = ({ deviation, distanceMs, trip }: PeerLiveness): number =>
  trip === undefined ? firstMs + 3 * distanceMs : Math.min(slowestMs, trip + 4 * deviation)

const overdue = (self: PeerLiveness, now: number): number =>
  self.pingedAt === undefined ? -Infinity : now - Math.max(self.pingedAt, self.heardAt) - expectedRtt(self)

/** Whether a pong is overdue, in which case a call sent now might be lost. */
export const isDoubtful = (self: PeerLiveness, now: number): boolean => overdue(self, now) >= doubtMs

/** Returns the action that is due: send a ping (`ask`), reroute calls (`leave`, once per outage) or close the
 * connection. Call it regularly, with `busy` set while calls are in flight. */
export const check = (self: PeerLiveness, now: number, busy: boolean): "ask" | "leave" | "close" | undefined => {
  if (self.pingedAt === undefined) {
    if (!busy || now - Math.max(self.heardAt, self.calledAt) < self.pause) return undefined
    self.pingedAt = now
    return "ask"
  }
  const late = overdue(self, now)
  if (self.silent) return late < lostMs ? undefined : "close"
  const resendMs = self.distanceMs < nearMs ? 0 : 3 * (retransmitMs + self.distanceMs)
  if (late < silentMs + resendMs) return undefined
  self.silent = true
  return "leave"
}

/** A clock that advances by at most `maxStepMs` per tick, so that a local event loop stall does not make peers look
 * unresponsive. */
export class ActiveClock {
  #now = 0
  #seenAt: number | undefined
  readonly #maxStepMs: number

  constructor(maxStepMs: number) {
    this.#maxStepMs = maxStepMs
  }

  get now(): number {
    return this.#now
  }

  /** Advances the clock. Call it regularly with a monotonic time. */
  pass(now: number): number {
    this.#now += this.#seenAt === undefined ? 0 : Math.min(this.#maxStepMs, Math.max(0, now - this.#seenAt))
    this.#seenAt = now
    return this.#now
  }
}
