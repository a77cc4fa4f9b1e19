/** Makes all nodes agree on the order of writes. Nodes older than 0.3.0 order stamps by epoch, whereas newer nodes
 * order them by time. PURE.
 *
 * An old node may join a cluster that already uses clock-based stamps, so this module adjusts records to make the two
 * orders match. The adjustments are deterministic and do not change the order by time, so each node can apply them
 * without involving the master. */
import * as Record from "effect/Record"
import * as CatalogState from "./CatalogState.ts"
import type * as Kind from "./Kind.ts"
import * as Stamp from "./Stamp.ts"

const stampsIn = ({ aliases, removed, value, versions }: CatalogState.CatalogRecord): ReadonlyArray<Stamp.Stamp> => [
  ...(removed === undefined ? [] : [removed]),
  ...[...versions, ...Object.values(aliases).flat(), ...(value === undefined ? [] : [value])].map(({ stamp }) => stamp)
]

/** Returns the change to merge for an incoming record. If a later write has a lower epoch than an earlier write, the
 * later write's epoch is raised so that it wins on both old and new nodes. */
export const align = (
  kinds: Kind.Kinds,
  known: CatalogState.CatalogRecord,
  incoming: CatalogState.CatalogRecord
): CatalogState.CatalogRecord => {
  const raised = new Map<Stamp.Stamp, Stamp.Stamp>()
  let epoch = 0
  for (const stamp of [...stampsIn(known), ...stampsIn(incoming)].sort(Stamp.compare)) {
    if (stamp.epoch < epoch) raised.set(stamp, { ...stamp, epoch })
    else epoch = stamp.epoch
  }
  if (raised.size === 0) return incoming
  const raise = <A extends { readonly stamp: Stamp.Stamp }>(item: A): A => ({
    ...item,
    stamp: raised.get(item.stamp) ?? item.stamp
  })
  const merged = CatalogState.mergeBy(kinds, known, incoming)
  const { aliases, removed, value, versions } = merged
  return {
    ...merged,
    ...(removed === undefined ? {} : { removed: raised.get(removed) ?? removed }),
    ...(value === undefined ? {} : { value: raise(value) }),
    versions: versions.map(raise),
    aliases: Record.map(aliases, (history) => history.map(raise))
  }
}

/** Returns a marker that ensures an old master's next write is ordered after all existing writes. A master older than
 * 0.3.0 takes its next sequence number from the stamp with the highest epoch, even if another stamp has a higher
 * sequence number. In that case, the marker combines the highest epoch with the highest sequence number. */
export const clockMarker = (
  { highest, highestByEpoch }: CatalogState.CatalogState
): CatalogState.CatalogRecord | undefined => {
  if (highest === undefined || highestByEpoch === undefined) return undefined
  const { name, stamp } = highestByEpoch
  return stamp.sequence >= highest.sequence
    ? undefined
    : CatalogState.abortMarker(name, Stamp.marker({ ...highest, epoch: stamp.epoch }))
}
