/** Limits the removal of a function to the deploys that it saw. PURE.
 *
 * Every release drops whatever is stamped at or below a removal. A removal therefore carries a version vector, and a node that
 * finds an unseen deploy below it restamps that deploy directly above it. All nodes derive the same stamp. */
import * as Aliases from "./Aliases.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Stamp from "./Stamp.ts"

/** Masters in one version vector. */
const maxMasters = 64

/** Summarizes the deploys in a record and its last removal, as far back as every alias history is complete. Deploys that predate
 * both the record and `startedAt`, the start of the oldest known node, come from a former cluster and count as seen. */
export const observe = (
  { aliases, observed, removed }: CatalogState.FunctionRecord,
  startedAt: number
): CatalogState.Observed => {
  const histories = Object.values(aliases)
  // a restamped move names its original in `over`
  const written = histories.flat().map(({ over, stamp }) => Stamp.isMarker(stamp) ? over ?? stamp : stamp)
  const stamps = [...observed?.latest ?? [], ...written].sort(Stamp.compare)
  const latest = [...new Map(stamps.map((stamp) => [stamp.master, stamp])).values()].sort(Stamp.compare)
  const start = observed?.since ?? removed?.sequence ?? Math.min(stamps[0]?.sequence ?? 0, Stamp.sequenceAt(startedAt))
  const cutoffs = [latest.at(-maxMasters - 1), ...histories.map((history) => history[Aliases.maxHistory - 1]?.stamp)]
  return { since: Math.max(start, ...cutoffs.map((stamp) => stamp?.sequence ?? 0)), latest: latest.slice(-maxMasters) }
}

/** The write that a move counts as. An automatic promotion counts as its rollout's deploy, or as its abort if there was one. */
const originOf = ({ aliases }: CatalogState.FunctionRecord, stamp: Stamp.Stamp): Stamp.Stamp =>
  Stamp.isBackdated(stamp) && !Stamp.isMarker(stamp)
    ? aliases[Aliases.rollout]?.find((move) => Stamp.isSameTick(move.stamp, stamp))?.stamp ?? stamp
    : stamp

/** Aborts and markers add no version, so they never revive a function. */
const isUnseen = ({ latest, since }: CatalogState.Observed, stamp: Stamp.Stamp): boolean =>
  Stamp.isTimed(stamp) && !Stamp.isBackdated(stamp) && !Stamp.isMarker(stamp) && stamp.sequence > since &&
  !latest.some(({ master, sequence }) => master === stamp.master && sequence >= stamp.sequence)

/** The changes that keep those deploys of `record` that the removal in `other` covers but never saw. */
export const survivors = (
  record: CatalogState.FunctionRecord,
  { observed, removed }: CatalogState.FunctionRecord
): ReadonlyArray<CatalogState.FunctionRecord> => {
  if (removed === undefined || observed === undefined) return []
  return Object.entries(record.aliases).flatMap(([alias, history]) =>
    history.flatMap(({ at, stamp: original, version }) => {
      const manifest = CatalogState.manifestOf(record, version)
      if (manifest === undefined || Stamp.compare(original, removed) > 0) return []
      if (!isUnseen(observed, originOf(record, original))) return []
      const stamp = Stamp.moveAbove(original, { above: removed })
      return [CatalogState.deployment({ manifest, alias, stamp, at, over: original })]
    })
  )
}
