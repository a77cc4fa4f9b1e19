/** Detects the loss of most members at once, for a member that depends on a leader or on replicas. PURE.
 *
 * Regular probes visit one peer at a time, slow down when no relay responds, and rely on other members to confirm a
 * suspicion. With most members gone, that takes minutes. A failed probe therefore starts a roll call, which pings the
 * peers that this member needs, then a sample of its peers, and then all of them, one step per probe interval.
 *
 * The roll call ends as soon as the needed peers or most peers have responded, so a cluster that is merely slow pays for a
 * few pings. The member that holds it may be the one that is cut off, so it gossips only the verdicts with better evidence
 * than silence: a refused connection, or a leader's failure to refute a suspicion.
 *
 * Invariants: M5 (one roll call at a time, with a bounded number of peers and streams). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import * as Recovery from "./Recovery.ts"
import * as Rumor from "./Rumor.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Sync from "./Sync.ts"

const sampleSize = 16
const maxCalled = 1024
/** The round that pings every peer, and suspects the leaders. */
const fullRound = 2
/** The first round that also tries streams. By then, a leader that other members can reach has refuted the suspicion. */
const streamRound = fullRound + 1

/** The round in which silent peers are declared dead. */
const lastRound = (core: Core.Core): number => Math.ceil(2 * core.params.suspicionAlpha)

/** Whether `minorityTimeout` extends the roll call. */
const awaitsLeader = (core: Core.Core, self: Core.RollCall): boolean =>
  core.now < self.startedAt + core.minorityTimeout && silent(core, self).some(({ peer }) => isLeader(self, peer))

/** Sets the leader and the replicas that this member depends on in the election `key`, or withdraws from that election. */
export const follow = (
  core: Core.Core,
  key: string,
  leader: Member.Run | undefined,
  replicas: ReadonlyArray<Member.Run> = []
): void => {
  if (leader === undefined || leader.bootId === core.self.bootId) core.leaders.delete(key)
  else core.leaders.set(key, leader)
  if (replicas.length === 0) core.replicas.delete(key)
  else core.replicas.set(key, replicas)
}

const follows = (core: Core.Core, bootId: Member.BootId): boolean =>
  core.leaders.values().some((leader) => leader.bootId === bootId)

/** Has the next step probe a peer that failed a call. If the probe fails too, a roll call starts, and a peer that refused
 * its stream is declared dead without a suspicion. A leader is left to its election, which knows how long to wait. */
export const check = (core: Core.Core, peer: Member.Run): void => {
  if (core.unchecked.size < sampleSize && !follows(core, peer.bootId)) core.unchecked.set(peer.bootId, peer)
}

export const probeUnchecked = (core: Core.Core): void => {
  for (const peer of core.status === "alive" ? core.unchecked.values() : []) {
    const row = rowOf(core, peer)
    const probe = row < 0 ? undefined : Probe.startExtra(core, row)
    if (probe !== undefined) probe.requested = true
  }
  core.unchecked.clear()
}

/** Starts a roll call after a failed probe, unless one is running or this member depends on no peer. */
export const start = (core: Core.Core, checked?: Member.Run): void => {
  if (core.rollCall !== undefined) return
  const leaders = [...core.leaders.values()]
  const needed = leaders.concat(...core.replicas.values(), checked ?? [])
  if (needed.length === 0) return
  const self: Core.RollCall = {
    leaders,
    needed,
    postponed: new Set(),
    called: new Map(),
    startedAt: core.now,
    round: 0,
    due: false,
    isEnding: false
  }
  core.rollCall = self
  add(core, self, needed.map((peer) => rowOf(core, peer)).filter((row) => row >= 0))
  pingSilent(core, self)
}

/** With `minorityTimeout`, an expired suspicion waits for the roll call, which finds out which side this member is on.
 * Returns whether it does. */
export const postpone = (core: Core.Core, suspicion: Core.Suspicion): boolean => {
  if (core.minorityTimeout === 0) return false
  if (follows(core, suspicion.bootId)) start(core)
  core.rollCall?.postponed.add(suspicion)
  return core.rollCall !== undefined
}

/** Returns -1 unless the process is alive or suspect. */
const rowOf = (core: Core.Core, { bootId, id }: Member.Run): number => {
  const row = Members.find(core.table, id)
  const isActive = row >= 0 && Members.isActive(core.table, row) && Members.identity(core.table, row).bootId === bootId
  return isActive ? row : -1
}

const add = (core: Core.Core, self: Core.RollCall, rows: ReadonlyArray<number>): void => {
  for (const row of new Set(rows)) {
    const { bootId, id } = Members.identity(core.table, row)
    const incarnation = Members.incarnation(core.table, row)
    self.called.set(Core.nextSeq(core), { id, bootId, incarnation, acked: false, dialed: false })
  }
}

const addSample = (core: Core.Core, self: Core.RollCall, count: number): void => {
  const known = new Set(Array.from(self.called.values(), (peer) => rowOf(core, peer)))
  const rows: Array<number> = []
  Members.sample(core.table, core.random, { count, accept: (row) => !known.has(row), into: rows })
  add(core, self, rows)
}

/** Only a running member raises its incarnation, so that counts as a response. */
const hasResponded = (core: Core.Core, peer: Core.CalledPeer): boolean => {
  if (peer.acked) return true
  const row = rowOf(core, peer)
  return row >= 0 && Members.incarnation(core.table, row) > peer.incarnation
}

/** The peers that have not responded and still count as active. */
const silent = (core: Core.Core, self: Core.RollCall) =>
  Array.from(self.called, ([seq, peer]) => ({ seq, peer, row: rowOf(core, peer) }))
    .filter(({ peer, row }) => row >= 0 && !hasResponded(core, peer))

/** Whether the regular protocol can cope, because the needed peers or most peers have responded. */
const isNeedless = (core: Core.Core, self: Core.RollCall): boolean => {
  const present = [...self.called.values()].filter((peer) => hasResponded(core, peer))
  if (self.needed.every(({ bootId }) => present.some((peer) => peer.bootId === bootId))) return true
  // A sample is not exact enough to decide whether to wait. This member counts toward its own side.
  if (core.minorityTimeout > 0) return self.round >= fullRound && 2 * present.length >= self.called.size
  return self.round > 0 && 2 * present.length > self.called.size
}

const pingSilent = (core: Core.Core, self: Core.RollCall): void => {
  for (const { peer, row, seq } of silent(core, self)) {
    Outgoing.sendOnly(
      core,
      Members.identity(core.table, row).address,
      Probe.withAccusation(core, row, Probe.ping(core, seq, peer.id))
    )
  }
  Core.timer(core, core.params.probeInterval, Core.Kind.rollCall)
}

const isLeader = (self: Core.RollCall, peer: Core.CalledPeer): boolean =>
  self.leaders.some(({ bootId }) => bootId === peer.bootId)

/** Gossips a claim, and sends it to some peers that have responded, which gossip would rarely pick. */
const announce = (core: Core.Core, self: Core.RollCall, peer: Core.CalledPeer, status: "suspect" | "dead"): void => {
  const row = rowOf(core, peer)
  if (row < 0) return
  Rumor.claim(core, peer, status, { spread: true })
  const present = self.called.values().filter(({ acked }) => acked).map((other) => rowOf(core, other))
  for (const other of present.filter((other) => other >= 0).take(sampleSize)) {
    Outgoing.sendOnly(core, Members.identity(core.table, other).address, [Rumor.stateOf(core, row)])
  }
}

export const onTimer = (core: Core.Core): void => {
  if (core.rollCall !== undefined) core.rollCall.due = true
}

/** Runs the next round if it is due. Call after processing all received packets. If that ends the roll call, it returns
 * the suspicions that were postponed. */
export const advance = (core: Core.Core): ReadonlyArray<Core.Suspicion> => {
  const self = core.rollCall
  if (self?.due !== true) return []
  self.due = false
  if (core.status !== "alive") core.rollCall = undefined
  else if (isNeedless(core, self)) end(core, self)
  else if (++self.round >= lastRound(core) && !awaitsLeader(core, self)) conclude(core, self)
  else runRound(core, self)
  return core.rollCall === undefined ? [...self.postponed] : []
}

/** The network may have healed since the last pings, so the postponed suspects get one more. */
const end = (core: Core.Core, self: Core.RollCall): void => {
  // Most peers have missed a full round, so the silence was an outage. After a shorter roll call, a restart would keep a
  // failed leader from ever being declared dead.
  if (self.round > fullRound) Suspicion.restartAll(core)
  if (self.isEnding || self.postponed.size === 0) core.rollCall = undefined
  else pingSilent(core, self)
  // As in `conclude`. Otherwise, slow probes would add to the wait in the next outage.
  if (self.round >= lastRound(core)) Awareness.apply(core.awareness, -core.awareness.score)
  self.isEnding = true
}

const runRound = (core: Core.Core, self: Core.RollCall): void => {
  if (self.round <= fullRound) addSample(core, self, self.round < fullRound ? sampleSize : maxCalled)
  for (const { peer } of self.round >= fullRound ? silent(core, self) : []) {
    if (isLeader(self, peer)) announce(core, self, peer, "suspect")
  }
  pingSilent(core, self)
  dial(core, self)
}

const conclude = (core: Core.Core, self: Core.RollCall): void => {
  core.rollCall = undefined
  // With no peer to tell, the verdict would only wait to do harm after a partition heals.
  const isAlone = !self.called.values().some(({ acked }) => acked)
  for (const { peer, row } of silent(core, self)) {
    if (isLeader(self, peer) && !isAlone) announce(core, self, peer, "dead")
    else Rumor.presumeDead(core, row, peer)
  }
  // The failed probes are explained, so they say nothing about this member's health.
  Awareness.apply(core.awareness, -core.awareness.score)
  Recovery.scheduleDead(core, true)
}

/** Pings each silent peer once over a stream. Half of the streams stay free for state exchanges. */
const dial = (core: Core.Core, self: Core.RollCall): void => {
  if (self.round < streamRound || !core.params.streamPing) return
  for (const [seq, peer] of self.called) {
    if (2 * core.streams.size >= core.params.maxStreams) return
    const row = peer.dialed || hasResponded(core, peer) ? -1 : rowOf(core, peer)
    if (row < 0) continue
    peer.dialed = true
    Sync.open(core, { purpose: "ping", address: Members.identity(core.table, row).address, argument: seq })
  }
}

export const onAck = (core: Core.Core, seq: number): void => {
  const peer = core.rollCall?.called.get(seq)
  if (peer !== undefined) peer.acked = true
}

/** Handles a refused stream for the ping `seq`, which a silent peer gives only if it has exited or is behind a
 * rejecting firewall. */
export const onRefused = (core: Core.Core, seq: number): void => {
  const self = core.rollCall
  const peer = self?.called.get(seq)
  if (self === undefined || peer === undefined || isNeedless(core, self)) return
  if (!peer.acked) announce(core, self, peer, "dead")
  dial(core, self)
}
