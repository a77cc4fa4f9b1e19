/** The protocol state that the modules in this folder share, with helpers that describe the local member and emit
 * events and timers. PURE.
 *
 * Invariants: M7 (deterministic). */
import * as Awareness from "./Awareness.ts"
import * as BroadcastLog from "./BroadcastLog.ts"
import * as DatagramSize from "./DatagramSize.ts"
import * as Gossip from "./Gossip.ts"
import * as Identities from "./Identities.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import type * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import type * as SeedRound from "./SeedRound.ts"
import type * as Signal from "./Signal.ts"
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

/** A probe in flight. */
export interface Probe {
  readonly seq: number
  readonly row: number
  readonly bootId: number
  readonly incarnation: number
  /** False for an extra probe sent to confirm a suspicion. */
  readonly regular: boolean
  /** Whether a failed call asked for the probe. See `RollCall.check`. */
  requested: boolean
  /** Whether the target refused the stream. */
  refused: boolean
  sentAt: number
  readonly interval: number
  readonly timeout: number
  acked: boolean
  /** Whether the target acked before the timeout. */
  direct: boolean
  /** Whether the target acked directly, but after the timeout. */
  late: boolean
  relayed: boolean
  streamed: boolean
  readonly relays: Array<number>
  /** The sequence number sent to the relays, or 0 if none were used. */
  relaySeq: number
  nacks: number
  stream: number
}

/** A peer that a roll call has pinged. */
export interface CalledPeer extends Member.Run {
  readonly incarnation: number
  acked: boolean
  /** Whether a stream has been tried. */
  dialed: boolean
}

export interface ExitCheck {
  readonly peer: Member.Run
  /** Whether the next step sends a ping. */
  isDue: boolean
  /** 0 until the first ping. */
  seq: number
  pingedAt: number
  ackedAt: number
}

export interface RollCall {
  /** The leaders that this member followed when the roll call began. */
  readonly leaders: ReadonlyArray<Member.Run>
  /** The leaders, and the other peers that this member depends on. */
  readonly needed: ReadonlyArray<Member.Run>
  /** The suspicions that have expired, and wait for the roll call to end. */
  readonly postponed: Set<Suspicion>
  /** Set during the extra round that ends a roll call with such suspicions. */
  isEnding: boolean
  /** Indexed by the sequence number of the peer's pings. */
  readonly called: Map<number, CalledPeer>
  readonly startedAt: number
  round: number
  /** Set once the round has ended, until the received packets have been processed. */
  due: boolean
}

/** A ping sent on behalf of another member. */
export interface Relay {
  readonly origin: Member.Address
  readonly originSeq: number
  acked: boolean
}

export interface Suspicion {
  readonly row: number
  readonly bootId: number
  readonly incarnation: number
  start: number
  readonly min: number
  readonly max: number
  readonly needed: number
  readonly accusers: Array<Member.MemberId>
  deadline: number
  /** When we first asked peers about the suspect, or -1 if we have not asked yet. */
  asked: number
  /** The ID of this suspicion's current timer. Timers with any other ID are stale and are ignored. */
  timer: number
  due: boolean
}

export interface Stream {
  readonly id: number
  readonly initiator: boolean
  readonly purpose: "join" | "seed" | "periodic" | "heal" | "leave" | "ping" | "accepted"
  readonly address: Member.Address
  /** The seed's index when contacting a seed, or the probe's sequence number for a ping. */
  readonly argument: number
  sent: boolean
  received: boolean
  equal: boolean
  /** Suppresses gossip about the received state. Set while joining. */
  quiet: boolean
  opened: boolean
  /** Set only if the peer is joining: the value of `Core.letIn` at the time we sent it our member table. */
  joiner: number | undefined
  /** Undefined until the peer identifies itself. */
  peer: Member.MemberId | undefined
  /** Whether the seed address turned out to be our own. */
  ourselves: boolean
  /** The reason we aborted the exchange. */
  refused: string | undefined
  /** Whether the outcome has been passed to `Recovery`. */
  reported: boolean
  /** The number of received member states that changed our view of the cluster. */
  changed: number
  /** The number of members in this exchange that were new to us although they had been running for a long time. */
  strangers: number
}

export interface Seed {
  readonly address: Member.Address
  /** The member that last responded at this address. May be the local member. */
  member: Member.MemberId | undefined
  /** Set only while the addresses of the seed's host name are being tried. */
  round: SeedRound.SeedRound | undefined
  /** Whether a round has tried all of the addresses, and ended with this member in a cluster. Later rounds end at the first
   * response. */
  isExplored: boolean
  attempts: number
  /** Since when the seed has been unreachable or out of the cluster, or `Infinity`. */
  missingSince: number
  nextAt: number
  busy: boolean
  /** When to stop retrying, or `Infinity`. */
  until: number
}

/** The failed direct probes of one peer, which `Routes` reports. */
export interface ProbeFailures {
  failed: number
  relayed: boolean
  stream: boolean
  readonly since: number
  /** Whether `DatagramsLost` has been emitted. */
  reported: boolean
}

/** A member's last failure and quarantine. */
export interface Flap {
  diedAt: number
  /** The duration of the last quarantine, or 0. */
  length: number
  until: number
}

/** Local broadcasts that are waiting for their round. */
export interface Burst {
  readonly queue: Array<{ readonly message: Message.Broadcast; readonly at: number }>
  bytes: number
  /** A leaky bucket of recent local broadcasts. */
  count: number
  countedAt: number
  /** The earliest time for the next round. */
  nextAt: number
}

export interface PendingMessage {
  readonly message: Message.Direct
  readonly token: number
  readonly since: number
  sentAt: number
}

/** Unacknowledged messages to one member. */
export interface Outbox {
  readonly bootId: number
  next: number
  readonly waiting: Map<number, PendingMessage>
}

/** Reorders the messages received from one process. */
export interface Inbox {
  readonly bootId: number
  next: number
  readonly held: Map<number, Message.Direct>
}

export interface FlushPeer {
  readonly row: number
  readonly bootId: number
  /** The position that the peer has reported in each lane. */
  readonly positions: Array<number>
  heardAt: number
  sentAt: number
  /** Releases before 0.4.0 report only the highest broadcast that they have, and may have gaps below it. Their reports
   * count from this time on, which leaves them time to request those gaps. */
  trustedAt: number
}

/** The progress of handing our broadcasts to peers before leaving. */
export interface Flush {
  readonly lanes: ReadonlyArray<BroadcastLog.Lane>
  readonly peers: Map<Member.MemberId, FlushPeer>
  readonly startedAt: number
  progressAt: number
}

/** The full protocol state, exposed publicly as `Swim.Swim`.
 * @internal */
export interface Core {
  params: Params.Params
  readonly sizeOf: (message: Message.Message) => number
  readonly overhead: number
  readonly precedence: Member.Precedence | undefined
  readonly compression: string | undefined
  readonly random: Prng.Prng
  readonly timers: Timers.Timers
  readonly table: Members.Members
  readonly updates: Gossip.Gossip
  readonly broadcasts: Gossip.Gossip
  readonly urgent: Gossip.Gossip
  readonly awareness: Awareness.Awareness
  now: number
  out: Array<Signal.Output>
  /** The deadline last requested with `SetTimer`. */
  wake: number
  /** When the state machine was created. */
  readonly createdAt: number
  /** The latest pause of this process. Datagrams that are read before `readBy` may have been waiting since `from`. */
  pause: { readonly from: number; readonly readBy: number } | undefined
  // local member
  self: Member.Identity
  incarnation: number
  status: "alive" | "left"
  /** Cached hash of the three fields above. */
  hashed: HashCache
  readonly wall: WallClock.WallClock
  // probing
  seq: number
  readonly probes: Map<number, Probe>
  current: Probe | undefined
  readonly judging: Array<Probe>
  readonly relays: Map<number, Relay>
  readonly routes: Map<Member.MemberId, ProbeFailures>
  readonly flaps: Map<Member.MemberId, Flap>
  /** The leader that this member follows in each of its elections. */
  readonly leaders: Map<string, Member.Run>
  /** The replicas that this member depends on in each of its elections. */
  readonly replicas: Map<string, ReadonlyArray<Member.Run>>
  /** The peers to probe in the next step. */
  readonly unchecked: Map<Member.BootId, Member.Run>
  readonly exitChecks: Map<Member.BootId, ExitCheck>
  /** How long a roll call waits for a leader while most peers are silent too, or 0. */
  readonly minorityTimeout: number
  rollCall: RollCall | undefined
  // suspicion
  readonly suspicions: Map<number, Suspicion>
  readonly verdicts: Array<Suspicion>
  readonly ownVerdicts: Verdicts.Verdicts
  generation: number
  judgeSet: boolean
  // dissemination
  tickSet: boolean
  eagerSet: boolean
  eagerLeft: number
  eagerRefill: number
  /** Table rows of the most recent gossip targets. */
  readonly recentTargets: Array<number>
  readonly items: Map<string, Message.Item>
  itemSum: number
  // user messages
  readonly log: BroadcastLog.Log
  readonly burst: Burst
  readonly datagramSize: DatagramSize.DatagramSize
  /** How many times this member may have missed messages. Counts lost broadcasts and times it was declared dead. */
  gaps: number
  /** The highest incarnation at which peers declared this member dead, or -1. */
  declaredDead: number
  /** The most that its age adds to the size of a broadcast, or 0 until the first broadcast is queued. */
  ageBytes: number
  repairSet: boolean
  answersLeft: number
  answersRefill: number
  readonly outboxes: Map<Member.MemberId, Outbox>
  readonly inboxes: Map<Member.MemberId, Inbox>
  directNext: number
  directSet: boolean
  // exchanges
  stream: number
  readonly streams: Map<number, Stream>
  pushPullTimer: number
  pushPullAt: number
  joinTimer: number
  // joining and recovery
  seeds: ReadonlyArray<Seed>
  /** When to look for a missing seed next, or `Infinity`. */
  searchAt: number
  /** Requests a check for missing seeds. */
  checkSeeds: boolean
  joined: boolean
  /** Whether a peer has sent us its position in every lane. */
  synced: boolean
  /** False until this member announces itself. Until then, it requests the full state from every seed it contacts. */
  announced: boolean
  /** Whether we started a new cluster because there was no seed left to try. */
  alone: boolean
  /** Whether we lost a name conflict. If so, we must not announce ourselves. */
  conflicted: boolean
  /** Another process that has our name, outranks us and is reportedly alive. `since` is when we first heard of it. */
  rival: { readonly bootId: number; readonly since: number } | undefined
  contacted: number
  /** Whether this member's own address was given as a seed, or is among a seed's addresses. */
  isSeed: boolean
  recoveryTimer: number
  recoveryRound: number
  readonly answered: Map<string, number>
  /** The address of a member that has just recovered or found us. We will start a state exchange with it. */
  healed: Member.Address | undefined
  /** How many members have joined through us. The fields below track our progress in announcing them. */
  letIn: number
  introduced: number
  introducedTwice: number
  introducedAt: number
  introducing: boolean
  /** Members that joined recently. `before` is the value of `letIn` at the time we sent that member our table. */
  readonly newcomers: Array<{ readonly alive: Message.Alive; readonly before: number }>
  /** Requests an early state exchange, so that no member misses a join. */
  settle: boolean
  lastHeal: number
  /** When the table reached version `changedTo`. */
  changedAt: number
  changedTo: number
  lastRepair: number
  // leaving
  flush: Flush | undefined
  leaving: Leaving | undefined
  // pending response to the current packet
  readonly reply: Array<Message.Message>
}

interface HashCache {
  readonly self: Member.Identity | undefined
  readonly incarnation: number
  readonly status: Member.Status
  readonly hash: number
}

export interface Leaving {
  readonly acks: Set<Member.MemberId>
  readonly needed: number
  readonly until: number
  /** The deadline for the final state exchange. */
  readonly exchangeUntil: number
  readonly unconfirmed?: Signal.Unconfirmed
}

export const make = (options: {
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
}): Core => {
  const { now, params } = options
  const random = Prng.make(options.seed)
  return {
    params,
    sizeOf: options.sizeOf,
    overhead: options.packetOverhead,
    minorityTimeout: options.minorityTimeout ?? 0,
    precedence: options.precedence,
    compression: options.compression,
    random,
    timers: Timers.make(),
    table: Members.make({
      now,
      identities: options.identities,
      capacity: options.capacity,
      history: params.tombstoneRetention
    }),
    updates: updateQueue(params),
    awareness: Awareness.make({ enabled: params.awareness, max: params.awarenessMax }),
    now,
    out: [],
    wake: Infinity,
    createdAt: now,
    pause: undefined,
    self: options.self,
    incarnation: 0,
    status: "alive",
    hashed: { self: undefined, incarnation: 0, status: "alive", hash: 0 },
    wall: WallClock.make(options.self.startedAt, now),
    seq: Prng.next(random),
    ...makeProbingState(),
    suspicions: new Map(),
    verdicts: [],
    generation: 0,
    judgeSet: false,
    tickSet: false,
    eagerSet: false,
    eagerRefill: 0,
    eagerLeft: params.eagerBudget,
    recentTargets: [],
    items: new Map(),
    itemSum: 0,
    ...makeMessagingState(params, now),
    ...makeJoinState(),
    changedAt: now,
    changedTo: 0,
    lastRepair: now,
    flush: undefined,
    leaving: undefined,
    reply: []
  }
}

const updateQueue = ({ maxMembers, tunedGossip }: Params.Params): Gossip.Gossip =>
  Gossip.make({
    maxEntries: maxMembers + 64,
    maxBytes: 64 * 1024 * 1024,
    maxAge: Infinity,
    newestFirst: !tunedGossip
  })

const makeProbingState = () => ({
  probes: new Map(),
  current: undefined,
  judging: [],
  relays: new Map(),
  routes: new Map(),
  flaps: new Map(),
  leaders: new Map(),
  replicas: new Map(),
  unchecked: new Map(),
  exitChecks: new Map(),
  ownVerdicts: Verdicts.make(),
  rollCall: undefined
})

const makeMessagingState = (params: Params.Params, now: number) => {
  const { broadcastAge: maxAge, broadcastBytes: maxBytes, maxMembers } = params
  return {
    broadcasts: Gossip.make({ maxEntries: 1_000_000, maxBytes, maxAge }),
    urgent: Gossip.make({ maxEntries: 65_536, maxBytes: maxBytes / 4, maxAge }),
    log: BroadcastLog.make({ maxBytes, maxAge, maxLanes: 2 * maxMembers }),
    burst: { queue: [], bytes: 0, count: 0, countedAt: -Infinity, nextAt: -Infinity },
    datagramSize: DatagramSize.make(now),
    gaps: 0,
    declaredDead: -1,
    ageBytes: 0,
    repairSet: false,
    answersLeft: 0,
    answersRefill: -Infinity,
    outboxes: new Map<Member.MemberId, Outbox>(),
    inboxes: new Map<Member.MemberId, Inbox>(),
    directNext: 0,
    directSet: false
  }
}

const makeJoinState = () => ({
  stream: 0,
  streams: new Map<number, Stream>(),
  pushPullTimer: 0,
  pushPullAt: Infinity,
  joinTimer: 0,
  seeds: [],
  searchAt: Infinity,
  checkSeeds: false,
  joined: false,
  synced: false,
  announced: true,
  alone: false,
  conflicted: false,
  rival: undefined,
  contacted: 0,
  isSeed: false,
  recoveryTimer: 0,
  recoveryRound: 0,
  answered: new Map(),
  healed: undefined,
  letIn: 0,
  introduced: 0,
  introducedTwice: 0,
  introducedAt: -Infinity,
  introducing: false,
  newcomers: [],
  settle: false,
  lastHeal: -Infinity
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
  if (hashed.self !== self || hashed.incarnation !== incarnation || hashed.status !== status) {
    const hash = Members.hashOf(Identities.hashIdentity(self), incarnation, status)
    core.hashed = { self, incarnation, status, hash }
    return hash
  }
  return hashed.hash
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
