/** The running suspicions. Only `Suspicion` writes this state. PURE. */
import type * as Member from "../Member.ts"

export interface SuspicionState {
  /** Invariant: one entry for each member that the table lists as suspect, and no others. */
  readonly byRow: Map<number, Suspicion>
  /** Suspicions that have expired. A refutation may still be waiting in the socket, or have ended them since. */
  readonly expired: Array<Suspicion>
  /** Suspicions that have just had a peer's verdict, and whose suspect must be dialed. Invariant: empty after a step. */
  readonly undialed: Array<Suspicion>
  /** The ID of the latest timer. It changes whenever a suspicion starts or is rescheduled. */
  lastTimer: number
}

export interface Suspicion {
  /** The suspect's table row. Invariant: the row has this boot ID and incarnation. */
  readonly row: number
  readonly bootId: number
  readonly incarnation: number
  /** When the timeout began. A pause of this process postpones it. */
  start: number
  /** The timeout with `needed` confirmations, and with none. */
  readonly min: number
  readonly max: number
  readonly needed: number
  /** The first accuser, and then those that confirmed it. Invariant: from 1 to `needed + 1` members. */
  readonly accusers: Array<Member.MemberId>
  /** Set once a peer has declared the suspect dead. The sequence number of the stream that checks the verdict. */
  verdictSeq: number | undefined
  deadline: number
  /** When we first asked peers about the suspect, or -1 if we have not asked yet. */
  asked: number
  /** The ID of this suspicion's current timer. Timers with any other ID are stale and are ignored. */
  timer: number
  /** Whether it has expired, and waits for a verdict. */
  due: boolean
}

export const make = (): SuspicionState => ({ byRow: new Map(), expired: [], undialed: [], lastTimer: 0 })
