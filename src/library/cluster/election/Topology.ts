/** Tracks members with their decoded metadata, rank and role. Membership-only nodes have no role or vote. PURE. */
import {
  compareState,
  isActive as isActiveStatus,
  type Member,
  type MemberId,
  type Run,
  sameAddress,
  sameBytes
} from "../../swim/Member.ts"
import type { MemberView } from "../state/ClusterView.ts"
import * as NodeMeta from "../state/NodeMeta.ts"
import * as Rendezvous from "../state/Rendezvous.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"

export interface Node extends Role.Ranked {
  readonly member: Member
  readonly meta: NodeMeta.NodeMeta | undefined
  /** Set once the member has changed or been forgotten. */
  isObsolete: boolean
}

export interface Topology {
  /** Returns undefined for a membership-only node. */
  readonly readMeta: (bytes: Uint8Array, startedAt: number) => NodeMeta.NodeMeta | undefined
  readonly nodes: Map<MemberId, Node>
  /** The nodes that were stored since the last `refresh`. */
  readonly added: Array<Node>
  /** Alive and suspect nodes with valid metadata, in rank order. */
  active: ReadonlyArray<Node>
  /** The active nodes, excluding a former master that witnesses found unreachable. */
  trusted: ReadonlyArray<Node>
  size: Role.Size
  assignment: Role.Assignment<Node>
  /** Incremented whenever ranks are recomputed. */
  revision: number
  stale: boolean
  reign: Reign.Reign | undefined
  /** If the witnesses voted to replace the previous master, it counts as `replaced` until this time. */
  shunUntil: number
  /** Whether that master follows the current reign. Until it does, or until `shunUntil`, it is not `trusted`. */
  isReadmitted: boolean
}

/** How long a failed master is barred from becoming a replica, in milliseconds. This gives gossip time to declare it
 * dead. See also `readmit`. */
const shunFor = 30_000
/** How many replicas a member tries, starting with its own. */
const maxReplicas = 3

export const make = (readMeta: Topology["readMeta"] = NodeMeta.decode): Topology => ({
  readMeta,
  nodes: new Map(),
  added: [],
  active: [],
  trusted: [],
  size: Role.initialSize,
  assignment: { master: undefined, replicas: [], workers: [] },
  revision: 0,
  stale: true,
  reign: undefined,
  shunUntil: Number.NEGATIVE_INFINITY,
  isReadmitted: false
})

const isUp = (node: Node): boolean => isActiveStatus(node.member.status)

const toNode = ({ readMeta }: Topology, member: Member, known: Node | undefined): Node => {
  const sameRun = known !== undefined && known.bootId === member.bootId
  const isSame = sameRun && sameBytes(known.member.meta, member.meta)
  const meta = isSame ? known.meta : readMeta(member.meta, member.startedAt)
  return {
    id: member.id,
    bootId: member.bootId,
    startedAt: member.startedAt,
    eligible: meta !== undefined && meta.eligible && new TextEncoder().encode(member.id).length <= Reign.maxIdBytes,
    member,
    meta,
    isObsolete: false
  }
}

/** Updates one member. Call `refresh` afterward. */
export const update = (self: Topology, member: Member): void => {
  const known = self.nodes.get(member.id)
  const node = toNode(self, member, known)
  if (known !== undefined) known.isObsolete = true
  self.nodes.set(member.id, node)
  self.added.push(node)
  self.stale = true
}

/** Removes a process that is no longer in the member list. */
export const forget = (self: Topology, run: Run): void => {
  const node = self.nodes.get(run.id)
  if (node?.bootId !== run.bootId) return
  node.isObsolete = true
  self.nodes.delete(run.id)
  self.stale = true
}

const isKnown = (self: Topology, member: Member): boolean => {
  const known = self.nodes.get(member.id)?.member
  return known?.bootId === member.bootId && known.startedAt === member.startedAt &&
    compareState(known, member) === 0 && sameAddress(known.address, member.address) &&
    sameBytes(known.meta, member.meta)
}

/** Replaces all members with a snapshot. */
export const replace = (self: Topology, members: ReadonlyArray<Member>): void => {
  const ids = new Set(members.map(({ id }) => id))
  for (const node of self.nodes.values()) if (!ids.has(node.id)) forget(self, node)
  // After a long partition, every member that returns causes a snapshot, in which almost nothing has changed.
  for (const member of members) if (!isKnown(self, member)) update(self, member)
  self.stale = true
}

/** Recomputes ranks and roles if needed. Returns whether the roles or the result of `lost` changed. */
export const refresh = (self: Topology, reign: Reign.Reign | undefined, now: number): boolean => {
  if (!self.stale && self.reign === reign && now < nextChange(self, Number.NEGATIVE_INFINITY)) return false
  if (self.reign !== reign) {
    const replaced = reign?.kind === "witnessed" && reign.predecessor !== undefined &&
      reign.predecessor.bootId !== reign.bootId
    self.shunUntil = replaced ? now + shunFor : now
    self.isReadmitted = false
  }
  const lostBefore = lost(self)
  self.stale = false
  self.reign = reign
  self.revision++
  // Starting from the previous order makes the sort take linear time.
  const candidates = self.active.concat(self.added.splice(0))
  const active = candidates.filter((node) => !node.isObsolete && isUp(node) && node.meta !== undefined)
  self.active = active.sort(Role.compareRank)
  self.size = Role.resize(self.size, active.length, now)
  const before = self.assignment
  const k = Math.min(self.size.k, Math.max(0, active.length - 1))
  const shunned = now < self.shunUntil ? reign?.predecessor?.bootId : undefined
  if (shunned === undefined) self.shunUntil = Number.NEGATIVE_INFINITY
  self.trusted = shunned === undefined || self.isReadmitted
    ? self.active
    : self.active.filter((node) => node.bootId !== shunned)
  self.assignment = Role.assign(self.trusted, reign, k)
  return lostBefore?.bootId !== lost(self)?.bootId ||
    before.master?.id !== self.assignment.master?.id ||
    before.master?.bootId !== self.assignment.master?.bootId ||
    before.replicas.length !== self.assignment.replicas.length ||
    before.replicas.some((node, i) => {
      const after = self.assignment.replicas[i]
      return after?.id !== node.id || after.bootId !== node.bootId
    })
}

/** Returns when a timeout will next affect the roles. */
export const nextChange = (self: Topology, now: number): number => {
  const shrinkAt = self.size.smallerSince === undefined
    ? Number.POSITIVE_INFINITY
    : self.size.smallerSince + Role.shrinkAfter
  const shunUntil = self.shunUntil > now ? self.shunUntil : Number.POSITIVE_INFINITY
  return Math.min(shrinkAt, shunUntil)
}

/** Returns the node if its boot ID matches and it is alive or suspect. */
export const activeRun = (self: Topology, run: Run): Node | undefined => {
  const node = self.nodes.get(run.id)
  return node !== undefined && node.bootId === run.bootId && isUp(node) ? node : undefined
}

export const isActive = (self: Topology, run: Run): boolean => activeRun(self, run) !== undefined

/** Unlike `isActive`, excludes suspect nodes. */
export const isAlive = (self: Topology, run: Run): boolean => activeRun(self, run)?.member.status === "alive"

/** Whether gossip reports this process as dead, as opposed to having left. */
export const isReportedDead = (self: Topology, run: Run): boolean => {
  const node = self.nodes.get(run.id)
  return node?.bootId === run.bootId && node.member.status === "dead"
}

/** Returns the previous master if the witnesses found it unreachable but gossip still considers it active. */
export const lost = (self: Topology): Node | undefined =>
  self.trusted === self.active ? undefined : self.active.find((node) => !self.trusted.includes(node))

/** Trusts the previous master again, because it is running and follows the current reign. Call `refresh` afterward. */
export const readmit = (self: Topology, run: Run): void => {
  if (lost(self)?.bootId !== run.bootId) return
  self.isReadmitted = self.stale = true
}

/** The master that was recently replaced for its silence. Even if it is trusted again, it is no witness and is last in
 * line for a failover, or slow nodes would keep replacing each other. */
export const replaced = ({ reign, shunUntil }: Topology): Run["bootId"] | undefined =>
  shunUntil === Number.NEGATIVE_INFINITY ? undefined : reign?.predecessor?.bootId

/** The trusted nodes, in the order in which they would succeed a master that fails. */
export const succession = (self: Topology): ReadonlyArray<Node> => {
  const last = replaced(self)
  return last === undefined
    ? self.trusted
    : self.trusted.toSorted((a, b) => Number(a.bootId === last) - Number(b.bootId === last))
}

/** The other replicas that a member reads from, in order of preference. */
export const replicasOf = (self: Topology, member: MemberId): ReadonlyArray<Node> =>
  Rendezvous.order(member, self.assignment.replicas.filter(({ id }) => id !== member), maxReplicas)

/** Returns the nodes that hold the whole routing table: the master and the replicas. */
export const keepers = (self: Topology): ReadonlyArray<Node> =>
  self.assignment.master === undefined
    ? self.assignment.replicas
    : [self.assignment.master, ...self.assignment.replicas]

export const memberViews = (self: Topology): Array<MemberView> => {
  const roles = new Map(keepers(self).map(({ id }) => [id, Role.roleOf(self.assignment, id)]))
  return Array.from(self.nodes.values(), (node): MemberView => ({
    id: node.id,
    bootId: node.bootId,
    startedAt: node.startedAt,
    status: node.member.status,
    role: isUp(node) && node.meta !== undefined ? roles.get(node.id) ?? "worker" : undefined,
    incarnation: node.member.incarnation,
    address: node.member.address,
    meta: node.meta
  })).sort((a, b) => a.id < b.id ? -1 : 1)
}
