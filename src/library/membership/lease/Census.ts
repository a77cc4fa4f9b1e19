/** Indexes the member list for a lease's candidates. PURE. */
import { type BootId, isActive, type Member } from "../../swim/Member.ts"
import * as Electorate from "./Electorate.ts"

/** Bounds the members that a candidate asks. */
const maxElders = 16

/** What has become of a voter's process. It is `replaced` if its member has restarted, and `unknown` if gossip has never
 * mentioned the member, or no longer does. */
export type Fate =
  | { readonly _tag: "listed" | "left" | "replaced"; readonly member: Member }
  | { readonly _tag: "unknown"; readonly member?: undefined }

export class Census {
  /** The oldest members that have not left, including failed ones. They found a lease, and hear of each electorate. */
  readonly elders: ReadonlyArray<Member>
  readonly #byHash: ReadonlyMap<number, Member>

  constructor(members: ReadonlyArray<Member>) {
    this.#byHash = new Map(members.map((member) => [Electorate.hashOf(member.id), member]))

    const byAge = members.filter(({ status }) => status !== "left")
      .sort((a, b) => a.startedAt - b.startedAt || (a.id < b.id ? -1 : 1))
    // Failed members must not crowd out the ones that could vote.
    const active = new Set(byAge.filter(({ status }) => isActive(status)).slice(0, maxElders))
    this.elders = byAge.filter((member, rank) => rank < maxElders || active.has(member))
  }

  fateOf([hash, bootId]: Electorate.Seat): Fate {
    const member = this.#byHash.get(hash)
    if (member === undefined) return { _tag: "unknown" }
    if (member.bootId !== bootId) return { _tag: "replaced", member }
    return { _tag: member.status === "left" ? "left" : "listed", member }
  }

  isListed(id: Member["id"], bootId: BootId): boolean {
    return this.fateOf(Electorate.seatOf({ id, bootId }))._tag === "listed"
  }
}
