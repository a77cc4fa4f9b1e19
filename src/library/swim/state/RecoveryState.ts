/** The schedules of state exchanges, and of attempts to reach failed members. Only `Recovery` writes this state. PURE. */

export interface RecoveryState {
  /** When the next exchange with a random peer is due, and the ID of its timer. Invariant: always finite. */
  pushPullAt: number
  pushPullTimer: number
  /** The attempts to contact failed members since the last failure, and the ID of the next one's timer. */
  retries: number
  retryTimer: number
  /** When we last began an exchange with a member that had just recovered. */
  healedAt: number
  /** When we last began an exchange because a peer's digest differed from ours. */
  repairedAt: number
  /** When we noticed that the table had reached `tableVersion`. Invariant: the table's own version is no lower. */
  changedAt: number
  tableVersion: number
}

export const make = (now: number): RecoveryState => ({
  pushPullAt: Infinity,
  pushPullTimer: 0,
  retries: 0,
  retryTimer: 0,
  healedAt: -Infinity,
  repairedAt: now,
  changedAt: now,
  tableVersion: 0
})
