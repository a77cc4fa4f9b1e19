/** Local broadcasts that are waiting for their round. Only `Burst` writes this state. PURE. */
import type * as Message from "../Message.ts"

export interface BurstState {
  /** Each broadcast with the time of its publication, oldest first. */
  readonly queue: Array<{ readonly message: Message.Broadcast; readonly at: number }>
  /** The encoded size of the queue. Invariant: 0 exactly when the queue is empty. */
  bytes: number
  /** A leaky bucket of recent local broadcasts, as of `countedAt`. */
  count: number
  countedAt: number
  /** The earliest time for the next round. */
  nextAt: number
}

export const make = (): BurstState => ({ queue: [], bytes: 0, count: 0, countedAt: -Infinity, nextAt: -Infinity })
