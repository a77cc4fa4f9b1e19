/** Decides when a read may return a holder's last batch. The primary applies a batch last, so another holder can have one
 * that the next term drops, and whose writes then fail their conditions. PURE.
 *
 * Invariants: K4 (a read returns only what every later term continues from). */
import type * as KvLink from "../../contract/protocol/KvLink.ts"
import { type CopyState, isComplete } from "./CopyState.ts"
import type * as Layout from "./Layout.ts"
import * as Majority from "./Majority.ts"
import * as Paths from "./Paths.ts"

/** A batch that is not yet known to last. */
export interface Doubt {
  readonly sequence: number
  readonly paths: ReadonlySet<string>
}

export const affects = ({ paths }: Doubt, read: KvLink.Read): boolean => {
  if (read._tag === "Get") return paths.has(Paths.of(read.namespace, read.key))

  const prefix = Paths.of(read.namespace, read.prefix)
  return paths.values().some((path) => path.startsWith(prefix))
}

/** Whether no later term can start without one of these copies, so that a batch on all of them lasts. */
export const areNeeded = (layout: Layout.Layout, copies: ReadonlyArray<string>): boolean =>
  !Majority.count(layout, ({ copy }) => copies.includes(copy) ? "missing" : "present").hasQuorum

/** The last batch of the copy `own`. */
export interface Question {
  readonly layout: Layout.Layout
  readonly own: string
  readonly sequence: number
}

/** Whether another copy's state proves that the batch lasts. */
export const isSettledBy = ({ layout, own, sequence }: Question, witness: CopyState): boolean => {
  if (witness.layout?.id !== layout.id || witness.sequence < sequence) return false

  // The primary applies a batch, and sends the next, only once every holder has it.
  if (witness.sequence > sequence || witness.copy === layout.active[0]?.copy) return true
  return isComplete(witness) && areNeeded(layout, [own, witness.copy])
}
