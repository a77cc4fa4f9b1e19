/** Indexes the member list for a lease's candidates. PURE. */
import { type BootId, isActive, type Member, type Run } from "../../swim/Member.ts"
import * as Electorate from "./Electorate.ts"

/** Bounds the members that a candidate asks. */
const maxElders = 16

/** What has become of a voter's process. It is `replaced` if its member has restarted, and `unknown` if gossip has never
 * mentioned the member, or no longer does. An operator can declare an unknown voter `forgotten`. */
export type Fate =
  | { readonly _tag: "listed" | "left" | "replaced"; readonly member: Member }
  | { readonly _tag: "unknown" | "forgotten"; readonly member?: undefined }

/** Whether a voter will never vote again. */
export const isGone = ({ _tag }: Fate): boolean => _tag === "left" || _tag === "replaced" || _tag === "forgotten"

export class Census {
  /** The oldest members that have not left, including failed ones. They found a lease, and hear of each electorate. */
  readonly elders: ReadonlyArray<Member>
  readonly #byHash: ReadonlyMap<number, Member>
  /** A master asks for these whenever its state changes. */
  readonly #voters = new WeakMap<Electorate.Known, ReadonlyArray<Run>>()
  readonly #forgotten: ReadonlySet<number>

  constructor(members: ReadonlyArray<Member>, forgotten: ReadonlySet<number> = new Set()) {
    this.#forgotten = forgotten
    this.#byHash = new Map(members.map((member) => [Electorate.hashOf(member.id), member]))

    const byAge = members.filter(({ status }) => status !== "left")
      .sort((a, b) => a.startedAt - b.startedAt || (a.id < b.id ? -1 : 1))
    // Failed members must not crowd out the ones that could vote.
    const active = new Set(byAge.filter(({ status }) => isActive(status)).slice(0, maxElders))
    this.elders = byAge.filter((member, rank) => rank < maxElders || active.has(member))
  }

  fateOf([hash, bootId]: Electorate.Seat): Fate {
    const member = this.#byHash.get(hash)
    if (member === undefined) return { _tag: this.#forgotten.has(bootId) ? "forgotten" : "unknown" }
    if (member.bootId !== bootId) return { _tag: "replaced", member }
    return { _tag: member.status === "left" ? "left" : "listed", member }
  }

  /** The other voters of every electorate. One that gossip does not list cannot be asked, so it never confirms a write. */
  votersOf(known: Electorate.Known, self: Run): ReadonlyArray<Run> {
    return this.#voters.getOrInsertComputed(known, () => {
      const seats = new Map(Electorate.seats(known).map((seat) => [seat[1], seat]))
      seats.delete(self.bootId)
      return [...seats].map(([bootId, seat]) => ({ id: this.fateOf(seat).member?.id ?? self.id, bootId }))
    })
  }

  isListed(id: Member["id"], bootId: BootId): boolean {
    return this.fateOf(Electorate.seatOf({ id, bootId }))._tag === "listed"
  }
}
