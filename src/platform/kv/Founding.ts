/** Decides whether a master may create the store. Behind a partition, the other side may have done so already. PURE. */
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"

/** Each one loads the store's code to respond, so a large cluster does not ask all its nodes. */
const maxElectors = 15

/** The nodes that vote. A failed node stays among them until it is forgotten. */
export const electors = ({ members }: ClusterView): ReadonlyArray<string> =>
  members.filter(({ meta, status }) => meta !== undefined && status !== "left").map(({ id }) => id).sort()
    .slice(0, maxElectors)

/** Whether most electors have responded, or the half that has the first. */
export const mayCreate = (view: ClusterView, hasResponded: (node: string) => boolean): boolean => {
  const votes = electors(view).map(hasResponded)
  return 2 * votes.filter(Boolean).length + Number(votes[0] === true) > votes.length
}
