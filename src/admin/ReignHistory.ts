/** The last masters as a node saw them, and why one followed the other. PURE.
 *
 * Boundary: `cluster` decides who reigns; this only reads views, in their order. Invariants: M5 (`maxReigns`). */
import type * as ClusterView from "../cluster/state/ClusterView.ts"
import * as Reign from "../cluster/state/Reign.ts"
import type * as Schemas from "./Schemas.ts"

export const maxReigns = 20

export interface ReignHistory {
  /** The newest first. */
  readonly list: ReadonlyArray<Schemas.Reign>
  readonly reign: Reign.Reign | undefined
}

export const empty: ReignHistory = { list: [], reign: undefined }

const causeOf = (
  former: Reign.Reign | undefined,
  { lost, members, reign, self }: ClusterView.ClusterView
): Schemas.Reign["cause"] => {
  if (former === undefined) return reign?.predecessor === undefined && reign?.id === self ? "first" : "joined"
  if (reign?.kind === "granted") return "handover"
  const member = members.find(({ id }) => id === former.id)
  if (member?.status === "left") return "left"
  if (former.id === lost || member === undefined || member.status !== "alive") return "failed"
  return member.bootId === former.bootId ? "met" : "restarted"
}

/** With what a view tells; `at` is when it came. */
export const follow = (self: ReignHistory, view: ClusterView.ClusterView, at: number): ReignHistory => {
  const { reign } = view
  if (reign === undefined || Reign.equals(self.reign, reign)) return self
  const { epoch, id } = reign
  const next: Schemas.Reign = {
    epoch,
    master: id,
    at,
    former: self.reign?.id ?? null,
    cause: causeOf(self.reign, view)
  }
  return { list: [next, ...self.list].slice(0, maxReigns), reign }
}
