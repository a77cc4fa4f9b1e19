/** Counts a layout's votes. A new term and a read lease both use this count, so that a lease always includes a holder
 * that the next term needs. PURE.
 *
 * Invariants: K2 and K4 (see `Quorum` and `Contacts`). */
import * as Layout from "./Layout.ts"

/** A holder's standing with one side of a possible partition. An `excused` one has been given up. */
export type Vote = "present" | "missing" | "exited" | "excused"

export interface Count {
  readonly missing: ReadonlyArray<Layout.Seat>
  /** Whether no other side can continue. */
  readonly hasMajority: boolean
  /** Whether this side may start a term. Without a tiebreaker, both halves of a pair may. */
  readonly mayContinue: boolean
}

/** A firewall that rejects packets looks like an exit, and so does a restart out of reach. A layout with a tiebreaker
 * therefore treats a holder that exited like one that is silent. */
export const trustsExits = ({ tiebreaker }: Layout.Layout): boolean => tiebreaker === undefined

export const count = (layout: Layout.Layout, voteOf: (seat: Layout.Seat) => Vote): Count => {
  const { tiebreaker } = layout
  const voters = Layout.voters(layout)
  const present = voters.filter((seat) => voteOf(seat) === "present")
  const missing = voters.filter((seat) => {
    const vote = voteOf(seat)
    return vote === "missing" || (vote === "exited" && !trustsExits(layout))
  })

  const hasMajority = present.length > missing.length
  // Either of two holders may continue alone, or one failure would stop a pair. If both do, their copies diverge.
  const winsTies = tiebreaker === undefined || Layout.includes(present, tiebreaker)
  const isHalfOfPair = present.length === 1 && missing.length === 1 && winsTies
  return { missing, hasMajority, mayContinue: hasMajority || isHalfOfPair }
}
