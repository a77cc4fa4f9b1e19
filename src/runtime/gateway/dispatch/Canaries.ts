/** Decides which calls go to canary nodes during a Shoal upgrade. PURE.
 *
 * Invariants: D5 (once an affinity key is routed to the canaries, it stays there as their traffic share grows). */
import type * as Link from "../../../contract/protocol/Link.ts"
import { hash } from "../../../library/swim/TextHash.ts"
import type { Local } from "./DispatchState.ts"

export interface Canaries {
  readonly config: Link.Canaries
  /** The canary nodes that receive calls. */
  readonly nodes: ReadonlySet<string>
  /** True if this node is a canary, in which case it does not split its own traffic. */
  readonly isHere: boolean
  /** True in a rollback, when no other node may run a call, even if that costs a cold start. */
  readonly isExclusive: boolean
  /** Whether normal routing must skip a node. */
  readonly avoids: (id: string) => boolean
  /** Statistics keys for the baseline (`former`) and the canaries (`next`). */
  readonly former: string | undefined
  readonly next: string | undefined
  /** Each call adds the canaries' traffic share, in basis points, to this counter. When it reaches 10,000, the call
   * goes to the canaries and 10,000 is subtracted. */
  owed: number
}

export const whole = 10_000

const none = () => false

export const make = (
  config: Link.Canaries,
  { members, self }: { readonly members: ReadonlyArray<Link.Member>; readonly self: string }
): Canaries => {
  const { isPromoted, nodes, release, share, stage } = config
  const all = new Set([...nodes, ...members.filter((member) => member.release === release).map(({ id }) => id)])
  const isHere = all.has(self)
  return {
    config,
    nodes: isPromoted ? all : new Set(nodes),
    isHere,
    isExclusive: share === whole,
    avoids: isHere
      ? share < whole ? none : (id) => !all.has(id)
      : isPromoted
      ? none
      : (id) => all.has(id),
    former: stage && `${stage}/former`,
    next: stage && `${stage}/next`,
    owed: 0
  }
}

/** Decides whether a call prefers the canaries. Once the release is promoted, so does every call that has no local
 * instance. A warm instance on another node still wins over a cold start on a canary. */
export const takes = (self: Canaries, key: string | undefined, local: () => Local): boolean => {
  const { isPromoted, release, share } = self.config
  if (self.isHere) return false
  if (key === undefined ? isOwed(self, share) : hash(`${release} ${key}`) % whole < share) return true
  return isPromoted && local() === "none"
}

const isOwed = (self: Canaries, share: number): boolean => {
  self.owed += share
  if (self.owed < whole) return false
  self.owed -= whole
  return true
}

/** Ranks the canaries by rendezvous hash and picks the less loaded of the top two. Using only two nodes per version
 * limits cold starts. `load` returns -1 for an unavailable node. */
export const pick = (
  { nodes }: Canaries,
  version: string,
  { load, tried }: { readonly load: (id: string) => number; readonly tried: ReadonlyArray<string> }
): string | undefined => {
  const usable = [...nodes].filter((id) => !tried.includes(id) && load(id) >= 0)
  const ranked = usable.map((id) => ({ id, rank: hash(`${id} ${version}`) })).sort((a, b) => b.rank - a.rank)
  const [first, second] = ranked
  if (first === undefined || second === undefined) return first?.id
  return load(second.id) < load(first.id) ? second.id : first.id
}
