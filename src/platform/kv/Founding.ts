/** Decides whether a master may create the store. Behind a partition, the other side may have done so already. PURE. */
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Advice from "./Advice.ts"

/** Each one loads the store's code to respond, so a large cluster does not ask all its nodes. */
const maxElectors = 15

/** The nodes that vote. A failed node stays among them until it is forgotten. */
export const electors = ({ members }: ClusterView): ReadonlyArray<string> =>
  members.filter(({ meta, status }) => meta !== undefined && status !== "left").map(({ id }) => id).sort()
    .slice(0, maxElectors)

/** Explains why a side without these electors cannot tell whether the store exists. */
export const describeWait = (missing: ReadonlyArray<string>): string => {
  const names = missing.join(", ")
  return `it is waiting for ${names}, which may have created it behind a network failure; ${Advice.toResume(names)}`
}

/** Whether most electors have responded, or the half that has the first. */
export const mayCreate = (view: ClusterView, hasResponded: (node: string) => boolean): boolean => {
  const votes = electors(view).map(hasResponded)
  return 2 * votes.filter(Boolean).length + Number(votes[0] === true) > votes.length
}
