/** Which calls run on the nodes of another release of Shoal, while a part of all calls tries that. PURE.
 *
 * Boundary: the cluster's record says which nodes those are and how many calls they get. Which of them can be used now, and how busy it is,
 * comes in with each question.
 * Invariants: D5 (a key that reached the next release stays there while the share grows). */
import type * as Link from "../../functions/protocol/Link.ts"
import { hash } from "../../swim/TextHash.ts"
import type { Local } from "./DispatchState.ts"

export interface Canaries {
  readonly told: Link.Canaries
  /** Those that get calls. */
  readonly nodes: ReadonlySet<string>
  /** This node has that release: calls that come here are not divided. */
  readonly isHere: boolean
  /** Whether calls that are not for the other release keep away from a node. */
  readonly avoids: (id: string) => boolean
  /** under what the calls of both sides are counted */
  readonly former: string | undefined
  readonly next: string | undefined
  /** ten-thousandths of a call that they are owed */
  owed: number
}

export const whole = 10_000

const none = () => false

export const make = (
  told: Link.Canaries,
  { members, self }: { readonly members: ReadonlyArray<Link.Member>; readonly self: string }
): Canaries => {
  const { isPromoted, nodes, release, share, stage } = told
  const all = new Set([...nodes, ...members.filter((member) => member.release === release).map(({ id }) => id)])
  const isHere = all.has(self)
  return {
    told,
    nodes: isPromoted ? all : new Set(nodes),
    isHere,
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

/** Whether a call is for them. Where all nodes are to have their release, functions that would begin on another one begin there. */
export const takes = (self: Canaries, key: string | undefined, local: () => Local): boolean => {
  const { isPromoted, release, share } = self.told
  if (self.isHere) return false
  if (key === undefined ? isOwed(self, share) : hash(`${release} ${key}`) % whole < share) return true
  if (!isPromoted) return false
  const state = local()
  return state === "none" || state === "grow"
}

const isOwed = (self: Canaries, share: number): boolean => {
  self.owed += share
  if (self.owed < whole) return false
  self.owed -= whole
  return true
}

/** The node for a call of a version: of the two that come first for it, the one with less to do, so that each function begins on few of
 * them. `load` is -1 for a node that cannot be used now. */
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
