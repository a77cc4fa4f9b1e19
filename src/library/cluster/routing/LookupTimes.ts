/** Derives the timeouts of lookups and start leases from measured round trips. PURE.
 *
 * A timeout that expires too early starts a function twice, while a generous one costs time only if a node has just
 * failed. Each therefore allows for a new connection and for one lost packet. */
import * as Leases from "./Leases.ts"

/** TCP's shortest retransmission timeout. */
const retransmitMs = 200
/** The time for a node to handle a request. */
const handlingMs = 50
/** Assumed until the first measurement. */
const unknownMs = 200
/** Keeps every timeout below the gateway's limit for a lookup. */
const longestMs = 400

/** Returns the round trip to plan for, given recent samples from all peers. */
export const roundTripMs = (samples: ReadonlyArray<number>): number =>
  samples.length === 0 ? unknownMs : Math.min(longestMs, Math.max(...samples))

/** The timeout for a version's home node: three round trips to connect, one to ask, and one to retransmit. */
export const homeMs = (roundTrip: number): number => retransmitMs + handlingMs + 5 * roundTrip

/** The timeout for a replica, which may have to ask the home node. */
export const replicaMs = (roundTrip: number): number => homeMs(roundTrip) + handlingMs + 4 * roundTrip

/** A lease must last until the grant has reached its holder, and the holder's first renewal or its registration has
 * come back, possibly over a new connection. */
export const leaseMs = (roundTrip: number): number => Leases.ttl + 6 * roundTrip
