/** Reads what a state needs to know from the cluster manager's state. PURE. */
import * as BeatSender from "../cluster/election/BeatSender.ts"
import * as Timing from "../cluster/election/Timing.ts"
import * as Topology from "../cluster/election/Topology.ts"
import * as HandoverDriver from "../cluster/handover/HandoverDriver.ts"
import type { ClusterState } from "../cluster/state/ClusterState.ts"
import type { BootId, Run } from "../swim/Member.ts"
import type { View } from "./Duty.ts"

/** Whether `node` started after `other`, on another release. */
const supersedes = (node: Topology.Node, other: Topology.Node): boolean =>
  node.meta?.release !== other.meta?.release && node.startedAt > other.startedAt

/** Whether a member would be master or a replica if only its release were running, and an older one holds those roles. */
const isStandby = (topology: Topology.Topology, self: Run): boolean => {
  const own = topology.nodes.get(self.id)
  const keepers = Topology.keepers(topology)
  if (own === undefined || !keepers.some((keeper) => supersedes(own, keeper))) return false
  return topology.active.filter(({ meta }) => meta?.release === own.meta?.release).indexOf(own) < keepers.length
}

/** The options that call for copies on workers. */
export interface Placement {
  readonly spreadBy: string | undefined
}

/** The workers that hold a copy, so that the copies cover as many values of the tag `spreadBy` as the master and replicas
 * could. */
const extraHolders = (topology: Topology.Topology, { spreadBy }: Placement): ReadonlyArray<Topology.Node> => {
  if (spreadBy === undefined) return []
  const { workers } = topology.assignment
  const extra: Array<Topology.Node> = []
  const keepers = Topology.keepers(topology)
  const covered = new Set(keepers.flatMap(({ meta }) => meta?.tags[spreadBy] ?? []))
  for (const worker of workers) {
    if (covered.size >= keepers.length) break
    const value = worker.meta?.tags[spreadBy]
    if (value === undefined || covered.has(value)) continue
    covered.add(value)
    extra.push(worker)
  }
  return extra
}

/** How long a write may be held up before its master could have been replaced, in milliseconds. It ignores a raised
 * timeout, because gossip can replace a master sooner than that. */
export const maxDelay = ({ topology: { active } }: ClusterState): number =>
  Timing.baseTimeout(0, active.length) - Timing.beatInterval(active.length)

export const replicas = ({ topology }: ClusterState): ReadonlyArray<Run> => topology.assignment.replicas

export const lapses = ({ election, topology }: ClusterState, now: number): number =>
  BeatSender.countLapses(election, topology, now)

/** The part of a view that changes only with the roles, and its inputs. */
export interface Layout extends Placement, Pick<View, "isStandby" | "replicas"> {
  readonly assignment: Topology.Topology["assignment"]
}

/** Returns `last` if it still applies, because every tick needs a view. */
export const layoutOf = ({ self, topology }: ClusterState, placement: Placement, last?: Layout): Layout => {
  const { assignment } = topology
  if (last?.assignment === assignment && last.spreadBy === placement.spreadBy) return last

  return {
    assignment,
    spreadBy: placement.spreadBy,
    isStandby: isStandby(topology, self) || extraHolders(topology, placement).some(({ id }) => id === self.id),
    replicas: Topology.replicasOf(topology, self.id)
  }
}

export const viewOf = (
  { election, role, self, handover, topology }: ClusterState,
  layout: Layout,
  now: number
): View => ({
  self,
  reign: election.reign,
  tenure: election.masterSince,
  rival: election.rival,
  lapses: BeatSender.countLapses(election, topology, now),
  followsMaster: role === "replica" || HandoverDriver.isFollowing(handover),
  isStandby: layout.isStandby,
  replicas: layout.replicas
})

/** The other members that a master asks about their copies. Those in `also` count even if they have left or failed. */
export const others = ({ self, topology }: ClusterState, also: ReadonlySet<BootId | undefined>): ReadonlyArray<Run> => {
  const trusted = new Set(topology.trusted)
  return [...topology.nodes.values()].filter((node) =>
    node.id !== self.id && (trusted.has(node) || also.has(node.bootId))
  )
}

/** Whether every other member has left. One that has failed may only be cut off. */
export const isLast = ({ self, topology }: ClusterState): boolean =>
  topology.nodes.values().every(({ id, member }) => id === self.id || member.status === "left")

/** The members that could take over a stopping member's copy, best first: eligible ones, on a newer release, by rank. */
export const heirs = ({ self, topology }: ClusterState): ReadonlyArray<Topology.Node> => {
  const own = topology.nodes.get(self.id)
  const score = (node: Topology.Node) => 2 * Number(node.eligible) + Number(own !== undefined && supersedes(node, own))
  return topology.trusted.filter(({ id }) => id !== self.id).sort((a, b) => score(b) - score(a))
}

/** Updates the set of members that may hold a copy. A member stays in it when it fails, and until it leaves, restarts or
 * is forgotten. A master adds none, because its replicas have only what it gave them. */
export const keepers = (
  { role, self, topology }: ClusterState,
  placement: Placement,
  known: ReadonlyArray<Run>
): ReadonlyArray<Run> => {
  const current = role === "master" || topology.assignment.master === undefined
    ? []
    : [...Topology.keepers(topology), ...extraHolders(topology, placement)]
  const byBoot = new Map([...known, ...current].map(({ bootId, id }) => [bootId, { bootId, id }]))
  return [...byBoot.values()].filter(({ bootId, id }) => {
    const node = topology.nodes.get(id)
    return id !== self.id && node?.bootId === bootId && node.meta !== undefined && node.member.status !== "left"
  })
}
