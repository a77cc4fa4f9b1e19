/** Ensures that removing a function deletes only the deploys that the master knew about at the time. PURE.
 *
 * A merge discards writes whose stamps are not higher than the removal's stamp. To protect concurrent deploys, a
 * removal carries a version vector of the known deploys. A deploy is concurrent with the removal if it has a lower
 * stamp but is missing from the vector.
 *
 * A node that finds such a deploy gives it a new stamp just after the removal. All nodes compute the same new stamp. */
import * as Aliases from "./Aliases.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Stamp from "./Stamp.ts"

/** The maximum number of masters in a version vector. */
const maxMasters = 64

/** Builds the version vector for a removal from the record's alias histories and its previous removal. If a history has
 * been truncated, all older deploys are treated as known. A deploy is also treated as known if it predates both the
 * record and `startedAt`, the start time of the oldest known node. Such a deploy must come from an earlier cluster. */
export const observe = (
  { aliases, observed, removed }: CatalogState.FunctionRecord,
  startedAt: number
): CatalogState.Observed => {
  const histories = Object.values(aliases)
  // A move that was given a new stamp keeps its original stamp in `over`.
  const written = histories.flat().map(({ over, stamp }) => Stamp.isMarker(stamp) ? over ?? stamp : stamp)
  const stamps = [...observed?.latest ?? [], ...written].sort(Stamp.compare)
  const latest = [...new Map(stamps.map((stamp) => [stamp.master, stamp])).values()].sort(Stamp.compare)
  const start = observed?.since ?? removed?.sequence ?? Math.min(stamps[0]?.sequence ?? 0, Stamp.sequenceAt(startedAt))
  const cutoffs = [latest.at(-maxMasters - 1), ...histories.map((history) => history[Aliases.maxHistory - 1]?.stamp)]
  return { since: Math.max(start, ...cutoffs.map((stamp) => stamp?.sequence ?? 0)), latest: latest.slice(-maxMasters) }
}

/** Returns the stamp that represents a move in the version vector. An automatic promotion uses the stamp of the deploy
 * that started the rollout, or the stamp of the abort if the rollout was aborted. */
const originOf = ({ aliases }: CatalogState.FunctionRecord, stamp: Stamp.Stamp): Stamp.Stamp =>
  Stamp.isBackdated(stamp) && !Stamp.isMarker(stamp)
    ? aliases[Aliases.rollout]?.find((move) => Stamp.isSameTick(move.stamp, stamp))?.stamp ?? stamp
    : stamp

/** Whether a stamp belongs to a deploy that is missing from the version vector. Aborts and markers are excluded,
 * because they add no version and must not bring back a removed function. */
const isUnseen = ({ latest, since }: CatalogState.Observed, stamp: Stamp.Stamp): boolean =>
  Stamp.isTimed(stamp) && !Stamp.isBackdated(stamp) && !Stamp.isMarker(stamp) && stamp.sequence > since &&
  !latest.some(({ master, sequence }) => master === stamp.master && sequence >= stamp.sequence)

/** Returns changes that protect the deploys in `record` from a concurrent removal. The second argument is the record
 * that contains the removal. */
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
