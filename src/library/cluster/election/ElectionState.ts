/** The election's state. Each record is written by one module, which its comment names. All times are monotonic, in
 * milliseconds. PURE.
 *
 * Invariants: R6 (the invariants that are stated here hold after every step). */
import type { BootId, MemberId, Run } from "../../swim/Member.ts"
import type { Support } from "../state/ClusterMessage.ts"
import * as Patience from "./Patience.ts"
import * as Reign from "./Reign.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"

export interface ElectionState {
  readonly self: Run
  /** The lower bound of the heartbeat timeout. */
  readonly minTimeout: number
  /** Whether a claim that rests on silence needs responses from most members, and not only from most witnesses. */
  readonly needsMajority: boolean

  // `Election` writes these fields.

  /** The accepted reign. Invariant: it never decreases. */
  reign: Reign.Reign | undefined
  reignSince: number
  /** When this node last became master. */
  masterSince: number
  /** The same, or when it last prevailed over a rival master, if that is later. */
  soleMasterSince: number
  /** Invariant: its reign is higher than `reign`. */
  pending: Pending | undefined
  /** The latest reign that was put on hold, even after the contest is over. */
  rival: Reign.Reign | undefined
  /** When the next step is due at the latest. A later one shows that this process was paused. */
  expected: number

  readonly epochs: Epochs
  readonly witnessing: Witnessing
  readonly candidacy: Candidacy
  readonly beats: Beats
  readonly greetings: Greetings
  readonly recall: Recall
  readonly handover: HandoverFlags

  /** The state of `draw`. */
  random: number
}

/** A higher reign that is on hold because the current master is still reachable. */
export interface Pending {
  readonly reign: Reign.Reign
  /** Since when any reign has been on hold. */
  readonly since: number
  /** When to tell the current master about it next. */
  contestAt: number
}

/** Written by `Epochs`. */
export interface Epochs {
  /** The highest epoch seen or claimed. Invariant: at least that of the reign, the claim and the vote. */
  highest: number
  /** The highest epoch saved to disk. This node can claim any epoch up to this value without another disk write. */
  reserved: number
  /** This node's latest vote. It supports at most one claimant per epoch. */
  vote: { readonly epoch: number; readonly run: Run } | undefined
}

/** The evidence about the current master, which each reign starts anew. Written by `Witness`. */
export interface Witnessing {
  /** The master's witnesses. */
  ids: ReadonlyArray<MemberId>
  /** Whether `ids` came from the master. */
  isAnnounced: boolean
  /** The locally computed witness list, cached by topology revision. */
  computed: { readonly revision: number; readonly ids: ReadonlyArray<MemberId> }
  /** Set while this node receives heartbeats. Invariant: its target is the reign's master, and is not this node. */
  watch: Watch | undefined
  /** The witnesses that have lost contact with the master. `vote` is set if the witness also voted for this node. */
  readonly verdicts: Map<MemberId, { readonly vote: number | undefined; readonly at: number }>
  /** Whether gossip has listed the master as active. If not, a report that the master is dead may be stale. */
  hasSeenMaster: boolean
  /** When gossip reported the master dead, or `-Infinity` if this node lost the master's heartbeat itself. */
  goneAt: number | undefined
  /** Outlasts the reign, because overload does. */
  readonly patience: Patience.Patience
}

export interface Watch {
  readonly target: Run
  /** When the last heartbeat arrived, or when the watch began. */
  lastBeat: number
  /** Whether any heartbeat has arrived. */
  heard: boolean
  /** Whether the master's address has refused a connection since the last heartbeat. */
  refused: boolean
  /** Whether this node has reported the master as lost, which it did at `lostAt`. */
  lost: boolean
  lostAt: number
  /** Whether a claim has found signs of an outage since the last heartbeat. */
  isCutOff: boolean
}

/** This node's attempts to become master. Written by `Claim`. */
export interface Candidacy {
  /** The claim in progress. Invariant: its reign is higher than the accepted one. */
  claim: Claim | undefined
  /** When this node's turn comes. Invariant: unset while a claim is in progress. */
  claimAt: number | undefined
  /** The reason for which `claimAt` was planned. */
  basis: Basis | undefined
  /** No claim starts earlier. */
  notBefore: number
  /** Whether this node has reached a peer, or has no seeds. */
  hasContact: boolean
  /** No claim to a vacant role starts earlier. */
  settleUntil: number
  /** Set when this master must start a new reign, for example because its state was rebuilt or the catalog contains
   * a higher epoch. */
  mustRenew: boolean
}

export type Basis = "vacant" | "departed" | "witnessed" | "meeting" | "renewal"

export interface Claim {
  readonly reign: Reign.Reign
  readonly basis: Basis
  readonly asked: Set<MemberId>
  /** Invariant: only nodes in `asked` have an answer. */
  readonly answers: Map<MemberId, Support>
  /** `unwritten` means that the epoch could not be saved. Invariant: `asking` only if the epoch is reserved. */
  phase: "persisting" | "unwritten" | "asking"
  deadline: number
  /** With `minorityTimeout`, whether most members have responded. */
  hasMajority: boolean
}

/** The heartbeats that this node sends as master. Written by `BeatSender`. */
export interface Beats {
  sentAt: number
  nextAt: number
  /** See `BeatSender.countLapses`. */
  lapses: number
}

/** Written by `Greetings`. */
export interface Greetings {
  nextAt: number
  /** The processes contacted during the keepalive interval that ends at `until`. */
  readonly runs: Set<BootId>
  until: number
  /** The topology revision that `nextAt` accounts for. */
  revision: number
}

/** Written by `Recall`. */
export interface Recall {
  /** The master that witnesses replaced, until it turns out to be running. Invariant: it is not the current master. */
  deposed: BootId | undefined
  /** When to ask the replaced master whether it follows this reign. */
  nextAt: number
}

/** How a handover restricts the election. Written by `HandoverDriver`. */
export interface HandoverFlags {
  /** Set while this master waits for a successor to confirm a handover. It must not start a new reign meanwhile. */
  hasGranted: boolean
  /** Set while this node is the target of a handover. It does not vote for another node unless asked. */
  isFollowing: boolean
  /** Set during shutdown, so that this node does not become master. */
  isRetiring: boolean
}

export interface Options {
  readonly self: Run
  readonly now: number
  readonly seed: number
  /** Set if the node was started with `--join`. It then waits 3 to 4 s to reach the cluster before claiming the
   * master role. */
  readonly joining: boolean
  readonly floor: number
  readonly reign: Reign.Reign | undefined
  /** Set when rebuilding the state after a defect. */
  readonly rebuilt?: boolean | undefined
  readonly retiring?: boolean | undefined
  readonly needsMajority?: boolean | undefined
  readonly masterTimeoutMs?: number | undefined
}

export const make = (options: Options): ElectionState => {
  const { joining, now, reign, self } = options
  const generator = { random: options.seed >>> 0 }
  const notBefore = joining ? now + Timing.joinTimeout + Math.floor(draw(generator) * Timing.joinJitter) : now

  return {
    self,
    minTimeout: options.masterTimeoutMs ?? 0,
    needsMajority: options.needsMajority === true,
    reign,
    reignSince: Number.NEGATIVE_INFINITY,
    masterSince: now,
    soleMasterSince: now,
    pending: undefined,
    rival: undefined,
    expected: Number.POSITIVE_INFINITY,
    epochs: { highest: Math.max(options.floor, reign?.epoch ?? 0), reserved: 0, vote: undefined },
    witnessing: {
      ids: [],
      isAnnounced: false,
      computed: { revision: -1, ids: [] },
      watch: undefined,
      verdicts: new Map(),
      hasSeenMaster: false,
      goneAt: undefined,
      patience: Patience.make(now)
    },
    candidacy: {
      claim: undefined,
      claimAt: undefined,
      basis: undefined,
      notBefore,
      hasContact: !joining,
      settleUntil: now,
      mustRenew: options.rebuilt === true && Reign.isHeldBy(reign, self)
    },
    beats: { sentAt: now, nextAt: now, lapses: 0 },
    greetings: { nextAt: now, runs: new Set(), until: Number.NEGATIVE_INFINITY, revision: -1 },
    recall: { deposed: undefined, nextAt: now },
    handover: { hasGranted: false, isFollowing: false, isRetiring: options.retiring === true },
    random: generator.random
  }
}

/** Returns the next seeded random number in [0, 1). */
export const draw = (self: { random: number }): number => {
  self.random = (self.random + 0x6d2b79f5) >>> 0
  let t = Math.imul(self.random ^ (self.random >>> 15), 1 | self.random)
  t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
  return ((t ^ (t >>> 14)) >>> 0) / 4294967296
}

export const sameRun = (a: Run, b: Run): boolean => a.id === b.id && a.bootId === b.bootId

/** Drops the other fields of a node or a reign, so that they are not sent. */
export const toRun = ({ bootId, id }: Run): Run => ({ id, bootId })

export const isMaster = (self: ElectionState): boolean => Reign.isHeldBy(self.reign, self.self)

/** The other active nodes. */
export const others = (self: ElectionState, topology: Topology.Topology): Array<Run> =>
  topology.active.filter((node) => !sameRun(node, self.self)).map(toRun)

/** The nodes that may succeed the master, in rank order. */
export const successors = ({ reign }: ElectionState, topology: Topology.Topology): ReadonlyArray<Topology.Node> =>
  Topology.succession(topology).filter((node) => node.eligible && !Reign.isHeldBy(reign, node))
