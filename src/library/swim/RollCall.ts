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
import type { CalledPeer, RollCall } from "./state/RollCallState.ts"
import type * as SuspicionState from "./state/SuspicionState.ts"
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
const awaitsLeader = (core: Core.Core, self: RollCall): boolean =>
  core.now < self.startedAt + core.minorityTimeout && silent(core, self).some(({ peer }) => isLeader(self, peer))

/** Sets the leader and the replicas that this member depends on in the election `key`, or withdraws from that election. */
export const follow = (
  core: Core.Core,
  key: string,
  leader: Member.Run | undefined,
  replicas: ReadonlyArray<Member.Run> = []
): void => {
  if (leader === undefined || leader.bootId === core.self.bootId) core.rollCalls.leaders.delete(key)
  else core.rollCalls.leaders.set(key, leader)

  if (replicas.length === 0) core.rollCalls.replicas.delete(key)
  else core.rollCalls.replicas.set(key, replicas)
}

const follows = (core: Core.Core, bootId: Member.BootId): boolean =>
  core.rollCalls.leaders.values().some((leader) => leader.bootId === bootId)

/** Has the next step probe a peer that failed a call. If the probe fails too, a roll call starts, and a peer that refused
 * its stream is declared dead without a suspicion. A leader is left to its election, which knows how long to wait. */
export const check = (core: Core.Core, peer: Member.Run): void => {
  if (core.rollCalls.unchecked.size < sampleSize && !follows(core, peer.bootId)) {
    core.rollCalls.unchecked.set(peer.bootId, peer)
  }
}

export const probeUnchecked = (core: Core.Core): void => {
  for (const peer of core.rollCalls.unchecked.values()) {
    const row = Members.findActive(core.table, peer)
    if (row >= 0 && core.status === "alive") Probe.request(core, row)
  }
  core.rollCalls.unchecked.clear()
}

/** Starts a roll call after a failed probe, unless one is running or this member depends on no peer. */
export const start = (core: Core.Core, checked?: Member.Run): void => {
  if (core.rollCalls.current !== undefined) return

  const leaders = [...core.rollCalls.leaders.values()]
  const needed = leaders.concat(...core.rollCalls.replicas.values(), checked ?? [])
  if (needed.length === 0) return

  const self: RollCall = {
    leaders,
    needed,
    postponed: new Set(),
    called: new Map(),
    startedAt: core.now,
    round: 0,
    due: false,
    isEnding: false
  }
  core.rollCalls.current = self

  add(core, self, needed.map((peer) => Members.findActive(core.table, peer)).filter((row) => row >= 0))
  pingSilent(core, self)
}

/** With `minorityTimeout`, an expired suspicion waits for the roll call, which finds out which side this member is on.
 * Returns whether it does. */
export const postpone = (core: Core.Core, suspicion: SuspicionState.Suspicion): boolean => {
  if (core.minorityTimeout === 0) return false

  if (follows(core, suspicion.bootId)) start(core)
  core.rollCalls.current?.postponed.add(suspicion)
  return core.rollCalls.current !== undefined
}

const add = (core: Core.Core, self: RollCall, rows: ReadonlyArray<number>): void => {
  for (const row of new Set(rows)) {
    const { bootId, id } = Members.identity(core.table, row)
    const incarnation = Members.incarnation(core.table, row)
    self.called.set(Core.nextSeq(core), { id, bootId, incarnation, acked: false, dialed: false })
  }
}

const addSample = (core: Core.Core, self: RollCall, count: number): void => {
  const known = new Set(Array.from(self.called.values(), (peer) => Members.findActive(core.table, peer)))
  add(core, self, Members.sample(core.table, core.random, count, (row) => !known.has(row)))
}

/** Only a running member raises its incarnation, so that counts as a response. */
const hasResponded = (core: Core.Core, peer: CalledPeer): boolean => {
  if (peer.acked) return true
  const row = Members.findActive(core.table, peer)
  return row >= 0 && Members.incarnation(core.table, row) > peer.incarnation
}

/** The peers that have not responded and still count as active. */
const silent = (core: Core.Core, self: RollCall) =>
  Array.from(self.called, ([seq, peer]) => ({ seq, peer, row: Members.findActive(core.table, peer) }))
    .filter(({ peer, row }) => row >= 0 && !hasResponded(core, peer))

/** Whether the regular protocol can cope, because the needed peers or most peers have responded. */
const isNeedless = (core: Core.Core, self: RollCall): boolean => {
  const present = [...self.called.values()].filter((peer) => hasResponded(core, peer))
  if (self.needed.every(({ bootId }) => present.some((peer) => peer.bootId === bootId))) return true

  // A sample is not exact enough to decide whether to wait. This member counts toward its own side.
  if (core.minorityTimeout > 0) return self.round >= fullRound && 2 * present.length >= self.called.size
  return self.round > 0 && 2 * present.length > self.called.size
}

const pingSilent = (core: Core.Core, self: RollCall): void => {
  for (const { peer, row, seq } of silent(core, self)) {
    const messages = Probe.withAccusation(core, row, Probe.ping(core, seq, peer.id))
    Outgoing.sendOnly(core, Members.identity(core.table, row).address, messages)
  }
  Core.timer(core, core.params.probeInterval, Core.Kind.rollCall)
}

const isLeader = (self: RollCall, peer: CalledPeer): boolean =>
  self.leaders.some(({ bootId }) => bootId === peer.bootId)

/** Gossips a claim, and sends it to some peers that have responded, which gossip would rarely pick. */
const announce = (core: Core.Core, self: RollCall, peer: CalledPeer, status: "suspect" | "dead"): void => {
  const row = Members.findActive(core.table, peer)
  if (row < 0) return
  Rumor.claim(core, peer, status, { spread: true })

  const present = self.called.values().filter(({ acked }) => acked).map((other) =>
    Members.findActive(core.table, other)
  )
  for (const other of present.filter((other) => other >= 0).take(sampleSize)) {
    Outgoing.sendOnly(core, Members.identity(core.table, other).address, [Rumor.stateOf(core, row)])
  }
}

export const onTimer = (core: Core.Core): void => {
  if (core.rollCalls.current !== undefined) core.rollCalls.current.due = true
}

/** Runs the next round if it is due. Call after processing all received packets. If that ends the roll call, it returns
 * the suspicions that were postponed. */
export const advance = (core: Core.Core): ReadonlyArray<SuspicionState.Suspicion> => {
  const self = core.rollCalls.current
  if (self?.due !== true) return []

  self.due = false
  if (core.status !== "alive") core.rollCalls.current = undefined
  else if (isNeedless(core, self)) end(core, self)
  else runRound(core, self)

  return core.rollCalls.current === undefined ? [...self.postponed] : []
}

/** Ends a roll call that got enough responses. */
const end = (core: Core.Core, self: RollCall): void => {
  // Most peers have missed a full round, so the silence was an outage. After a shorter roll call, a restart would keep a
  // failed leader from ever being declared dead.
  if (self.round > fullRound) Suspicion.restartAll(core)

  // The network may have healed since the last pings, so the postponed suspects get one more.
  if (self.isEnding || self.postponed.size === 0) core.rollCalls.current = undefined
  else pingSilent(core, self)

  // As in `conclude`. Otherwise, slow probes would add to the wait in the next outage.
  if (self.round >= lastRound(core)) Awareness.apply(core.awareness, -core.awareness.score)
  self.isEnding = true
}

const runRound = (core: Core.Core, self: RollCall): void => {
  self.round++
  if (self.round >= lastRound(core) && !awaitsLeader(core, self)) return conclude(core, self)

  if (self.round < fullRound) addSample(core, self, sampleSize)
  if (self.round === fullRound) addSample(core, self, maxCalled)

  // A leader that other members can reach refutes this, which counts as a response.
  if (self.round >= fullRound) {
    for (const { peer } of silent(core, self)) {
      if (isLeader(self, peer)) announce(core, self, peer, "suspect")
    }
  }

  pingSilent(core, self)
  dial(core, self)
}

/** Ends a roll call whose time is up, and declares the silent peers dead. */
const conclude = (core: Core.Core, self: RollCall): void => {
  core.rollCalls.current = undefined

  // With no peer to tell, the verdict would only wait to do harm after a partition heals.
  const isAlone = !self.called.values().some(({ acked }) => acked)
  for (const { peer, row } of silent(core, self)) {
    if (isLeader(self, peer) && !isAlone) announce(core, self, peer, "dead")
    else Rumor.presumeDead(core, row, peer)
  }

  // The failed probes are explained, so they say nothing about this member's health.
  Awareness.apply(core.awareness, -core.awareness.score)
  Recovery.retryFailedSoon(core)
}

/** Pings each silent peer once over a stream. Half of the streams stay free for state exchanges. */
const dial = (core: Core.Core, self: RollCall): void => {
  if (self.round < streamRound || !core.params.streamPing) return

  for (const [seq, peer] of self.called) {
    if (2 * core.streams.open.size >= core.params.maxStreams) return

    const row = Members.findActive(core.table, peer)
    if (row < 0 || peer.dialed || hasResponded(core, peer)) continue

    peer.dialed = true
    Sync.open(core, { purpose: "ping", address: Members.identity(core.table, row).address, argument: seq })
  }
}

export const onAck = (core: Core.Core, seq: number): void => {
  const peer = core.rollCalls.current?.called.get(seq)
  if (peer !== undefined) peer.acked = true
}

/** Handles a refused stream for the ping `seq`, which a silent peer gives only if it has exited or is behind a
 * rejecting firewall. */
export const onRefused = (core: Core.Core, seq: number): void => {
  const self = core.rollCalls.current
  const peer = self?.called.get(seq)
  if (self === undefined || peer === undefined || isNeedless(core, self)) return

  if (!peer.acked) announce(core, self, peer, "dead")
  dial(core, self)
}
