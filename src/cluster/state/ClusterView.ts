/** What a node sees of its cluster at one moment: the members with their roles, the reign it obeys, its own role.
 *
 * PURE. Boundary: plain structured-clonable data, so that it can be posted to the gateway's thread as it is. */
import { isActive, type Address, type BootId, type Incarnation, type MemberId, type Status } from "../../swim/Member.ts"
import type { NodeMeta } from "./NodeMeta.ts"
import type { Reign } from "./Reign.ts"

export type { NodeMeta } from "./NodeMeta.ts"

/** The master decides about functions, replicas keep copies of its routing table, workers only run functions. */
export type Role = "master" | "replica" | "worker"

/** A member as a node sees it. */
export interface MemberView {
  readonly id: MemberId
  readonly bootId: BootId
  /** Milliseconds since the Unix epoch; older members become master first. */
  readonly startedAt: number
  readonly status: Status
  /** undefined for members that failed or left, and for membership-only nodes */
  readonly role: Role | undefined
  readonly incarnation: Incarnation
  readonly address: Address
  /** undefined for membership-only nodes */
  readonly meta: NodeMeta | undefined
}

/** The cluster as a node sees it at one moment. */
export interface ClusterView {
  /** The node itself. */
  readonly self: MemberId
  readonly bootId: BootId
  readonly role: Role
  /** The reign that this node follows; undefined while it knows none. */
  readonly reign: Reign | undefined
  /** The replicas in rank order, without the master. */
  readonly replicas: ReadonlyArray<MemberId>
  /** A former master that its witnesses lost and that gossip may still report alive: do not wait for its answers. */
  readonly lost: MemberId | undefined
  /** All known members, also those that failed or left, sorted by id. */
  readonly members: ReadonlyArray<MemberView>
}

/** The member of that name if it is alive or suspect. */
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
