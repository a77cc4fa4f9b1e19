/** One attempt to reach a seed whose host name has several addresses. The round tries them in turn, because any one of
 * them may be this member's own, belong to a machine that is gone, or lead to another newcomer. PURE.
 *
 * Invariants: M5 (a round has a bounded number of addresses). */
import * as Member from "./Member.ts"
import type * as Signal from "./Signal.ts"

const maxAddresses = 64

/** Immutable. Each address of the name is either still `untried`, or accounted for by the other fields. */
export interface SeedRound {
  /** The first one is the next to try, or is being tried. */
  readonly untried: ReadonlyArray<Signal.ResolvedAddress>
  /** Whether one of the addresses leads to this member. */
  readonly includesSelf: boolean
  /** Whether a peer has responded at one of the addresses. */
  readonly hasResponse: boolean
  /** Whether a peer may run at an address that failed. Only a refusal rules that out: a silent machine may be off, but
   * it may also be out of reach. */
  readonly mayHavePeer: boolean
  /** The last failure at an address that may be a peer's. */
  readonly peerError: string | undefined
  /** The last failure to connect to an address of this machine. */
  readonly localError: string | undefined
}

/** Skips the advertised address, which a member behind NAT may be unable to dial. */
export const start = (addresses: ReadonlyArray<Signal.ResolvedAddress>, self: Member.Address): SeedRound => {
  const others = addresses.filter(({ address }) => !Member.sameAddress(address, self))
  return {
    untried: others.slice(0, maxAddresses),
    includesSelf: others.length < addresses.length,
    hasResponse: false,
    mayHavePeer: false,
    peerError: undefined,
    localError: undefined
  }
}

export const next = (round: SeedRound | undefined): Member.Address | undefined => round?.untried[0]?.address

export const afterSelf = (round: SeedRound): SeedRound => ({
  ...round,
  untried: round.untried.slice(1),
  includesSelf: true
})

/** Skips the addresses of the `known` members, whose cluster this member has now met. */
export const afterResponse = (round: SeedRound, known: ReadonlyArray<Member.Address>): SeedRound => ({
  ...round,
  untried: round.untried.slice(1).filter(({ address }) => !known.some((other) => Member.sameAddress(other, address))),
  hasResponse: true
})

export type Connection = "accepted" | "refused" | "silent"

export const afterFailure = (round: SeedRound, error: string, connection: Connection): SeedRound => {
  const [tried, ...untried] = round.untried
  const isVacant = tried?.isLocal === true && connection !== "accepted"
  if (isVacant) return { ...round, untried, localError: error }

  const mayHavePeer = round.mayHavePeer || connection !== "refused"
  return { ...round, untried, peerError: error, mayHavePeer }
}

/** Whether this member is the only one that runs at the name's addresses. Ask once all of them have been tried. */
export const isFirst = ({ hasResponse, includesSelf, mayHavePeer }: SeedRound): boolean =>
  includesSelf && !hasResponse && !mayHavePeer

/** Why a round has ended without a response, or `undefined` if every address is this member's own. That includes the other addresses
 * of its machine on which nothing listens, as `localhost` has `::1` for a member that is bound to 127.0.0.1. */
export const failure = ({ includesSelf, localError, peerError }: SeedRound): string | undefined =>
  includesSelf ? peerError : peerError ?? localError
