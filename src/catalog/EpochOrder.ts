/** Keeps nodes older than 0.3.0, which order stamps by epoch, in agreement with nodes that order them by time. PURE.
 *
 * An old node may join after timed stamps are in use. Both repairs are deterministic and never change the time order, so every
 * node makes them independently, without a master. */
import * as Record from "effect/Record"
import * as CatalogState from "./CatalogState.ts"
import type * as Kind from "./Kind.ts"
import * as Stamp from "./Stamp.ts"

const stampsIn = ({ aliases, removed, value, versions }: CatalogState.CatalogRecord): ReadonlyArray<Stamp.Stamp> => [
  ...(removed === undefined ? [] : [removed]),
  ...[...versions, ...Object.values(aliases).flat(), ...(value === undefined ? [] : [value])].map(({ stamp }) => stamp)
]

/** Returns the change to merge for an incoming record. Where a later write has a lower epoch than an earlier one, the change
 * raises that epoch so that the write wins in both orders. */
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

/** An old master continues counting from the stamp with the highest epoch. If that is not also the latest stamp, returns a change
 * with a marker that is both, so that the old master's writes rank above everything it has seen. */
export const clockMarker = (
  { highest, highestByEpoch }: CatalogState.CatalogState
): CatalogState.CatalogRecord | undefined => {
  if (highest === undefined || highestByEpoch === undefined) return undefined
  const { name, stamp } = highestByEpoch
  return stamp.sequence >= highest.sequence
    ? undefined
    : CatalogState.abortMarker(name, Stamp.marker({ ...highest, epoch: stamp.epoch }))
}
