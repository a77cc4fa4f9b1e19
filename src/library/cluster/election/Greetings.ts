/** Keeps the connections open that a failover uses, so that it does not wait for handshakes. PURE. */
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Output } from "../state/ClusterMessage.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import type * as Reign from "./Reign.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"

/** The keepalive interval, in milliseconds. An idle connection closes after 60 s. */
const interval = 30_000
/** The number of nodes that stay connected to the master's likely successor, unless there are more witnesses. */
const maxGreeted = 16

export const onNewReign = ({ greetings }: ElectionState, now: number): void => {
  greetings.nextAt = now + Timing.settleTime
  greetings.until = greetings.nextAt
}

/** Whether this node follows an active master, and so has a failover to prepare for. */
export const areNeeded = (self: ElectionState, topology: Topology.Topology): boolean =>
  self.reign !== undefined && !State.isMaster(self) && Topology.isActive(topology, self.reign)

export const sendDue = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { greetings, reign } = self
  if (reign === undefined || !areNeeded(self, topology)) return

  // A change of members may call for other connections.
  if (greetings.revision !== topology.revision) {
    greetings.revision = topology.revision
    greetings.nextAt = Math.min(greetings.nextAt, now + Timing.settleTime)
  }
  if (now < greetings.nextAt) return

  if (now >= greetings.until) {
    greetings.runs.clear()
    greetings.until = now + interval
  }
  greetings.nextAt = greetings.until

  const to = peersOf(self, topology, reign).filter(({ bootId }) => !greetings.runs.has(bootId))
  for (const { bootId } of to) greetings.runs.add(bootId)
  if (to.length > 0) out.push({ _tag: "Greet", to, reign })
}

/** Witnesses stay connected to each other, and the likely successor to the oldest nodes. */
const peersOf = (self: ElectionState, topology: Topology.Topology, reign: Reign.Reign): ReadonlyArray<Run> => {
  const own = self.self.id
  const witnesses = self.witnessing.ids
  const oldest = topology.active.filter(({ id }) => id !== reign.id).slice(0, Math.max(maxGreeted, witnesses.length))
  if (!oldest.some(({ id }) => id === own)) return []

  const heir = State.successors(self, topology)[0]?.id
  const needsConnection = (id: MemberId): boolean =>
    id === heir || own === heir || (witnesses.includes(own) && witnesses.includes(id))
  return oldest.filter(({ id }) => id !== own && needsConnection(id)).map(State.toRun)
}
