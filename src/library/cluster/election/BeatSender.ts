/** Sends the master's heartbeats to its witnesses. PURE. */
import type { Output } from "../state/ClusterMessage.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Timing from "./Timing.ts"
import type * as Topology from "./Topology.ts"
import * as Witness from "./Witness.ts"

/** Makes a heartbeat due. A master that renews its reign keeps the time of its last one, so that a lapse still counts. */
export const onNewReign = ({ beats }: ElectionState, wasMaster: boolean, now: number): void => {
  if (!wasMaster) beats.sentAt = now
  beats.nextAt = now
}

export const sendDue = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { beats, reign } = self
  if (reign === undefined || !State.isMaster(self) || now < beats.nextAt) return

  beats.lapses = countLapses(self, topology, now)
  beats.sentAt = now

  // Leases and states keep to multiples of their intervals too, so an idle master and its witnesses wake once for all.
  const interval = Timing.beatInterval(topology.active.length)
  beats.nextAt = now - now % interval + interval

  out.push({ _tag: "Beat", reign, witnesses: Witness.appoint(self, topology) })
}

/** How often this master has sent no heartbeat for so long that its witnesses may have replaced it, including now. */
export const countLapses = (self: ElectionState, { active }: Topology.Topology, now: number): number => {
  // The margin allows for a heartbeat that travels more slowly than the one before it.
  const limit = Timing.baseTimeout(self.minTimeout, active.length) - Timing.beatInterval(active.length) / 2
  // A single witness does not act on silence.
  const isLapsing = State.isMaster(self) && active.length > 2 && now - self.beats.sentAt > limit
  return self.beats.lapses + (isLapsing ? 1 : 0)
}
