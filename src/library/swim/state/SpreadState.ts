/** The schedule of gossip rounds. Only `Spread` writes this state. PURE. */

export interface SpreadState {
  /** Whether the next periodic round has a timer. Invariant: true while there is a peer and a queued update. */
  isTickScheduled: boolean
  /** Whether the next eager round has a timer. */
  isEagerScheduled: boolean
  /** How many more eager packets may be sent before `eagerRefillAt`. The last round may overdraw it. */
  eagerLeft: number
  eagerRefillAt: number
  /** Table rows of the most recent gossip targets, oldest first. */
  readonly recentTargets: Array<number>
  /** The most that its age adds to the size of a broadcast, or 0 until the first broadcast is queued. */
  ageBytes: number
}

export const make = (eagerBudget: number): SpreadState => ({
  isTickScheduled: false,
  isEagerScheduled: false,
  eagerLeft: eagerBudget,
  eagerRefillAt: 0,
  recentTargets: [],
  ageBytes: 0
})
