/** Decides whether a held job may run again. PURE.
 *
 * Finished jobs expire, so after a long absence, "no other node has this job" can mean that it finished or that this is
 * its last copy. The node therefore holds its jobs (see `Ledger.checkIn`) until its peers or an operator vouch for them. */
import * as JobRecord from "./JobRecord.ts"

type Record = JobRecord.JobRecord

/** Takes every reachable copy of a job. Returns the version to continue with, or undefined if the job stays held. */
export const judge = (copies: ReadonlyArray<Record>): Record | undefined => {
  const newest = copies.map(JobRecord.unhold).sort(JobRecord.compare).at(-1)
  const isVouchedFor = copies.some((copy) => !JobRecord.isHeld(copy))
  // If all of the job's holders were away, as after a shutdown of the whole cluster, none of them can have finished it.
  const present = copies.map(JobRecord.nodeOf)
  return isVouchedFor || newest?.holders.every((id) => present.includes(id)) === true ? newest : undefined
}
