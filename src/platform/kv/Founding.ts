/** Decides whether a master may create the store. Behind a partition, the other side may have done so already. PURE. */
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Advice from "./Advice.ts"

/** Each one loads the store's code to respond, so a large cluster does not ask all its nodes. */
const maxElectors = 15

/** What a node knows of the others. `unheard` and `isJoining` are those of its `Trust`. */
export interface Knowledge {
  readonly view: ClusterView
  readonly unheard: ReadonlySet<string>
  readonly isJoining: () => boolean
}

/** The nodes that vote. A failed node stays among them until it is forgotten. */
export const electors = ({ unheard, view }: Knowledge): ReadonlyArray<string> => {
  const listed = view.members.filter(({ meta, status }) => meta !== undefined && status !== "left").map(({ id }) => id)
  return [...new Set([...listed, ...unheard])].sort().slice(0, maxElectors)
}

/** Explains why a side without these electors cannot tell whether the store exists. */
export const describeWait = (missing: ReadonlyArray<string>): string => {
  const names = missing.length === 0 ? "the nodes that --join names" : missing.join(", ")
  return `it is waiting for ${names}, which may have created it behind a network failure; ${Advice.toResume(names)}`
}

/** Whether most electors have responded, or the half that has the first. A saved member list may lack the latest nodes,
 * so it wins no tie, and a node that has not reached its seeds does not know the electors at all. */
export const mayCreate = (knowledge: Knowledge, hasResponded: (node: string) => boolean): boolean => {
  if (knowledge.isJoining()) return false

  const votes = electors(knowledge).map(hasResponded)
  const winsTie = votes[0] === true && knowledge.unheard.size === 0
  return 2 * votes.filter(Boolean).length + Number(winsTie) > votes.length
}
