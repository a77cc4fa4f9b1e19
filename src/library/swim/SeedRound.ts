/** One attempt to reach a seed whose host name has several addresses. The round tries them in turn until a peer responds,
 * because any one of them may be this member's own, or belong to a machine that is gone. PURE.
 *
 * Invariants: M5 (a round has a bounded number of addresses). */
import * as Member from "./Member.ts"
import type * as Signal from "./Signal.ts"

const maxAddresses = 64

/** Immutable. Each address of the name is either still `untried`, or has turned out not to be a peer. */
export interface SeedRound {
  /** The first one is the next to try, or is being tried. */
  readonly untried: ReadonlyArray<Signal.ResolvedAddress>
  /** Whether one of the addresses leads to this member. */
  readonly includesSelf: boolean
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

export const afterFailure = (round: SeedRound, error: string, hasConnected: boolean): SeedRound => {
  const [tried, ...untried] = round.untried
  const isVacant = tried?.isLocal === true && !hasConnected
  return isVacant ? { ...round, untried, localError: error } : { ...round, untried, peerError: error }
}

/** Why a finished round has failed, or `undefined` if every address is this member's own. That includes the other addresses
 * of its machine on which nothing listens, as `localhost` has `::1` for a member that is bound to 127.0.0.1. */
export const failure = ({ includesSelf, localError, peerError }: SeedRound): string | undefined =>
  includesSelf ? peerError : peerError ?? localError
