/** Counts a layout's votes. A new term and a read lease both use this count, so that a lease always includes a holder
 * that the next term needs. PURE.
 *
 * Invariants: K2 and K4 (see `Quorum` and `Contacts`). */
import { holds } from "../../library/swim/Majority.ts"
import * as Layout from "./Layout.ts"

/** A holder's standing with one side of a possible partition. One that refuses connections is `missing` too, because a
 * firewall can do that in its place. An `excused` one has been given up. */
export type Vote = "present" | "missing" | "excused"

export interface Count {
  readonly missing: ReadonlyArray<Layout.Seat>
  /** Whether this side may continue, which no other side then can. */
  readonly hasQuorum: boolean
}

/** Only active holders vote. An absent one could otherwise return, and outvote the winner of a tie. */
export const count = (layout: Layout.Layout, voteOf: (seat: Layout.Seat) => Vote): Count => {
  const present = layout.active.filter((seat) => voteOf(seat) === "present")
  const missing = layout.active.filter((seat) => voteOf(seat) === "missing")
  const winsTie = present.length === 1 && present[0] === Layout.tiebreakerOf(layout)
  return { missing, hasQuorum: holds({ present: present.length, missing: missing.length, winsTie }) }
}
