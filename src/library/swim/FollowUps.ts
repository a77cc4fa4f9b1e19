/** Work that a message asks for, and that runs once at the end of the step, however many messages asked. PURE. */
import type * as Member from "./Member.ts"

/** Invariant: nothing is requested after a step. */
export interface FollowUps {
  /** The address of a member that has just recovered or found us, for a state exchange with it. */
  heal: Member.Address | undefined
  /** An early state exchange with any peer, so that no member misses a join. */
  earlyExchange: boolean
  /** A check for seeds that have gone missing. */
  seedCheck: boolean
}

export const make = (): FollowUps => ({ heal: undefined, earlyExchange: false, seedCheck: false })

export const requestHeal = (self: FollowUps, address: Member.Address): void => {
  self.heal = address
}

export const requestEarlyExchange = (self: FollowUps): void => {
  self.earlyExchange = true
}

export const requestSeedCheck = (self: FollowUps): void => {
  self.seedCheck = true
}

export const clear = (self: FollowUps): void => {
  self.heal = undefined
  self.earlyExchange = false
  self.seedCheck = false
}
