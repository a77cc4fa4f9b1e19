/** Names the copies of the key-value store for one term. Every change of holders starts a new term. PURE. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"

export const copies = 3

/** A copy keeps its ID when its node is renamed, and a node whose file is lost gets a new one. */
export const Seat = Schema.Struct({ copy: Schema.String, node: Schema.String })
export type Seat = typeof Seat.Type

export const Layout = Schema.Struct({
  term: Schema.Finite,
  /** Stamps the term's writes. It is unique even if two sides of a partition use the same number. */
  id: Schema.String,
  /** The terms of the copies that it started from. They differ only if the later ones acknowledged nothing. */
  bases: Schema.Array(Schema.String),
  /** The holders that sync every write. The first is the primary. */
  active: Schema.Array(Seat),
  /** The holders that failed and have not been replaced. They have no vote. */
  absent: Schema.Array(Seat),
  /** Copies with writes that the holders lack. A term that has any only merges them, and serves no calls. */
  diverged: Schema.Array(Seat),
  /** The active copy that may continue without the only other one. By default, it is the primary. */
  tiebreaker: Schema.optional(Schema.String)
})
export type Layout = typeof Layout.Type

export const holders = ({ absent, active }: Layout): ReadonlyArray<Seat> => [...active, ...absent]

export const tiebreakerOf = ({ active, tiebreaker }: Layout): Seat | undefined =>
  active.find(({ copy }) => copy === tiebreaker) ?? active[0]

/** The node without which the store stops, if it has exactly two holders. */
export const indispensable = (layout: Layout | undefined): string | undefined =>
  layout?.active.length === 2 ? tiebreakerOf(layout)?.node : undefined

export const includes = (seats: ReadonlyArray<Seat>, copy: string | undefined): boolean =>
  seats.some((seat) => seat.copy === copy)

export const isLater = (a: Layout | undefined, b: Layout | undefined): a is Layout =>
  a !== undefined && (b === undefined || a.term > b.term || (a.term === b.term && a.id > b.id))

/** Whether two sides of a partition each began this term, as they can after a recovery that accepted a loss. */
export const areRivals = (a: Layout | undefined, b: Layout | undefined): boolean =>
  a !== undefined && a.term === b?.term && a.id !== b.id

/** Is equal for layouts that differ only in their term and their primary. */
export const signature = ({ absent, active, diverged, tiebreaker }: Layout): string => {
  const names = [active, absent, diverged].map((seats) => seats.map(({ copy, node }) => `${copy} ${node}`).sort())
  return JSON.stringify([...names, tiebreaker])
}

export const recordName = "holders"

/** The catalog tells every node that the store exists, and where. It may lag, so safety rests on the holders' files. */
export const kind: Kind.Kind<Layout> = Kind.make({
  name: "kv",
  schema: Layout,
  merge: (a, b) => isLater(a, b) ? a : b
})
