/** Tells a cluster's own backups from those of its copies, which have the same cluster ID and the same secrets. PURE.
 *
 * A backup's name has its time and its writer, a random ID that lives only in the memory of one process. Before an
 * upload, the cluster records both in a version vector. A copy of the cluster inherits that vector, but neither side
 * learns of the other's later backups. Ownership therefore needs only a name, and survives a lost mark, a new
 * passphrase, a rotated disk and a move to another destination.
 *
 * Invariants: R4 (the merge takes maximums). */
import * as Order from "effect/Order"
import * as LineageSchema from "../api/LineageSchema.ts"
import * as Kind from "../catalog/Kind.ts"

export type Lineage = LineageSchema.Lineage

export interface Origin {
  readonly writer: string
  readonly at: number
}

/** Fits in a catalog value. A forgotten writer's backups are reported instead of being deleted. */
const maxWriters = 1200

export const empty: Lineage = { writers: {}, inheritedUntil: 0 }

export const includes = ({ inheritedUntil, writers }: Lineage, { at, writer }: Origin): boolean =>
  at <= Math.max(inheritedUntil, writers[writer] ?? 0)

const originsOf = ({ writers }: Lineage): ReadonlyArray<Origin> =>
  Object.entries(writers).map(([writer, at]) => ({ writer, at }))

export const add = (lineage: Lineage, origins: ReadonlyArray<Origin>): Lineage => {
  const newestFirst = [...originsOf(lineage), ...origins].sort((a, b) =>
    b.at - a.at || Order.String(a.writer, b.writer)
  )
  const writers = new Map<string, number>()
  for (const { at, writer } of newestFirst) {
    if (writers.size < maxWriters && !writers.has(writer)) writers.set(writer, at)
  }
  return { writers: Object.fromEntries(writers), inheritedUntil: lineage.inheritedUntil }
}

export const merge = (a: Lineage, b: Lineage): Lineage =>
  add({ ...a, inheritedUntil: Math.max(a.inheritedUntil, b.inheritedUntil) }, originsOf(b))

export const kind = Kind.make({ name: "offsitelineage", schema: LineageSchema.Lineage, merge })

/** Returns the origin of the next backup, given the cluster ID's backups in the destination, newest first. It uses the
 * `fresh` writer if the process's own would be ambiguous: after its clock went back, or if its memory was cloned. */
export const next = (
  lineage: Lineage,
  stored: ReadonlyArray<Origin>,
  { fresh, now, writer = fresh }: { readonly now: number; readonly writer: string | undefined; readonly fresh: string }
): Origin => {
  // Names order the backups, so a clock that was once ahead must not make an older backup pass for the newest.
  const at = Math.max(now, (stored.find((each) => includes(lineage, each))?.at ?? -1) + 1)
  const isShared = stored.some((each) => each.writer === writer && !includes(lineage, each))
  return { at, writer: isShared || includes(lineage, { at, writer }) ? fresh : writer }
}
