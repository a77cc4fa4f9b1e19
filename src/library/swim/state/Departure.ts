/** The two phases of a graceful leave. PURE. */
import type * as BroadcastLog from "../BroadcastLog.ts"
import type * as Member from "../Member.ts"
import type * as Signal from "../Signal.ts"

/** The first phase hands our broadcasts to peers. Only `Flush` writes it. */
export interface Flush {
  /** Our lanes that peers may not have received in full. */
  readonly lanes: ReadonlyArray<BroadcastLog.Lane>
  readonly peers: Map<Member.MemberId, FlushPeer>
  readonly startedAt: number
  /** When a peer last reported a higher position. */
  progressAt: number
}

export interface FlushPeer {
  readonly row: number
  readonly bootId: number
  /** The position that the peer has reported in each lane. */
  readonly positions: Array<number>
  heardAt: number
  /** When we last sent it broadcasts. */
  sentAt: number
}

/** The second phase tells peers that we have left. Only `Leaving` writes it. */
export interface Leaving {
  /** The members that have acked, and how many are needed. */
  readonly acks: Set<Member.MemberId>
  readonly needed: number
  /** When to stop waiting for acks. */
  readonly until: number
  /** The deadline for the final state exchange. */
  readonly exchangeUntil: number
  /** The result of the first phase. */
  readonly unconfirmed?: Signal.Unconfirmed
}
