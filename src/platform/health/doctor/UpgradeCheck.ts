/** Reports a release source that cannot be read, and an upgrade that has failed or is stuck. */
import type { Status } from "../../upgrade/Upgrades.ts"
import * as Check from "./Check.ts"

const check = "upgrade"
/** After this long, a failed upgrade is only a warning, because the cluster may stay on its release for good. */
const failsForMs = 86_400_000

export const examine = ({ failed, problem, upgrade }: Status, now: number): Check.Results => {
  const problems: Array<Check.Problem> = []
  if (problem !== undefined) {
    const message = `cannot read the release source: ${problem}`
    problems.push(Check.failure(check, "source", message, "Repair it, or change --releases."))
  }
  if (upgrade === undefined) return problems
  const { former, launches, left = 0, program, release: { paused, phase, verdict } } = upgrade
  const report = (message: string, remedy: string, isWarning = false) =>
    problems.push({ ...Check.failure(check, "release", message, remedy), isWarning })
  const failure = failed.findLast(({ digest }) => digest === program.digest || digest === former.digest)
  const launch = launches.findLast(({ state }) => state === "failed")
  const retry = "See `shoal upgrade status`. Fix the cause, and run `shoal upgrade retry` or install another release."
  // A rollback of a promoted release is recorded as an upgrade, whose former release is the one that failed.
  if (failure !== undefined && failure.at >= upgrade.release.startedAt) {
    const isWarning = verdict?.reason === "by-hand" || now - failure.at > failsForMs
    report(`${failure.version} was rolled back: ${failure.reason}`, retry, isWarning)
  } else if (launch !== undefined && (phase !== "over" || left > 0)) {
    report(`${launch.replaces} could not start ${launch.version}: ${launch.detail ?? "no reason given"}`, retry)
  } else if (phase === "paused") {
    const remedy = "Run `shoal upgrade promote` or `shoal upgrade abort`."
    report(`the upgrade to ${program.version} is paused (${paused})`, remedy, paused !== "cannot-roll-back")
  }
  return problems
}
