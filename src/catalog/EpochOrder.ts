/** Makes all nodes agree on the order of writes. Nodes older than 0.3.0 order stamps by epoch, whereas newer nodes
 * order them by time. PURE.
 *
 * An old node may join after clock-based stamps are in use. The two corrections in this module are deterministic
 * and do not affect ordering by time, so every node can apply them independently of the master. */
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

/** A master older than 0.3.0 derives its next sequence number from the stamp with the highest epoch. If another
 * stamp has a higher sequence number, this function returns a marker that combines the highest epoch with the
 * highest sequence number. The old master's next write is then ordered after all existing writes. */
export const clockMarker = (
  { highest, highestByEpoch }: CatalogState.CatalogState
): CatalogState.CatalogRecord | undefined => {
  if (highest === undefined || highestByEpoch === undefined) return undefined
  const { name, stamp } = highestByEpoch
  return stamp.sequence >= highest.sequence
    ? undefined
    : CatalogState.abortMarker(name, Stamp.marker({ ...highest, epoch: stamp.epoch }))
}
