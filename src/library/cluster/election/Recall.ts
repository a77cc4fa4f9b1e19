/** Finds out whether a master that its witnesses replaced is still running. If so, it counts as a member again, and the
 * witnesses give later masters more time. PURE. */
import type { Run } from "../../swim/Member.ts"
import type { Output } from "../state/ClusterMessage.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Reign from "./Reign.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"
import * as Witness from "./Witness.ts"

export const onNewReign = (
  self: ElectionState,
  topology: Topology.Topology,
  { former, reign }: { readonly former: Reign.Reign | undefined; readonly reign: Reign.Reign },
  now: number
): void => {
  // A master that wins a vote against a competing master succeeds itself, and deposes no one.
  const isFailover = reign.kind === "witnessed" && Reign.isSuccessor(reign, former) && former?.bootId !== reign.bootId
  self.recall.deposed = isFailover ? former?.bootId : undefined
  self.recall.nextAt = former === undefined ? now : nextAttempt(self, topology, now)
}

/** Call with the sender of every reign. */
export const onHeard = (self: ElectionState, topology: Topology.Topology, from: Run, now: number): void => {
  if (from.bootId !== self.recall.deposed) return

  self.recall.deposed = undefined
  self.recall.nextAt = now
  Witness.onNeedlessFailover(self, topology, now)
}

/** Asks a replaced master whether it follows its successor, unless gossip suspects it. */
export const sendDue = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { recall, reign } = self
  if (reign === undefined || now < recall.nextAt) return

  const replaced = Topology.lost(topology)
  if (replaced?.member.status !== "alive") return

  recall.nextAt = nextAttempt(self, topology, now)
  out.push({ _tag: "Contest", to: State.toRun(replaced), reign })
}

/** Spreads a large cluster's calls, so that a master that was replaced for being slow gets about 100 per second. */
const nextAttempt = (self: ElectionState, topology: Topology.Topology, now: number): number =>
  now + Timing.contestInterval + Math.floor(State.draw(self) * 10 * topology.active.length)
