/** Gives an elected member its term only while it holds the lease. */
import type * as Lease from "../../membership/lease/Lease.ts"
import { isActive } from "../../swim/Member.ts"
import * as Leadership from "./Leadership.ts"

/** `consistency` lets only a member with a majority's lease act. With `availability`, each side of a partition acts. */
export type Preference = "consistency" | "availability"

/** A misspelled value must not go unnoticed, because either reading could be wrong. */
export const isLeased = (prefer: Preference = "consistency"): boolean => {
  if (prefer === "consistency" || prefer === "availability") return prefer === "consistency"
  throw new Error(`prefer must be "consistency" or "availability", but is ${JSON.stringify(prefer)}`)
}

const toVacancy = (election: string, { answered, missing, seeds }: Lease.Wait): Leadership.NoMajority =>
  new Leadership.NoMajority({
    election,
    needed: Math.min(answered.length + missing.length, answered.length + 1),
    answered,
    missing: missing.map(({ id, status }) => ({ voter: id, reason: isActive(status) ? "silent" : "absent" })),
    followsMembership: true,
    ...seeds.length > 0 && { seeds }
  })

/** `elected` is the result of the election alone. */
export const restrict = (lease: Lease.Handle, name: string, elected: Leadership.Leadership): Leadership.Leadership => {
  if (elected.term === undefined) return elected

  const term = lease.term()
  if (term !== undefined) return { ...elected, term: { fence: term.fence } }

  const wait = lease.wait()
  return wait === undefined ? { ...elected, term: undefined } : { ...Leadership.none, vacancy: toVacancy(name, wait) }
}
