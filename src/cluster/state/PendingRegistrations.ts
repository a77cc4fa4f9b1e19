/** What this node is told because its master seems to be gone and it may be the next one.
 *
 * PURE. Whoever finds the master gone tells its heir at once; that one keeps the message until another reign is obeyed here,
 * for at most as long as a succession takes.
 * Boundary: who the heir is, `Claim` knows; what becomes of a message, `ClusterState` decides. Invariants: R1 (what is kept
 * was meant for the reign right after the one obeyed here). */
import type { Input } from "./ClusterMessage.ts"
import * as Reign from "./Reign.ts"

export type Told = Extract<Input, { readonly _tag: "RegisterReceived" }>

export interface PendingRegistrations {
  /** in the order in which they came */
  readonly kept: Array<Told>
  /** obeyed when they came */
  reign: Reign.Reign | undefined
}

/** Much longer than witnesses take to agree, shorter than anybody waits for an answer. */
const keepFor = 250
/** Messages kept at most; more are refused. */
export const maxKept = 10_000

export const make = (): PendingRegistrations => ({ kept: [], reign: undefined })

/** False when too many are kept. */
export const keep = (self: PendingRegistrations, message: Told, reign: Reign.Reign): boolean => {
  if (self.kept.length >= maxKept) return false
  self.reign = reign
  return self.kept.push(message) > 0
}

/** Everything, as soon as another reign is obeyed than when it came. */
export const release = (self: PendingRegistrations, reign: Reign.Reign | undefined): ReadonlyArray<Told> =>
  self.kept.length === 0 || Reign.equals(self.reign, reign) ? [] : self.kept.splice(0)

/** What has waited in vain. */
export const expire = (self: PendingRegistrations, now: number): ReadonlyArray<Told> => {
  if (now < nextWake(self)) return []
  const young = self.kept.findIndex((message) => now < message.now + keepFor)
  return self.kept.splice(0, young < 0 ? self.kept.length : young)
}

export const nextWake = ({ kept: [oldest] }: PendingRegistrations): number =>
  oldest === undefined ? Number.POSITIVE_INFINITY : oldest.now + keepFor
