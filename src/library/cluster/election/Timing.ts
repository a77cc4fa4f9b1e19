/** The election's intervals and timeouts, in milliseconds. `active` is the number of active nodes. PURE. */

/** The heartbeat interval. Small clusters use a longer one. */
export const beatInterval = (active: number): number => active < 10 ? 200 : 100

/** The heartbeat timeout of a calm cluster. */
export const baseTimeout = (minTimeout: number, active: number): number => {
  if (active < 10) return Math.max(minTimeout, 900)
  return Math.max(minTimeout, active < 32 ? 500 : 300)
}

/** Staggers claims to the master role. Each node waits this much longer than the node ranked just ahead of it. Every
 * witness reports to every other, so more witnesses need more time to agree. */
export const rankDelay = (witnesses: number): number => Math.min(400, 50 * Math.max(1, witnesses - 2))

/** A timer that fires this late indicates that the process was paused. */
export const lateness = 200
/** How long a claimant waits for votes, and a voter for the claimant. */
export const supportTimeout = 300
/** The shortest wait after a failed claim. */
export const retryDelay = 150
/** Delays background work at the start of a reign, so that pending writes go first. */
export const settleTime = 1000
/** How often to remind a master of a higher reign. */
export const contestInterval = 1000
/** How long to keep following a new master that gossip has not yet reported as alive. */
export const unknownGrace = 2000
/** How long a master waits for gossip to list a competing master, so that the other side's nodes can vote too. */
export const meetingGrace = 1000
/** When gossip reports the master as dead, nodes that are not witnesses give it this long to refute the report. */
export const denialGrace = 1000
/** How long a newly joined node waits to hear of an existing master before claiming the role itself. */
export const settleAfterContact = 200
/** How long a node with seeds waits to reach one before claiming the master role, plus up to `joinJitter`. */
export const joinTimeout = 3000
export const joinJitter = 1000
