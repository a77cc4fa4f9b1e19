/** The state and timing constants shared by `Election` and `Claim`. All durations are in milliseconds. PURE. */
import type { BootId, MemberId, Run } from "../../swim/Member.ts"
import type { Support } from "../state/ClusterMessage.ts"
import * as Patience from "./Patience.ts"
import * as Reign from "./Reign.ts"
import * as Topology from "./Topology.ts"

/** The heartbeat interval. Small clusters use a longer one. */
export const beatInterval = (active: number): number => active < 10 ? 200 : 100
/** How often a witness checks again while a heartbeat is overdue. */
const recheckInterval = 100
/** Staggers claims to the master role. Each node waits this much longer than the node ranked just ahead of it. Every
 * witness reports to every other, so more witnesses need more time to agree. */
export const rankDelay = (witnesses: number): number => Math.min(400, 50 * Math.max(1, witnesses - 2))
/** A timer that fires this late indicates that the process was paused. */
export const lateness = 200
export const supportTimeout = 300
export const retryDelay = 150
/** The keepalive interval for connections to and from witnesses. An idle connection closes after 60 s. */
export const greetInterval = 30_000
/** The number of nodes that stay connected to the master's likely successor, unless there are more witnesses. */
export const maxGreeted = 16
/** Delays background work at the start of a reign, so that pending writes go first. */
export const settleTime = 1000
export const contestInterval = 1000
/** How long to keep following a new master that gossip has not yet reported as alive. */
export const unknownGrace = 2000
export const meetingGrace = 1000
/** When gossip reports the master as dead, nodes that are not witnesses give it this long to refute the report. */
export const denialGrace = 1000
/** How long a newly joined node waits to hear of an existing master before claiming the role itself. */
export const settleAfterContact = 200
const joinTimeout = 3000
const joinJitter = 1000

/** The heartbeat timeout of a calm cluster. */
export const baseTimeout = (minTimeout: number, active: number): number =>
  Math.max(minTimeout, active < 10 ? 900 : active < 32 ? 500 : 300)

/** The heartbeat timeout, given the cluster's size and recent delays. */
export const lostAfter = ({ minTimeout, patience }: Watch, active: number): number =>
  Patience.timeout(patience, baseTimeout(minTimeout, active), beatInterval(active))

/** Returns when a witness should next check for a heartbeat. The check comes early enough to distinguish an
 * unresponsive master from a pause in this process. */
export const nextWatchCheck = (watch: Watch, active: number, now: number): number => {
  const early = watch.lastBeat + lostAfter(watch, active) - lateness
  return early > now ? early : now + recheckInterval
}

export interface Watch {
  readonly target: Run
  readonly minTimeout: number
  readonly patience: Patience.Patience
  lastBeat: number
  heard: boolean
  refused: boolean
  lost: boolean
  lostAt: number
  /** Whether a claim has found signs of an outage since the last heartbeat. */
  isCutOff: boolean
}

export type Basis = "vacant" | "departed" | "witnessed" | "meeting" | "renewal"

export interface Claim {
  readonly reign: Reign.Reign
  readonly basis: Basis
  readonly asked: Set<MemberId>
  readonly answers: Map<MemberId, Support>
  /** `unwritten` means that the epoch could not be saved. */
  phase: "persisting" | "unwritten" | "asking"
  deadline: number
  /** With `minorityTimeout`, whether most members have responded. */
  hasMajority: boolean
}

export interface ElectionState {
  readonly self: Run
  /** The accepted reign. Invariants: R2. */
  reign: Reign.Reign | undefined
  reignSince: number
  /** When this node last became master. */
  masterSince: number
  /** Whether this node has seen the master alive during this reign. If not, a report that the master is dead may be
   * stale. */
  holderSeen: boolean
  /** When gossip reported the master dead, or `-Infinity` if this node lost the master's heartbeat itself. */
  goneAt: number | undefined
  /** The highest epoch seen or claimed. */
  floor: number
  /** The highest epoch saved to disk. This node can claim any epoch up to this value without another disk write. */
  reserved: number
  /** A higher reign that is on hold because the current master is still reachable. */
  pending: Reign.Reign | undefined
  pendingSince: number
  /** The latest reign that was put on hold, even after the contest is over. */
  rival: Reign.Reign | undefined
  contestAt: number
  witnesses: ReadonlyArray<MemberId>
  /** The locally computed witness list, cached by topology revision. */
  computed: { readonly revision: number; readonly ids: ReadonlyArray<MemberId> }
  /** Whether `witnesses` came from the master. */
  announced: boolean
  watch: Watch | undefined
  /** The witnesses that have lost contact with the master. `vote` is set if the witness also voted for this node. */
  readonly verdicts: Map<MemberId, { readonly vote: number | undefined; readonly at: number }>
  supported: { readonly epoch: number; readonly run: Run } | undefined
  claim: Claim | undefined
  claimAt: number | undefined
  basis: Basis | undefined
  /** Set when this master must start a new reign, for example because its state was rebuilt or the catalog contains
   * a higher epoch. */
  renewing: boolean
  /** Set while this master waits for a successor to confirm a handover. It must not start a new reign in the
   * meantime. */
  granted: boolean
  /** Set while this node is the target of a handover. In that state, it does not vote for another node unless asked. */
  following: boolean
  /** Set during shutdown, so that this node does not become master. */
  retiring: boolean
  notBefore: number
  contacted: boolean
  settleUntil: number
  /** The lower bound of the heartbeat timeout. */
  readonly minTimeout: number
  readonly patience: Patience.Patience
  /** The master that witnesses replaced with the current one, until it turns out to be running. */
  deposed: BootId | undefined
  /** When to ask the replaced master whether it follows this reign. */
  recallAt: number
  /** Whether a claim that rests on silence needs responses from most members, and not only from most witnesses. */
  readonly needsMajority: boolean
  /** When this master last sent a heartbeat. */
  beatAt: number
  /** See `countLapses`. */
  lapses: number
  nextBeat: number
  greetAt: number
  /** The processes contacted during the current keepalive interval. */
  readonly greeted: { readonly runs: Set<BootId>; until: number; revision: number }
  expected: number
  random: number
}

export const make = (options: {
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
}): ElectionState => {
  const self: ElectionState = {
    self: options.self,
    reign: options.reign,
    reignSince: Number.NEGATIVE_INFINITY,
    masterSince: options.now,
    holderSeen: false,
    goneAt: undefined,
    floor: Math.max(options.floor, options.reign?.epoch ?? 0),
    reserved: 0,
    pending: undefined,
    pendingSince: 0,
    rival: undefined,
    contestAt: 0,
    witnesses: [],
    computed: { revision: -1, ids: [] },
    announced: false,
    watch: undefined,
    verdicts: new Map(),
    supported: undefined,
    claim: undefined,
    claimAt: undefined,
    basis: undefined,
    renewing: options.rebuilt === true && Reign.isHeldBy(options.reign, options.self),
    granted: false,
    following: false,
    retiring: options.retiring === true,
    notBefore: options.now,
    contacted: !options.joining,
    settleUntil: options.now,
    minTimeout: options.masterTimeoutMs ?? 0,
    patience: Patience.make(options.now),
    deposed: undefined,
    recallAt: options.now,
    needsMajority: options.needsMajority === true,
    beatAt: options.now,
    lapses: 0,
    nextBeat: options.now,
    greetAt: options.now,
    greeted: { runs: new Set(), until: Number.NEGATIVE_INFINITY, revision: -1 },
    expected: Number.POSITIVE_INFINITY,
    random: options.seed >>> 0
  }
  if (options.joining) self.notBefore = options.now + joinTimeout + Math.floor(draw(self) * joinJitter)
  return self
}

/** Returns the next seeded random number in [0, 1). */
export const draw = (self: { random: number }): number => {
  self.random = (self.random + 0x6d2b79f5) >>> 0
  let t = Math.imul(self.random ^ (self.random >>> 15), 1 | self.random)
  t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
  return ((t ^ (t >>> 14)) >>> 0) / 4294967296
}

export const sameRun = (a: Run, b: Run): boolean => a.id === b.id && a.bootId === b.bootId

export const isMaster = (self: ElectionState): boolean => Reign.isHeldBy(self.reign, self.self)

/** How often this master has sent no heartbeat for so long that its witnesses may have replaced it, including now. The
 * margin allows for a heartbeat that travels more slowly than the one before it. */
export const countLapses = (self: ElectionState, { active: { length } }: Topology.Topology, now: number): number => {
  const limit = baseTimeout(self.minTimeout, length) - beatInterval(length) / 2
  return self.lapses + Number(isMaster(self) && length > 2 && now - self.beatAt > limit)
}

/** Whether there is recent evidence that the master is alive. */
export const hearsMaster = (self: ElectionState, topology: Topology.Topology, now: number): boolean => {
  if (self.reign === undefined) return false
  if (isMaster(self)) return true
  const { watch } = self
  if (watch === undefined || !sameRun(watch.target, self.reign)) {
    return Topology.isAlive(topology, self.reign) || mayRefute(self, topology, now)
  }
  if (isLost(watch, topology, now)) return false
  return watch.heard || Topology.isAlive(topology, self.reign)
}

export const isLost = (watch: Watch, topology: Topology.Topology, now: number): boolean =>
  watch.lost || watch.refused || now - watch.lastBeat > lostAfter(watch, topology.active.length)

/** Whether the master still has time to refute a report that it is dead. The report may have come from a node that was
 * cut off by a partition. */
const mayRefute = (self: ElectionState, topology: Topology.Topology, now: number): boolean =>
  self.reign !== undefined && self.goneAt !== undefined && now - self.goneAt < denialGrace &&
  Topology.isReportedDead(topology, self.reign)

/** The earliest time at which this node may claim the master role based only on gossip. The delay lets the witnesses
 * act first. */
export const earliestClaimAt = (self: ElectionState): number =>
  self.goneAt === undefined ? Number.NEGATIVE_INFINITY : self.goneAt + denialGrace + 2 * retryDelay

/** Whether heartbeats contradict a report that the master is dead. A report that the master left is always believed. */
export const isDeathContradicted = (self: ElectionState, topology: Topology.Topology, now: number): boolean => {
  const { reign, watch } = self
  return reign !== undefined && watch !== undefined && sameRun(watch.target, reign) && watch.heard &&
    !isLost(watch, topology, now) && Topology.isReportedDead(topology, reign)
}

/** Returns when this node lost contact with the master, or undefined if it has not. On a witness, this is the time of
 * the last heartbeat. On other nodes, it is `now`. */
export const masterlessSince = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number
): number | undefined => {
  const { reign, watch } = self
  if (reign === undefined || isMaster(self)) return undefined
  if (watch?.lost === true && sameRun(watch.target, reign)) return watch.lastBeat
  return Topology.isActive(topology, reign) ? undefined : now
}

/** The other active nodes. */
export const others = (self: ElectionState, topology: Topology.Topology): Array<Run> =>
  topology.active.filter((node) => !sameRun(node, self.self)).map(({ bootId, id }) => ({ id, bootId }))
