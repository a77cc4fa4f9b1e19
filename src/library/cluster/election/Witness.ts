/** Collects the evidence that the master is alive or has failed: its heartbeats, the verdicts of other witnesses, and
 * gossip. Heartbeats take precedence over gossip, which may be stale after a partition. PURE. */
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Output, Vote } from "../state/ClusterMessage.ts"
import type { ElectionState, Watch } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Epochs from "./Epochs.ts"
import * as Patience from "./Patience.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"

/** How often a witness checks again while a heartbeat is overdue, in milliseconds. */
const recheckInterval = 100

export interface Beat {
  readonly from: Run
  readonly reign: Reign.Reign
  readonly witnesses: ReadonlyArray<MemberId>
  /** When each heartbeat arrived, if this message stands for several. */
  readonly arrivals?: ReadonlyArray<number>
}

export interface Verdict {
  readonly from: Run
  readonly reign: Reign.Reign
  readonly lost: boolean
  /** The epoch in which the sender votes for this node. */
  readonly vote: number | undefined
}

// Evaluating the evidence

/** Whether there is recent evidence that the master is alive. */
export const hearsMaster = (self: ElectionState, topology: Topology.Topology, now: number): boolean => {
  const { reign, witnessing: { watch } } = self
  if (reign === undefined) return false
  if (State.isMaster(self)) return true
  if (watch === undefined) return Topology.isAlive(topology, reign) || mayRefute(self, topology, reign, now)

  if (isLost(self, watch, topology, now)) return false
  return watch.heard || Topology.isAlive(topology, reign)
}

/** Whether the master still has time to refute a report that it is dead. The report may have come from a node that was
 * cut off by a partition. */
const mayRefute = (self: ElectionState, topology: Topology.Topology, reign: Reign.Reign, now: number): boolean => {
  const { goneAt } = self.witnessing
  return goneAt !== undefined && now - goneAt < Timing.denialGrace && Topology.isReportedDead(topology, reign)
}

/** Returns when this node lost contact with the master, or undefined if it has not. On a witness, this is the time of
 * the last heartbeat. On other nodes, it is `now`. */
export const masterlessSince = (self: ElectionState, topology: Topology.Topology, now: number): number | undefined => {
  const { reign, witnessing: { watch } } = self
  if (reign === undefined || State.isMaster(self)) return undefined
  if (watch?.lost === true) return watch.lastBeat
  return Topology.isActive(topology, reign) ? undefined : now
}

/** The heartbeat timeout, given the cluster's size and recent delays. */
const timeout = (self: ElectionState, { active }: Topology.Topology): number => {
  const base = Timing.baseTimeout(self.minTimeout, active.length)
  return Patience.timeout(self.witnessing.patience, base, Timing.beatInterval(active.length))
}

const isLost = (self: ElectionState, watch: Watch, topology: Topology.Topology, now: number): boolean =>
  watch.lost || watch.refused || now - watch.lastBeat > timeout(self, topology)

// Receiving evidence

/** Handles a heartbeat from the current master. */
export const onBeat = (
  self: ElectionState,
  topology: Topology.Topology,
  beat: Beat,
  now: number,
  out: Array<Output>
): void => {
  const { witnessing } = self
  witnessing.ids = beat.witnesses
  witnessing.isAnnounced = true

  const { watch } = witnessing
  if (watch === undefined) return

  const interval = Timing.beatInterval(topology.active.length)
  for (const at of beat.arrivals ?? [now]) {
    // The first heartbeat also waited for the connection, so it says nothing about the master's delays.
    if (watch.heard) Patience.observe(witnessing.patience, at - watch.lastBeat - interval, at)
    watch.lastBeat = Math.max(watch.lastBeat, at)
    watch.heard = true
  }

  watch.refused = false
  watch.isCutOff = false
  if (watch.lost) {
    watch.lost = false
    sendVerdict(self, topology, false, out)
  }
}

/** Handles a closed heartbeat connection. `refused` means that the master no longer listens at its address. */
export const onWatchEnded = ({ witnessing: { watch } }: ElectionState, target: Run, refused: boolean): void => {
  if (watch !== undefined && State.sameRun(watch.target, target) && refused) watch.refused = true
}

/** Handles another witness's verdict on the current master. */
export const onVerdict = (self: ElectionState, { from, lost, vote }: Verdict, now: number): void => {
  // The voter would refuse a lower epoch, for example after it has abandoned a claim of its own.
  if (vote !== undefined) Epochs.observe(self, vote - 1)

  const { verdicts } = self.witnessing
  if (lost) verdicts.set(from.id, { vote, at: now })
  else verdicts.delete(from.id)
}

/** Lengthens the heartbeat timeout if this node's own timer was late. */
export const onDelay = ({ witnessing: { patience } }: ElectionState, delay: number, now: number): void => {
  if (delay > patience.delay) Patience.observe(patience, delay, now)
}

/** Lengthens the heartbeat timeout, because a replaced master has turned out to be running. */
export const onNeedlessFailover = (self: ElectionState, topology: Topology.Topology, now: number): void =>
  Patience.backOff(self.witnessing.patience, Timing.baseTimeout(self.minTimeout, topology.active.length), now)

/** Records that the master's silence may be due to an outage. Until the next heartbeat, silence starts no claim. */
export const onOutage = ({ witnessing: { watch } }: ElectionState): void => {
  if (watch !== undefined) watch.isCutOff = true
}

/** Discards the evidence that the master failed. A paused process cannot receive heartbeats, so their absence proves
 * nothing. */
export const onPause = ({ witnessing: { verdicts, watch } }: ElectionState, now: number): void => {
  verdicts.clear()
  if (watch === undefined) return

  watch.lastBeat = now
  watch.lost = false
  watch.refused = false
}

/** Discards the evidence about the previous master. */
export const onNewReign = (self: ElectionState, reign: Reign.Reign, out: Array<Output>): void => {
  const { witnessing } = self
  witnessing.ids = []
  witnessing.isAnnounced = false
  witnessing.verdicts.clear()
  witnessing.hasSeenMaster = false
  witnessing.goneAt = undefined
  stopWatching(self, reign, out)
}

// Watching the master

/** Applies gossip's view of the master, and starts or stops watching it as the witness list changes. */
export const followTopology = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number,
  out: Array<Output>
): void => {
  const { reign, witnessing } = self
  if (reign === undefined) return

  const { watch } = witnessing
  const isActive = Topology.isActive(topology, reign)
  const isReportedDead = Topology.isReportedDead(topology, reign)
  const hasLostBeat = watch !== undefined && isLost(self, watch, topology, now)
  if (isActive) {
    witnessing.hasSeenMaster = true
    witnessing.goneAt = undefined
  } else if (isReportedDead) {
    witnessing.goneAt ??= now
  }
  if (hasLostBeat) witnessing.goneAt = Number.NEGATIVE_INFINITY

  // If the master is gone, keep its witness list, because those witnesses choose the next master.
  const computed = isActive ? compute(self, topology, reign.id) : witnessing.ids
  if (!witnessing.isAnnounced || State.isMaster(self)) witnessing.ids = computed

  // Heartbeats contradict a report that the master is dead. A report that the master left is always believed.
  const isRunning = isActive || (isReportedDead && watch?.heard === true && !hasLostBeat)
  // A replaced master learns of it late, so the other nodes count it as a witness again before it does itself.
  const isShunned = Topology.replaced(topology) === self.self.bootId
  const isWitness = isShunned || witnessing.ids.includes(self.self.id) || computed.includes(self.self.id)
  if (isRunning && isWitness && !State.isMaster(self)) startWatching(self, reign, now, out)
  else stopWatching(self, reign, out)
}

const startWatching = ({ witnessing }: ElectionState, reign: Reign.Reign, now: number, out: Array<Output>): void => {
  if (witnessing.watch !== undefined) return

  const target = State.toRun(reign)
  witnessing.watch = {
    target,
    lastBeat: now,
    heard: false,
    refused: false,
    lost: false,
    lostAt: Number.NEGATIVE_INFINITY,
    isCutOff: false
  }
  out.push({ _tag: "Watch", target, reign })
}

const stopWatching = ({ witnessing }: ElectionState, reign: Reign.Reign, out: Array<Output>): void => {
  if (witnessing.watch === undefined) return

  witnessing.watch = undefined
  out.push({ _tag: "Watch", target: undefined, reign })
}

/** Updates and returns the witnesses of this node, which is the master. */
export const appoint = (self: ElectionState, topology: Topology.Topology): ReadonlyArray<MemberId> => {
  self.witnessing.ids = compute(self, topology, self.self.id)
  return self.witnessing.ids
}

const compute = (
  { witnessing }: ElectionState,
  topology: Topology.Topology,
  master: MemberId
): ReadonlyArray<MemberId> => {
  if (witnessing.computed.revision !== topology.revision) {
    const replaced = Topology.replaced(topology)
    const candidates = topology.active.filter(({ bootId }) => bootId !== replaced)
    const ids = Role.witnesses(candidates, master).map(({ id }) => id)
    witnessing.computed = { revision: topology.revision, ids }
  }
  return witnessing.computed.ids
}

/** Reports the master as lost once its heartbeat is overdue, or its address has refused a connection. */
export const judge = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { ids, verdicts, watch } = self.witnessing
  if (watch === undefined || watch.lost) return

  // Once a majority has lost the master, further patience would only make this node miss its turn as the successor.
  const isOutvoted = ids.filter((id) => verdicts.has(id)).length >= Role.majority(ids.length)
  const timeoutMs = isOutvoted ? Timing.baseTimeout(self.minTimeout, topology.active.length) : timeout(self, topology)
  if (!watch.refused && now - watch.lastBeat <= timeoutMs) return

  watch.lost = true
  watch.lostAt = now
  sendVerdict(self, topology, true, out)

  // A departing node expects heartbeats to stop.
  if (self.handover.isRetiring) return
  out.push({
    _tag: "Log",
    message: "lost the master's heartbeat",
    fields: {
      master: watch.target.id,
      evidence: watch.refused ? "connection refused" : "silence",
      silentMs: Math.round(now - watch.lastBeat),
      timeoutMs,
      witnesses: ids.length
    }
  })
}

const sendVerdict = (self: ElectionState, topology: Topology.Topology, lost: boolean, out: Array<Output>): void => {
  const { reign, witnessing } = self
  if (reign === undefined) return

  const to = State.others(self, topology).filter(({ id }) => witnessing.ids.includes(id) && id !== reign.id)
  if (to.length === 0) return
  out.push({ _tag: "SendVerdict", to, reign, lost, vote: lost ? voteAhead(self, topology, to) : undefined })
}

/** Votes for the likely successor without being asked, which saves a round trip. The vote applies to only one epoch, so
 * this node can still claim the master role if the successor is also down. */
const voteAhead = (
  self: ElectionState,
  topology: Topology.Topology,
  recipients: ReadonlyArray<Run>
): Vote | undefined => {
  const heir = State.successors(self, topology)[0]
  if (heir === undefined || self.handover.isFollowing || self.candidacy.claim !== undefined) return undefined
  if (!recipients.some((run) => State.sameRun(run, heir))) return undefined

  // Repeat an open vote for the same node. A higher epoch would invalidate the votes that it has collected.
  const { vote } = self.epochs
  const isRepeat = vote !== undefined && vote.epoch > (self.reign?.epoch ?? 0) && State.sameRun(vote.run, heir)
  const epoch = isRepeat ? vote.epoch : Epochs.next(self)
  if (epoch >= Reign.limit) return undefined

  Epochs.recordVote(self, epoch, heir)
  return { run: State.toRun(heir), epoch }
}

/** Returns when to check for a heartbeat next. One check comes shortly before the timeout. If that timer fires late, the
 * witness knows that its own process was paused, and does not blame the master. */
export const nextWake = (self: ElectionState, topology: Topology.Topology, now: number): number => {
  const { watch } = self.witnessing
  if (watch === undefined) return Number.POSITIVE_INFINITY

  const deadline = watch.lastBeat + timeout(self, topology)
  const earlyCheck = deadline - Timing.lateness
  if (earlyCheck > now) return earlyCheck

  const recheck = now + recheckInterval
  const overdue = deadline + 1
  return !watch.lost && overdue > now ? Math.min(recheck, overdue) : recheck
}
