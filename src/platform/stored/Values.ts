/** Reads the catalog values that earlier releases wrote. Nodes compare digests of the stored text, so a value is
 * converted when it is read, and is stored anew only with its next change. PURE. */
import * as Floor from "../../library/cluster/state/Floor.ts"

interface UpgradeRecord {
  readonly failed: ReadonlyArray<{ readonly digest: string }>
  readonly upgrade?: {
    readonly program: { readonly digest: string }
    readonly release: { readonly from: string; readonly to: string; readonly verdict?: { readonly outcome: string } }
    readonly final: boolean
  }
}

/** Closes an upgrade from a release that cannot run any more. The cluster has been stopped and installed anew since.
 *
 * If the upgrade would keep the nodes on such a release, it is forgotten with its offer and failure. That includes the attempt
 * which this release declined. Otherwise, it becomes final. */
export const closeUpgrade = <A extends UpgradeRecord>(record: A): A => {
  const { failed, upgrade } = record
  if (upgrade === undefined) return record

  const { from, to, verdict } = upgrade.release
  if (!Floor.isTooOld(verdict?.outcome === "promoted" ? to : from)) {
    return Floor.isTooOld(from) ? { ...record, upgrade: { ...upgrade, final: true } } : record
  }
  const closed = { ...record, failed: failed.filter(({ digest }) => digest !== upgrade.program.digest) }
  for (const field of ["upgrade", "found"]) Reflect.deleteProperty(closed, field)
  return closed
}

/** Whether a step in a project's history left out its cause and its result, as 0.9.0 did. Changes to single functions
 * may have happened around it without a step. If it is unfinished, it is dropped at its end: 0.9.0 rolled back by
 * truncating the history, and so did later releases until their upgrade was final. */
export const isBareStep = (step: { readonly cause?: string }): boolean => step.cause === undefined

/** Whether a complete step only looks like a deploy. 0.10.0 recorded a change of `shoal env` as one, if the next deploy
 * changed nothing else. `changes` counts the functions and domains that differ, apart from such variables. */
export const isIdleStep = (step: { readonly pages: ReadonlyArray<number> }, changes: number): boolean =>
  step.pages.length > 0 && changes === 0

/** Whether an attempt's off-site backup is missing from the cluster's lineage. Releases before 0.8.0 kept none, so
 * every backup up to their last one counts as the cluster's own. */
export const isUntraced = (attempt: { readonly isTraced?: true }): boolean => attempt.isTraced !== true
