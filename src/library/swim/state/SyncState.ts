/** The open streams, which carry state exchanges and pings. Only `Sync` writes this state. PURE. */
import type * as Member from "../Member.ts"

export interface SyncState {
  /** The ID of the last stream that we opened. Ours are even, and the caller gives accepted streams odd IDs. */
  lastId: number
  readonly open: Map<number, Stream>
}

export interface Stream {
  readonly id: number
  /** Whether we opened it. Invariant: false exactly when the purpose is `accepted`. */
  readonly initiator: boolean
  /** `join` fetches a seed's full table, while `seed` is an ordinary exchange with one. */
  readonly purpose: "join" | "seed" | "periodic" | "heal" | "leave" | "ping" | "accepted"
  readonly address: Member.Address
  /** The seed's index when contacting a seed, or the probe's sequence number for a ping. */
  readonly argument: number
  /** Suppresses gossip about the received state. Set while joining. */
  readonly quiet: boolean
  /** Whether the connection was established. */
  opened: boolean
  /** Whether we have sent our half of the exchange. */
  sent: boolean
  /** Whether both sides already had the same state. */
  equal: boolean
  /** Set only if the peer is joining: how many newcomers we had admitted when we sent it our member table. */
  joiner: number | undefined
  /** Undefined until the peer identifies itself. */
  peer: Member.MemberId | undefined
  /** Whether the seed address turned out to be our own. */
  ourselves: boolean
  /** The reason we aborted the exchange. */
  refused: string | undefined
  /** Whether the outcome has been passed to `Join` and `Recovery`. */
  reported: boolean
  /** The number of received member states that changed our view of the cluster. */
  changed: number
  /** The number of members in this exchange that were new to us although they had been running for a long time. */
  strangers: number
}

export const make = (): SyncState => ({ lastId: 0, open: new Map() })

export const isToSeed = ({ purpose }: Stream): boolean => purpose === "join" || purpose === "seed"

/** Whether a peer is joining through us. It takes itself for a member one message before we do. */
export const isAdmitting = ({ open }: SyncState): boolean => open.values().some(({ joiner }) => joiner !== undefined)
