/** Decides whether some members' votes are enough for a lease that follows the membership. PURE.
 *
 * Invariants: L1 (two leaders never run at once). */
import * as Majority from "../../swim/Majority.ts"
import type { Member, MemberId } from "../../swim/Member.ts"
import { type Census, isGone } from "./Census.ts"
import * as Electorate from "./Electorate.ts"

export interface Situation {
  readonly known: Electorate.Known
  readonly census: Census
  /** The elders that can vote. A member on 0.11.0 cannot. */
  readonly elders: ReadonlyArray<Member>
  /** False while this member may have restarted, and have yet to meet its earlier cluster. */
  readonly mayFound: boolean
  /** Whether the voters hold the only copies of some data. */
  readonly guardsData: boolean
  readonly isLossAccepted: boolean
}

type IsPresent = (member: MemberId) => boolean

/** Without an electorate, the elders decide. Every running one must answer, because it may know of an electorate. */
const founds = ({ elders, mayFound }: Situation, isPresent: IsPresent): boolean => {
  const present = elders.filter(({ id }) => isPresent(id))
  const isAwaited = elders.some(({ id, status }) => status === "alive" && !isPresent(id))
  const count = { present: present.length, missing: elders.length - present.length, winsTie: present[0] === elders[0] }
  return mayFound && !isAwaited && present.length > 0 && Majority.holds(count)
}

/** A voter that is gone counts against the majority, because it may have voted for an electorate that only it knew. */
const hasMajority = (
  { census, guardsData }: Situation,
  seats: ReadonlyArray<Electorate.Seat>,
  isPresent: IsPresent
) => {
  const fates = seats.map((seat) => census.fateOf(seat))
  const present = fates.filter((fate) => fate._tag === "listed" && isPresent(fate.member.id))
  const gone = fates.filter(isGone)

  // With data, a half never goes on while the other may be running. Then the half that is gone cannot have gone on
  // either, so the survivors are known to have every write.
  const winsTie = guardsData ? present.length + gone.length === fates.length : present[0] === fates[0]
  return Majority.holds({ present: present.length, missing: fates.length - present.length, winsTie })
}

/** The voters that restarted, if the others cannot prove that they have the latest data. */
export const lost = (situation: Situation): ReadonlyArray<Member> =>
  !situation.guardsData || situation.isLossAccepted ? [] : Electorate.all(situation.known).flatMap(({ seats }) => {
    const fates = seats.map((seat) => situation.census.fateOf(seat))
    const isOutvoted = 2 * fates.filter(isGone).length > fates.length
    return isOutvoted ? fates.flatMap((fate) => fate._tag === "replaced" ? [fate.member] : []) : []
  })

/** Once most voters are gone, any member might hold the lease, so all of them must answer. */
const startsOver = (situation: Situation, seats: ReadonlyArray<Electorate.Seat>, isPresent: IsPresent): boolean =>
  seats.map((seat) => situation.census.fateOf(seat))
    .every((fate) => isGone(fate) || (fate.member !== undefined && isPresent(fate.member.id))) &&
  situation.elders.every(({ id }) => isPresent(id)) && lost(situation).length === 0

/** How the votes suffice. Only a lease that is `continued` comes with a voter that has everything before it. */
export type Basis = "continued" | "founded" | "restarted"

export const decide = (situation: Situation, isPresent: IsPresent): Basis | undefined => {
  const { known } = situation
  const seated = Electorate.all(known).filter(({ seats }) => seats.length > 0)
  const lacking = seated.filter(({ seats }) => !hasMajority(situation, seats, isPresent))
  if (!lacking.every(({ seats }) => startsOver(situation, seats, isPresent))) return undefined

  const isFounded = known.current !== null && seated.length === Electorate.all(known).length
  if (!isFounded && !founds(situation, isPresent)) return undefined
  if (lacking.length > 0) return "restarted"
  return isFounded ? "continued" : "founded"
}

/** The members whose votes could matter. */
export const voters = (situation: Situation): ReadonlyArray<Member> => {
  const { census, elders, known } = situation
  const fates = Electorate.seats(known).map((seat) => census.fateOf(seat))
  const listed = fates.flatMap((fate) => fate._tag === "listed" ? [fate.member] : [])
  const isEnough = decide(situation, (id) => listed.some((member) => member.id === id)) === "continued"
  return [...new Set(isEnough ? listed : [...listed, ...elders])]
}
