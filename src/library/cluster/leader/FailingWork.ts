/** Decides when failing work moves the master role, so that it is tried on every member once. PURE.
 *
 * Members share no record of this. A member that has passed the role on watches the handovers that follow, and keeps the
 * role if it returns from a tour of every member. */
import type { BootId } from "../../swim/Member.ts"
import type { Reign } from "../election/Reign.ts"

/** How often the work must fail in a row on one member. */
const maxFailures = 3
/** Work that has run for this many milliseconds counts as having recovered. */
const recoveredAfter = 5 * 60_000

export interface FailingWork {
  failures: number
  /** The processes that have handed over the role since this member did, including this member. */
  readonly tried: Set<BootId>
}

export const make = (): FailingWork => ({ failures: 0, tried: new Set() })

/** Records a failure, and returns whether the role should move. */
export const fail = (self: FailingWork, ranMs: number): boolean => {
  if (ranMs >= recoveredAfter) {
    self.failures = 0
    self.tried.clear()
  }
  return ++self.failures >= maxFailures
}

/** Records that this member has handed over the role because of the work. */
export const moved = (self: FailingWork, own: BootId): void => {
  self.failures = 0
  self.tried.add(own)
}

/** Records a new reign, and forgets the processes that have ended. */
export const observe = (self: FailingWork, { kind, predecessor }: Reign, isRunning: (run: BootId) => boolean): void => {
  if (self.tried.size === 0) return
  if (kind === "granted" && predecessor !== undefined) self.tried.add(predecessor.bootId)
  for (const run of self.tried) if (!isRunning(run)) self.tried.delete(run)
}
