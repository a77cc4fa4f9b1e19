/** The local member's standing among its peers. Only `LocalMember` writes this state. PURE. */

export interface LocalMemberState {
  /** False while a joining member holds back its announcement, and requests the full state from every seed. */
  isAnnounced: boolean
  /** The highest incarnation at which peers declared this member dead, or -1. Invariant: below its incarnation. */
  declaredDead: number
  /** Whether the cluster is known to predate this process, whatever the clocks say: a peer has reported another process
   * with our name, or a member that has been alive for longer than we have been running. */
  isLatecomer: boolean
  /** Another process that has our name, outranks us and is reportedly alive. `since` is when we first heard of it. */
  rival: { readonly bootId: number; readonly since: number } | undefined
  /** Whether the rival has won the name. If so, we must not announce ourselves. Invariant: only with a rival. */
  hasLostName: boolean
}

export const make = (): LocalMemberState => ({
  isAnnounced: true,
  declaredDead: -1,
  isLatecomer: false,
  rival: undefined,
  hasLostName: false
})
