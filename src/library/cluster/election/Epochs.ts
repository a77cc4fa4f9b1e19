/** Tracks the epochs that this node has seen, saved and voted in. PURE.
 *
 * Invariants: R2 (the reign never decreases, so each claim needs an epoch above every known one). */
import type { Run } from "../../swim/Member.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Reign from "./Reign.ts"

/** Takes note of an epoch from elsewhere. One at the limit is ignored, because no claim could ever exceed it. */
export const observe = (self: ElectionState, epoch: number): void => {
  if (Number.isSafeInteger(epoch) && epoch < Reign.limit - 1) use(self, epoch)
}

/** Takes note of the epoch of an accepted reign, or of this node's claim. */
export const use = ({ epochs }: ElectionState, epoch: number): void => {
  epochs.highest = Math.max(epochs.highest, epoch)
}

/** Records that an epoch is on disk. */
export const reserve = ({ epochs }: ElectionState, epoch: number): void => {
  epochs.reserved = Math.max(epochs.reserved, epoch)
}

export const recordVote = (self: ElectionState, epoch: number, claimant: Run): void => {
  self.epochs.vote = { epoch, run: State.toRun(claimant) }
  observe(self, epoch)
}

/** Returns an epoch higher than any that this node has seen, saved or voted in. */
export const next = ({ epochs, pending }: ElectionState): number =>
  1 + Math.max(epochs.highest, pending?.reign.epoch ?? 0, epochs.vote?.epoch ?? 0)
