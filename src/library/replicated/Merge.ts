/** Merges two copies of a map that have diverged, one key at a time. PURE.
 *
 * A copy's version lists the writes that it has seen. If it has seen the other copy's entry, its own entry, or the
 * lack of one, is the later state of the key. So a removed key cannot return, even once its tombstone is gone. Only
 * writes that neither side has seen conflict. Invariants: S6 (a merge keeps every write that it does not report). */
import type { Version } from "../cluster/state/Version.ts"
import { absent, type Entry, isAbsent } from "./Entries.ts"

export interface Resolution {
  /** The change to this copy, if any. */
  readonly change: Entry | undefined
  /** Whether an acknowledged write was discarded, or may have been. */
  readonly isConflict: boolean
}

/** `maybe` is for a write so old that the version has forgotten its master, while the other version has not. */
type Seen = "yes" | "maybe" | "no"

const seenBy = (self: Version, other: Version): (entry: Entry) => Seen => {
  const sequences = new Map(self.writers)
  const theirs = new Map(other.writers)
  const forgotten = self.origin === other.origin ? self.forgotten ?? 0 : 0
  return ({ sequence, writer }) => {
    const known = sequences.get(writer)
    if (known !== undefined) return known >= sequence ? "yes" : "no"
    return sequence > forgotten ? "no" : theirs.has(writer) ? "maybe" : "yes"
  }
}

export const isLater = (a: Pick<Entry, "sequence" | "writer">, b: Entry): boolean =>
  a.sequence === b.sequence ? a.writer > b.writer : a.sequence > b.sequence

const certainty: Readonly<Record<Seen, number>> = { no: 0, maybe: 1, yes: 2 }
const unchanged: Resolution = { change: undefined, isConflict: false }

/** Returns the function that merges one key. A key that a copy lacks is `absent`. */
export const make = (own: Version, other: Version): (ours: Entry, theirs: Entry) => Resolution => {
  const seenHere = seenBy(own, other)
  const seenThere = seenBy(other, own)
  return (ours, theirs) => {
    if (ours.writer === theirs.writer && ours.sequence === theirs.sequence) return unchanged
    const differs = ours.text !== theirs.text
    const resolve = (takesTheirs: boolean, loserSeen: Seen): Resolution => ({
      change: takesTheirs ? theirs : undefined,
      isConflict: differs && loserSeen !== "yes"
    })
    if (isAbsent(theirs)) {
      const seen = seenThere(ours)
      return !differs || seen === "no" ? unchanged : { ...resolve(true, seen), change: absent(ours.key) }
    }
    const here = seenHere(theirs)
    if (isAbsent(ours)) return here === "no" ? resolve(true, "yes") : resolve(false, here)
    const there = seenThere(ours)
    if (here !== there) return certainty[there] > certainty[here] ? resolve(true, there) : resolve(false, here)
    // A copy that has seen the value has removed it, even if it only has the tombstone of an earlier removal.
    if (here === "yes" && differs && (ours.text === null || theirs.text === null)) {
      return resolve(theirs.text === null, here)
    }
    if (here !== "no") return differs ? resolve(isLater(theirs, ours), here) : unchanged
    // A map that started empty beside an existing one knows nothing of the key's history, so it yields.
    return resolve(own.origin === other.origin ? isLater(theirs, ours) : other.origin < own.origin, "no")
  }
}
