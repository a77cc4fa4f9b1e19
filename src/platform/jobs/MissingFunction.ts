/** Decides whether a job's function was removed, or is only unknown to this node. The node may be cut off from the
 * cluster while it still reaches the database, or its catalog may not have been restored yet. PURE. */
import type * as JobLink from "../../contract/protocol/JobLink.ts"
import * as Aliases from "../catalog/Aliases.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Stamp from "../catalog/Stamp.ts"

/** Takes this node's record of a function that does not resolve. The record is evidence of a removal only if it has
 * changed since the job's version was deployed. */
export const isRemoved = (
  record: CatalogState.FunctionRecord | undefined,
  { deployedAt = 0, ref }: JobLink.Missing
): boolean => {
  const reference = Aliases.parse(ref)
  if (reference === undefined) return true
  if (record === undefined) return false
  // Only the removal of its function deletes an alias.
  if (reference._tag === "Alias" && record.aliases[reference.alias] === undefined) {
    if (record.removed === undefined) return false
    if (record.versions.some(({ manifest }) => manifest.createdAt === deployedAt)) return false
  }
  // A removal is backdated, and its real time is among the markers in `aborted`.
  const latest = record.aborted.reduce(Stamp.max, CatalogState.stampOf(record))
  return latest !== undefined && (!Stamp.isTimed(latest) || Stamp.timeOf(latest) >= deployedAt)
}
