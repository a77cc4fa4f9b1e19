/** The protocol's state, with helpers that describe the local member and emit events and timers. PURE.
 *
 * Any module may read all of the state, but each field has one module that writes it. The records in `state/` are named
 * after that module. All times are monotonic, in milliseconds.
 *
 * Invariants: M5 (the state is bounded, and the invariants that are stated here and in `state/` hold after every step),
 * M7 (the same inputs give the same outputs). */
import * as Awareness from "./Awareness.ts"
import * as BroadcastLog from "./BroadcastLog.ts"
import * as DatagramSize from "./DatagramSize.ts"
import * as FollowUps from "./FollowUps.ts"
import * as Gossip from "./Gossip.ts"
import * as Identities from "./Identities.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import type * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import type * as Signal from "./Signal.ts"
import * as BroadcastsState from "./state/BroadcastsState.ts"
import * as BurstState from "./state/BurstState.ts"
import type * as Departure from "./state/Departure.ts"
import * as DirectState from "./state/DirectState.ts"
import * as JoinState from "./state/JoinState.ts"
import * as LocalMemberState from "./state/LocalMemberState.ts"
import * as NewcomersState from "./state/NewcomersState.ts"
import * as OutgoingState from "./state/OutgoingState.ts"
import type * as PeerRecords from "./state/PeerRecords.ts"
import * as ProbeState from "./state/ProbeState.ts"
import * as RecoveryState from "./state/RecoveryState.ts"
import * as RollCallState from "./state/RollCallState.ts"
import * as SpreadState from "./state/SpreadState.ts"
import * as SuspicionState from "./state/SuspicionState.ts"
import * as SyncState from "./state/SyncState.ts"
import * as Timers from "./Timers.ts"
import * as Verdicts from "./Verdicts.ts"
import * as WallClock from "./WallClock.ts"

/** Timer kinds. Each kind interprets the timer's `a` and `b` arguments differently. */
export const Kind = {
  probe: 0,
  probeTimeout: 1,
  nack: 2,
  relayEnd: 3,
  suspicion: 4,
  judge: 5,
  gossip: 6,
  eager: 7,
  pushPull: 8,
  recovery: 9,
  stream: 10,
  leave: 11,
  reap: 12,
  join: 13,
  extraEnd: 14,
  repair: 15,
  direct: 16,
  newcomers: 17,
  flush: 18,
  burst: 19,
  search: 20,
  rollCall: 21
} as const

/** The full protocol state, exposed publicly as `Swim.Swim`.
 * @internal */
export interface Core {
  // Fixed at startup. `Swim.Options` describes them.

  readonly createdAt: number
  readonly sizeOf: (message: Message.Message) => number
  readonly overhead: number
  readonly precedence: Member.Precedence | undefined
  readonly compression: string | undefined
  /** How long a roll call waits for a leader while most peers are silent too, or 0. */
  readonly minorityTimeout: number

  // Written by `Swim`.

  params: Params.Params
  /** The time of the current step. Invariant: it never decreases. */
  now: number
  /** The outputs of the current step, to which every module appends. */
  out: Array<Signal.Output>
  /** The deadline last requested with `SetTimer`. Invariant: after a step, that of the earliest timer. */
  wake: number
  /** The latest pause of this process. Datagrams that are read before `readBy` may have been waiting since `from`. */
  pause: { readonly from: number; readonly readBy: number } | undefined
  /** Whether a timer limits the wait for `Drained`. Invariant: true while a probe or a suspicion waits for a verdict. */
  isJudgeScheduled: boolean

  // Written by this module's functions.

  /** The sequence number of the last ping. */
  seq: number
  /** How many times this member may have missed messages. Counts lost broadcasts and times it was declared dead. */
  gaps: number
  /** The hash of `self`, `incarnation` and `status`, with the values that it was computed from. */
  hashed: HashCache

  // Written by `LocalMember`.

  self: Member.Identity
  /** Orders the claims about this member. Invariant: it never decreases. */
  incarnation: number
  status: "alive" | "left"
  readonly standing: LocalMemberState.LocalMemberState

  // Data structures, each changed only through the functions of its own module.

  /** The peers. `Rumor` decides on every change, except that `Recovery` removes old tombstones. */
  readonly table: Members.Members
  /** The gossip queues: for membership updates and items, for user broadcasts, and for urgent ones. */
  readonly updates: Gossip.Gossip
  readonly broadcasts: Gossip.Gossip
  readonly urgent: Gossip.Gossip
  readonly random: Prng.Prng
  readonly timers: Timers.Timers
  readonly wall: WallClock.WallClock
  readonly awareness: Awareness.Awareness
  readonly ownVerdicts: Verdicts.Verdicts
  readonly datagramSize: DatagramSize.DatagramSize
  readonly followUps: FollowUps.FollowUps

  // Failure detection.

  readonly probing: ProbeState.ProbeState
  readonly suspicions: SuspicionState.SuspicionState
  readonly rollCalls: RollCallState.RollCallState
  readonly routes: Map<Member.MemberId, PeerRecords.ProbeFailures>
  readonly flaps: Map<Member.MemberId, PeerRecords.Flap>
  readonly exitChecks: Map<Member.BootId, PeerRecords.ExitCheck>

  // Dissemination and user messages.

  readonly spread: SpreadState.SpreadState
  readonly outgoing: OutgoingState.OutgoingState
  /** Written by `Items`. Invariant: `itemSum` is the sum of the items' hashes. */
  readonly items: Map<string, Message.Item>
  itemSum: number
  /** The recent broadcasts of every member, and the position up to which they are delivered. Written by `Broadcasts`. */
  readonly log: BroadcastLog.Log
  readonly repairs: BroadcastsState.BroadcastsState
  readonly burst: BurstState.BurstState
  readonly direct: DirectState.DirectState

  // Joining, recovery and leaving.

  readonly streams: SyncState.SyncState
  readonly joining: JoinState.JoinState
  readonly newcomers: NewcomersState.NewcomersState
  readonly recovery: RecoveryState.RecoveryState
  /** When to look for a missing seed next, or `Infinity`. Written by `SeedSearch`. */
  searchAt: number
  /** Invariant: set only while the status is `alive`. */
  flush: Departure.Flush | undefined
  /** Invariant: set only while the status is `left`. */
  leaving: Departure.Leaving | undefined
}

interface HashCache {
  readonly self: Member.Identity | undefined
  readonly incarnation: number
  readonly status: Member.Status
  readonly hash: number
}

interface Options {
  readonly self: Member.Identity
  readonly params: Params.Params
  readonly seed: number
  readonly now: number
  readonly sizeOf: (message: Message.Message) => number
  readonly packetOverhead: number
  readonly precedence?: Member.Precedence | undefined
  readonly compression?: string | undefined
  readonly identities?: Identities.Identities | undefined
  readonly capacity?: number | undefined
  readonly minorityTimeout?: number | undefined
}

export const make = (options: Options): Core => {
  const { capacity, identities, now, params } = options
  const { broadcastAge: maxAge, broadcastBytes: maxBytes, maxMembers } = params
  const random = Prng.make(options.seed)

  return {
    createdAt: now,
    sizeOf: options.sizeOf,
    overhead: options.packetOverhead,
    precedence: options.precedence,
    compression: options.compression,
    minorityTimeout: options.minorityTimeout ?? 0,

    params,
    now,
    out: [],
    wake: Infinity,
    pause: undefined,
    isJudgeScheduled: false,

    seq: Prng.next(random),
    gaps: 0,
    hashed: { self: undefined, incarnation: 0, status: "alive", hash: 0 },

    self: options.self,
    incarnation: 0,
    status: "alive",
    standing: LocalMemberState.make(),

    table: Members.make({ now, identities, capacity, history: params.tombstoneRetention }),
    updates: updateQueue(params),
    broadcasts: Gossip.make({ maxEntries: 1_000_000, maxBytes, maxAge }),
    urgent: Gossip.make({ maxEntries: 65_536, maxBytes: maxBytes / 4, maxAge }),
    random,
    timers: Timers.make(),
    wall: WallClock.make(options.self.startedAt, now),
    awareness: Awareness.make({ enabled: params.awareness, max: params.awarenessMax }),
    ownVerdicts: Verdicts.make(),
    datagramSize: DatagramSize.make(now),
    followUps: FollowUps.make(),

    probing: ProbeState.make(),
    suspicions: SuspicionState.make(),
    rollCalls: RollCallState.make(),
    routes: new Map(),
    flaps: new Map(),
    exitChecks: new Map(),

    spread: SpreadState.make(params.eagerBudget),
    outgoing: OutgoingState.make(),
    items: new Map(),
    itemSum: 0,
    log: BroadcastLog.make({ maxBytes, maxAge, maxLanes: 2 * maxMembers }),
    repairs: BroadcastsState.make(),
    burst: BurstState.make(),
    direct: DirectState.make(),

    streams: SyncState.make(),
    joining: JoinState.make(),
    newcomers: NewcomersState.make(),
    recovery: RecoveryState.make(now),
    searchAt: Infinity,
    flush: undefined,
    leaving: undefined
  }
}

const updateQueue = ({ maxMembers, tunedGossip }: Params.Params): Gossip.Gossip =>
  Gossip.make({
    maxEntries: maxMembers + 64,
    maxBytes: 64 * 1024 * 1024,
    maxAge: Infinity,
    newestFirst: !tunedGossip
  })

/** The cluster size `n` used in the protocol's formulas: active peers plus this member. */
export const clusterSize = (core: Core): number => core.table.active + (core.status === "alive" ? 1 : 0)

export const timer = (core: Core, delay: number, kind: number, a = 0, b = 0): void =>
  Timers.set(core.timers, core.now + delay, kind, a, b)

export const notify = (core: Core, event: Signal.Event): void => {
  core.out.push({ _tag: "Notify", event })
}

export const reject = (core: Core, reason: string, from?: Member.Address): void => {
  core.out.push(from === undefined ? { _tag: "Rejected", reason } : { _tag: "Rejected", reason, from })
}

/** Records that this member may have missed messages. The application then gets a fresh snapshot. */
export const recordGap = (core: Core): void => {
  core.gaps++
}

/** The current Unix time, in milliseconds. */
export const wallTime = (core: Core): number => core.now + core.wall.offset

export const nextSeq = (core: Core): number => {
  core.seq = core.seq >= 0xffffffff ? 1 : core.seq + 1
  return core.seq
}

export const selfMember = (core: Core): Member.Member => ({
  id: core.self.id,
  bootId: core.self.bootId,
  startedAt: core.self.startedAt,
  address: core.self.address,
  meta: core.self.meta,
  incarnation: core.incarnation,
  status: core.status
})

export const selfAlive = (core: Core): Message.Alive => ({
  _tag: "Alive",
  id: core.self.id,
  bootId: core.self.bootId,
  startedAt: core.self.startedAt,
  address: core.self.address,
  incarnation: core.incarnation,
  meta: core.self.meta
})

export const selfLeft = (core: Core): Message.Left => ({
  _tag: "Left",
  own: true,
  id: core.self.id,
  bootId: core.self.bootId,
  incarnation: core.incarnation
})

/** Hashes the local member. Cached because every ping and ack needs it. */
export const selfHash = (core: Core): number => {
  const { hashed, incarnation, self, status } = core
  if (hashed.self === self && hashed.incarnation === incarnation && hashed.status === status) return hashed.hash

  const hash = Members.hashOf(Identities.hashIdentity(self), incarnation, status)
  core.hashed = { self, incarnation, status, hash }
  return hash
}

export const itemHash = (item: Message.Item): number => {
  let h = Identities.hashName(item.key)
  for (const byte of item.value) h = Identities.mix(h, byte)
  return h
}

/** Hashes all members and items. Members with the same state get the same hash. */
export const view = (core: Core): number => (core.table.sum + selfHash(core) + core.itemSum) >>> 0

/** The hash sent in pings. It excludes tombstones, which can differ between members in normal operation. A missed
 * failure still changes the hash, because the failed member is then counted as live. */
export const digest = (core: Core): number => (view(core) - core.table.gone) >>> 0
