/** Buffers route registrations during a failover. Nodes send their routes to the likely next master, and the routes may
 * arrive before it has taken over. PURE.
 *
 * Invariants: R1 (buffered messages are meant for the reign directly after the current one). */
import * as Reign from "../election/Reign.ts"
import type { Input } from "../state/ClusterMessage.ts"

export type Registration = Extract<Input, { readonly _tag: "RegisterReceived" }>

export interface PendingRegistrations {
  /** In arrival order. */
  readonly kept: Array<Registration>
  /** The reign at the time the messages arrived. */
  reign: Reign.Reign | undefined
}

/** How long a registration stays buffered, in milliseconds. This is much longer than an election takes, but shorter
 * than the sender's timeout. */
const keepFor = 250
export const maxKept = 10_000

export const make = (): PendingRegistrations => ({ kept: [], reign: undefined })

/** Buffers a message, or returns false if the buffer is full. */
export const keep = (self: PendingRegistrations, message: Registration, reign: Reign.Reign): boolean => {
  if (self.kept.length >= maxKept) return false
  self.reign = reign
  return self.kept.push(message) > 0
}

/** Takes all buffered messages if the reign has changed. */
export const release = (self: PendingRegistrations, reign: Reign.Reign | undefined): ReadonlyArray<Registration> =>
  self.kept.length === 0 || Reign.equals(self.reign, reign) ? [] : self.kept.splice(0)

/** Takes the messages that have timed out. */
export const expire = (self: PendingRegistrations, now: number): ReadonlyArray<Registration> => {
  if (now < nextWake(self)) return []
  const young = self.kept.findIndex((message) => now < message.now + keepFor)
  return self.kept.splice(0, young < 0 ? self.kept.length : young)
}

export const nextWake = ({ kept: [oldest] }: PendingRegistrations): number =>
  oldest === undefined ? Number.POSITIVE_INFINITY : oldest.now + keepFor
