/** The seeds, and the progress of joining through them. Only `Join` writes this state. PURE. */
import type * as Member from "../Member.ts"
import type * as SeedRound from "../SeedRound.ts"

export interface JoinState {
  /** A seed keeps its index, because open streams refer to it. */
  seeds: ReadonlyArray<Seed>
  /** Whether this member has exchanged state with a peer since it got its first seed. */
  hasJoined: boolean
  /** Whether it started a new cluster because there was no seed left to try. It may still join later. */
  isAlone: boolean
  /** Whether it has taken its rank behind the members in a peer's table, which it does only once. */
  isRanked: boolean
  /** The earliest start time of those that joined through this member. Set only if its first peer was a joiner. */
  oldestJoiner: number | undefined
  /** Whether a peer has sent us its position in every broadcast lane. */
  isSynced: boolean
  /** Whether this member's own address was given as a seed, or is among a seed's addresses. */
  isSeed: boolean
  /** The ID of the current timer. Earlier timers are stale. */
  timer: number
}

/** The result of probing one seed address. Invariant: `peer` and `self` are final. */
export interface Contact {
  readonly address: Member.Address
  readonly outcome: "peer" | "self" | "refused" | "silent"
}

export interface Seed {
  readonly address: Member.Address
  /** One for each address that its host name last had. */
  contacts: ReadonlyArray<Contact>
  /** The member that last responded at this address. May be the local member. */
  member: Member.MemberId | undefined
  /** Set only while the addresses of the seed's host name are being tried. */
  round: SeedRound.SeedRound | undefined
  /** Whether a round has tried all of the addresses, and ended with this member in a cluster. Later rounds end at the first
   * response. */
  isExplored: boolean
  /** Whether the latest round found this member at one of the addresses, and no other process. */
  isOnlySelf: boolean
  /** Until when an address that refuses connections may be a running peer's. */
  readonly outageEnd: number
  /** Consecutive attempts that reached no peer, which lengthen the backoff. */
  attempts: number
  /** Since when the seed has been unreachable or out of the cluster, or `Infinity`. */
  missingSince: number
  nextAt: number
  /** Invariant: true exactly while a stream to it is open and has no outcome yet. */
  busy: boolean
  /** When to stop retrying, or `Infinity`. */
  readonly until: number
}

export const make = (): JoinState => ({
  seeds: [],
  hasJoined: false,
  isAlone: false,
  isRanked: false,
  oldestJoiner: undefined,
  isSynced: false,
  isSeed: false,
  timer: 0
})

/** Whether the first attempt to join is over, with or without a peer. */
export const isSettled = (self: JoinState): boolean => self.hasJoined || self.isAlone

/** Whether this member is still waiting for its first contact. */
export const isWaiting = (self: JoinState): boolean => self.seeds.length > 0 && !isSettled(self)
