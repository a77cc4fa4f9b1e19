/** A snapshot of the cluster as seen by one node. It is plain data, so it can be posted to the gateway thread. PURE. */
import { type Address, type BootId, type Incarnation, isActive, type MemberId, type Status } from "../../swim/Member.ts"
import type { Reign } from "../election/Reign.ts"
import type { NodeMeta } from "./NodeMeta.ts"

export type { NodeMeta } from "./NodeMeta.ts"

/** The master coordinates changes, replicas copy its routing table, and worker nodes only run functions. */
export type Role = "master" | "replica" | "worker"

/** A member as a node sees it. */
export interface MemberView {
  readonly id: MemberId
  readonly bootId: BootId
  /** Milliseconds since the Unix epoch; older members become master first. */
  readonly startedAt: number
  readonly status: Status
  /** Undefined for members that failed or left, and for membership-only nodes. */
  readonly role: Role | undefined
  readonly incarnation: Incarnation
  readonly address: Address
  /** Undefined for membership-only nodes. */
  readonly meta: NodeMeta | undefined
}

/** The cluster as a node sees it at one moment. */
export interface ClusterView {
  /** The local node's ID. */
  readonly self: MemberId
  readonly bootId: BootId
  readonly role: Role
  /** The current reign, if known. */
  readonly reign: Reign | undefined
  /** The replicas in rank order, without the master. */
  readonly replicas: ReadonlyArray<MemberId>
  /** The previous master, if the witnesses found it unreachable. Gossip may still report it as alive, but callers
   * should not wait for it to respond. */
  readonly lost: MemberId | undefined
  /** All known members sorted by ID, including those that failed or left. */
  readonly members: ReadonlyArray<MemberView>
}

/** Returns the member with this ID if it is alive or suspect. */
export const activeMember = (self: ClusterView, id: MemberId): MemberView | undefined => {
  const member = self.members.find((m) => m.id === id)
  return member !== undefined && isActive(member.status) ? member : undefined
}

/** The master, if it is alive or suspect in this view. */
export const master = (self: ClusterView): MemberView | undefined => {
  if (self.reign === undefined) return undefined
  const member = activeMember(self, self.reign.id)
  return member !== undefined && member.bootId === self.reign.bootId ? member : undefined
}
