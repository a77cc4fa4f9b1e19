/** The schedule for repairing gaps in broadcasts. Only `Broadcasts` writes this state. PURE. */

export interface BroadcastsState {
  /** Whether the next search for gaps has a timer. */
  isScheduled: boolean
  /** How many more of its peers' requests this member answers before `refillAt`. Invariant: not negative. */
  answersLeft: number
  refillAt: number
}

export const make = (): BroadcastsState => ({ isScheduled: false, answersLeft: 0, refillAt: -Infinity })
