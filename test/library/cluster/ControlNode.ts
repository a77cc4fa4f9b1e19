/** A `ControlSim` node: its state machine, disk and simulated gossip view. */
import * as Reign from "../../../src/library/cluster/election/Reign.ts"
import * as RoutingTable from "../../../src/library/cluster/routing/RoutingTable.ts"
import type * as ClusterMessage from "../../../src/library/cluster/state/ClusterMessage.ts"
import type * as ClusterState from "../../../src/library/cluster/state/ClusterState.ts"
import type * as Member from "../../../src/library/swim/Member.ts"

type Input = ClusterMessage.Input

export interface Disk {
  floor: number
  reign: Reign.Reign | undefined
  /** Makes all writes fail. */
  full: boolean
}

export interface SimNode {
  readonly id: Member.MemberId
  readonly bootId: number
  readonly startedAt: number
  readonly disk: Disk
  readonly meta: Uint8Array
  state: ClusterState.ClusterState
  up: boolean
  paused: boolean
  left: boolean
  held: Array<() => void>
  item: Reign.Reign | undefined
  incarnation: number
  readonly seen: Map<
    string,
    { status: Member.Status; unreachableSince: number | undefined; bootId: number; deadAfter: number }
  >
  watch: Member.Run | undefined
  follow: Member.Run | undefined
  asks: Map<number, (answer: ClusterMessage.Answer) => void>
  timerToken: number
  /** the highest reign under which a control message was applied */
  applied: Reign.Reign | undefined
  known: Reign.Reign | undefined
}

export interface SimOptions {
  readonly seed: number
  readonly latency?: readonly [number, number]
  /** The fraction of messages delayed by a 200 ms retransmission. */
  readonly loss?: number
  /** Injects a bug by changing the input or state before a step. Returning undefined drops the input. */
  readonly mutate?: (input: Input, node: SimNode) => Input | undefined
  /** Injects a bug that clears the disk on restart. */
  readonly forgetful?: boolean
}

/** Summarizes the state that control messages can change. */
export const fingerprint = (node: SimNode): string => {
  const { replica } = node.state
  const { hash, size } = RoutingTable.digest(replica.table)
  return `${size}:${hash}:${replica.applied ?? "-"}`
}

/** Returns the reign that a message targets. `obeyed` is the receiver's current reign. */
export const controlReign = (input: Input, obeyed: Reign.Reign | undefined): Reign.Reign | undefined => {
  switch (input._tag) {
    case "SnapshotReceived":
      return input.reign
    case "RegisterReceived":
      return input.next === true && Reign.isSuccessor(obeyed, input.reign) ? obeyed : input.reign
    case "DeltaReceived":
      return input.delta.reign
    default:
      return undefined
  }
}

/** Simulates failure detection: suspect after about 1.5 s, dead after 5 to 8 s. Returns whether the status changed. */
export const judge = (
  node: SimNode,
  other: SimNode,
  { draw, now, reachable }: { readonly reachable: boolean; readonly now: number; readonly draw: () => number }
): boolean => {
  const known = node.seen.get(other.id)
  if (known === undefined || known.bootId !== other.bootId) {
    if (!reachable) return false
    node.seen.set(other.id, {
      status: "alive",
      unreachableSince: undefined,
      bootId: other.bootId,
      deadAfter: 5000 + draw() * 3000
    })
    return true
  }
  const before = known.status
  if (other.left && reachable) known.status = "left"
  else if (reachable) {
    known.unreachableSince = undefined
    known.status = "alive"
    known.deadAfter = 5000 + draw() * 3000
  } else {
    known.unreachableSince ??= now
    const silent = now - known.unreachableSince
    if (known.status !== "left") {
      known.status = silent > known.deadAfter
        ? "dead"
        : silent > 1500
        ? "suspect"
        : known.status
    }
  }
  return known.status !== before
}
