/** The peers that this member depends on, and the roll call in progress. Only `RollCall` writes this state. PURE. */
import type * as Member from "../Member.ts"
import type { Suspicion } from "./SuspicionState.ts"

export interface RollCallState {
  /** The leader that this member follows in each of its elections. Invariant: never this process. */
  readonly leaders: Map<string, Member.Run>
  /** The replicas that this member depends on in each of its elections. */
  readonly replicas: Map<string, ReadonlyArray<Member.Run>>
  /** The peers to probe in the next step. Invariant: empty after a step. */
  readonly unchecked: Map<Member.BootId, Member.Run>
  current: RollCall | undefined
}

export interface RollCall {
  /** The leaders that this member followed when the roll call began. */
  readonly leaders: ReadonlyArray<Member.Run>
  /** The leaders, and the other peers that this member depends on. Invariant: not empty. */
  readonly needed: ReadonlyArray<Member.Run>
  /** The suspicions that have expired, and wait for the roll call to end. */
  readonly postponed: Set<Suspicion>
  /** Set during the extra round that ends a roll call with such suspicions. */
  isEnding: boolean
  /** Indexed by the sequence number of the peer's pings. */
  readonly called: Map<number, CalledPeer>
  readonly startedAt: number
  /** Counts from 0. Each round lasts one probe interval. */
  round: number
  /** Set once the round has ended, until the received packets have been processed. */
  due: boolean
}

export interface CalledPeer extends Member.Run {
  /** Its incarnation when it was first pinged. */
  readonly incarnation: number
  acked: boolean
  /** Whether a stream has been tried. */
  dialed: boolean
}

export const make = (): RollCallState => ({
  leaders: new Map(),
  replicas: new Map(),
  unchecked: new Map(),
  current: undefined
})
