/** The voters of a lease that follows the membership, and what a member knows about them. PURE.
 *
 * This is dynamic voting. Only the holder changes the voters, with a majority of the last electorate and of each one that
 * was proposed since. Any two such majorities share a voter, which tells the later candidate of the change. A voter is one
 * process, so a restart forgets no promise. */
import * as Schema from "effect/Schema"
import type { MemberId, Run } from "../../swim/Member.ts"
import * as TextHash from "../../swim/TextHash.ts"

/** The hash of its name, which keeps messages short, and its boot ID. */
export const Seat = Schema.Tuple([Schema.Finite, Schema.Finite])
export type Seat = typeof Seat.Type

export const Electorate = Schema.Struct({
  /** The fence of the term that founded the lease. */
  origin: Schema.Finite,
  /** The fence of the term that proposed it, and its number within that term. */
  fence: Schema.Finite,
  serial: Schema.Finite,
  /** The first one decides a tie. A voter that has retired is removed. */
  seats: Schema.Array(Seat)
})
export type Electorate = typeof Electorate.Type

export const Known = Schema.Struct({
  current: Schema.NullOr(Electorate),
  /** The later ones, in order, any of which may have taken effect. */
  proposed: Schema.Array(Electorate)
})
export type Known = typeof Known.Type

export const unknown: Known = { current: null, proposed: [] }

export const hashOf = (name: MemberId): number => TextHash.hash(name)

export const seatOf = ({ bootId, id }: Run): Seat => [hashOf(id), bootId]

export const all = ({ current, proposed }: Known): ReadonlyArray<Electorate> =>
  current === null ? proposed : [current, ...proposed]

export const seats = (known: Known): ReadonlyArray<Seat> => all(known).flatMap((each) => each.seats)

const signatures = new WeakMap<Known, string>()

const sign = (known: Known): string =>
  JSON.stringify([known.current === null, all(known).map(({ fence, seats, serial }) => [fence, serial, seats])])

/** Equal for equal knowledge. */
export const signature = (known: Known): string => signatures.getOrInsertComputed(known, sign)

export const compare = (a: Electorate, b: Electorate): number => a.fence - b.fence || a.serial - b.serial

export const merge = (a: Known, b: Known): Known => {
  const versions = [...all(a), ...all(b)].sort(compare)
  const withoutRetired = (electorate: Electorate): Electorate => {
    const same = versions.filter((each) => compare(each, electorate) === 0)
    const isSeated = ([, bootId]: Seat): boolean => same.every((each) => each.seats.some(([, run]) => run === bootId))
    return { ...electorate, seats: electorate.seats.filter(isSeated) }
  }

  const current = [a.current, b.current].filter((each) => each !== null).sort(compare).at(-1)
  const proposed = versions.filter((each, at) => {
    const before = versions[at - 1]
    const isRepeated = before !== undefined && compare(before, each) === 0
    return !isRepeated && (current === undefined || compare(each, current) > 0)
  })
  return { current: current === undefined ? null : withoutRetired(current), proposed: proposed.map(withoutRetired) }
}

/** Removes a voter that will never vote again, and that has voted for nothing beyond `known`. */
export const retire = ({ current, proposed }: Known, bootId: number): Known => {
  const without = (each: Electorate): Electorate => ({ ...each, seats: each.seats.filter(([, run]) => run !== bootId) })
  return { current: current && without(current), proposed: proposed.map(without) }
}
