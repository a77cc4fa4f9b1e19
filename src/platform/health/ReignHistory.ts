/** Tracks recent changes of master, and their causes, by comparing a node's successive cluster views. PURE.
 *
 * Invariants: M5 (at most `maxReigns` entries are kept). */
import * as Reign from "../../library/cluster/election/Reign.ts"
import type * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import type * as Schemas from "../api/Schemas.ts"

export const maxReigns = 20

export interface ReignHistory {
  /** Newest first. */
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

/** Adds an entry if `view`, observed at time `at`, has a new reign. */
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
