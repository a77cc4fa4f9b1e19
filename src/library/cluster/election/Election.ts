/** The election: decides which reign this node follows, and detects master failure. `ClusterActor` runs it, and programs
 * see its result as the `Roles` service. PURE.
 *
 * The oldest nodes other than the master act as witnesses and receive its heartbeats. When a majority of witnesses lose
 * contact with the master, the highest-ranked eligible node claims the master role. If there are too few witnesses,
 * failover waits for gossip to declare the master dead. While a node can still reach its master, it accepts a new
 * master only after a handover or a majority vote of the witnesses. Heartbeats take precedence over gossip, which may
 * be stale after a partition. Invariants: R1, R2 (the reign only increases). */
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Answer, Output, Support, Vote } from "../state/ClusterMessage.ts"
import * as Claim from "./Claim.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Patience from "./Patience.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"
import * as Topology from "./Topology.ts"

export const observeEpoch = (self: ElectionState, epoch: number): void => {
  if (Number.isSafeInteger(epoch) && epoch < Reign.limit - 1) self.floor = Math.max(self.floor, epoch)
}

/** Makes this master start a new reign if the catalog contains a higher epoch. Otherwise, existing records would
 * take precedence over the master's writes. */
export const renewAbove = (self: ElectionState, epoch: number): void => {
  observeEpoch(self, epoch)
  if (State.isMaster(self) && self.reign !== undefined && self.reign.epoch < epoch) self.renewing = true
}

/** Handles a reign received from a peer, or from gossip if `from` is undefined. */
export const hear = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign,
  from: Run | undefined,
  now: number,
  out: Array<Output>
): void => {
  if (!Reign.isValid(reign)) return void out.push({ _tag: "Rejected", reason: "malformed reign" })
  observeEpoch(self, reign.epoch)
  if (from !== undefined && from.bootId === self.deposed) {
    self.deposed = undefined
    self.recallAt = now
    Patience.backOff(self.patience, State.baseTimeout(self.minTimeout, topology.active.length), now)
  }
  if (!Reign.isLower(self.reign, reign)) return
  if (Reign.isHeldBy(reign, self.self)) return obey(self, topology, reign, "this node is already the master", now, out)
  const known = self.reign
  const supported = reign.kind !== "plain"
  if (State.isMaster(self)) {
    if (supported) return obey(self, topology, reign, "another node replaced this one as master", now, out)
    return suspend(self, reign, now)
  }
  if (known === undefined || supported) return obey(self, topology, reign, "learned of a newer master", now, out)
  if (State.sameRun(known, reign)) {
    return obey(self, topology, reign, "the current master started a new epoch", now, out)
  }
  if (from !== undefined && State.sameRun(known, from)) {
    return obey(self, topology, reign, "the previous master acknowledged its successor", now, out)
  }
  if (!State.hearsMaster(self, topology, now)) {
    return obey(self, topology, reign, "the master stopped responding", now, out)
  }
  suspend(self, reign, now)
}

const suspend = (self: ElectionState, reign: Reign.Reign, now: number): void => {
  if (!Reign.isLower(self.pending, reign)) return
  if (self.pending === undefined) self.pendingSince = now
  self.pending = self.rival = reign
  self.contestAt = now
}

/** The only function that changes the reign. Invariants: R1, R2. */
const obey = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign,
  reason: string,
  now: number,
  out: Array<Output>
): void => {
  const former = self.reign
  const wasMaster = State.isMaster(self)
  const { witnesses } = self
  const replaced = reign.kind === "witnessed" && Reign.isSuccessor(reign, former) ? former?.bootId : undefined
  self.deposed = replaced === reign.bootId ? undefined : replaced
  self.reign = reign
  self.reignSince = now
  if (!wasMaster) self.masterSince = self.beatAt = now
  self.recallAt = former === undefined ? now : nextRecall(self, topology, now)
  self.holderSeen = false
  self.goneAt = undefined
  self.renewing = false
  self.floor = Math.max(self.floor, reign.epoch)
  if (!Reign.isLower(reign, self.pending)) self.pending = undefined
  self.verdicts.clear()
  self.witnesses = []
  self.announced = false
  self.claim = undefined
  self.claimAt = undefined
  self.basis = undefined
  self.nextBeat = now
  self.greetAt = now + State.settleTime
  self.greeted.until = self.greetAt
  if (self.watch !== undefined) {
    self.watch = undefined
    out.push({ _tag: "Watch", target: undefined, reign })
  }
  // Reserve the next epoch too, so that claiming it needs no disk write.
  const next = Math.min(self.floor + 1, Reign.limit - 1)
  out.push(
    { _tag: "Persist", floor: next, reign, claim: next },
    { _tag: "SetItem", reign },
    {
      _tag: "Log",
      message: State.isMaster(self) ? "became master" : "accepted a new master or epoch",
      fields: {
        reason,
        epoch: reign.epoch,
        master: reign.id,
        kind: reign.kind,
        witnesses: reign.witnesses,
        former: former === undefined ? "none" : `${former.id} (${former.epoch})`
      }
    }
  )
  if (!State.isMaster(self) && !wasMaster) return
  // A master that its witnesses replaced has no followers of its own to inform. It only shows them that it is running.
  const to = State.others(self, topology)
  const isDeposed = self.deposed === self.self.bootId
  out.push({ _tag: "Announce", to: isDeposed ? to.filter(({ id }) => witnesses.includes(id)) : to, reign })
}

/** Accepts the reign created by a handover. Called on both the old and the new master. */
export const grant = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign,
  now: number,
  out: Array<Output>
): void => {
  if (Reign.isLower(self.reign, reign)) obey(self, topology, reign, "the master handed over its role", now, out)
}

export const contacted = (self: ElectionState, now: number): void => {
  if (self.contacted) return
  self.contacted = true
  self.notBefore = Math.min(self.notBefore, now)
  self.settleUntil = now + State.settleAfterContact
}

export const beat = (
  self: ElectionState,
  topology: Topology.Topology,
  message: {
    readonly from: Run
    readonly reign: Reign.Reign
    readonly witnesses: ReadonlyArray<MemberId>
    readonly arrivals?: ReadonlyArray<number>
  },
  now: number,
  out: Array<Output>
): void => {
  if (Reign.isLower(self.reign, message.reign)) hear(self, topology, message.reign, message.from, now, out)
  if (
    self.reign === undefined || !Reign.equals(self.reign, message.reign) || !State.sameRun(self.reign, message.from)
  ) {
    return void out.push({ _tag: "Rejected", reason: "beat of another reign" })
  }
  self.witnesses = message.witnesses
  self.announced = true
  const { watch } = self
  if (watch === undefined || !State.sameRun(watch.target, message.from)) return
  for (const at of message.arrivals ?? [now]) {
    if (watch.heard) {
      Patience.observe(self.patience, at - watch.lastBeat - State.beatInterval(topology.active.length), at)
    }
    watch.lastBeat = Math.max(watch.lastBeat, at)
    watch.heard = true
  }
  watch.refused = watch.isCutOff = false
  if (watch.lost) {
    watch.lost = false
    sendVerdict(self, topology, false, out)
  }
}

/** Handles a closed heartbeat connection. `refused` means that the master no longer listens at its address. */
export const watchEnded = (self: ElectionState, target: Run, refused: boolean): void => {
  if (self.watch !== undefined && State.sameRun(self.watch.target, target) && refused) self.watch.refused = true
}

export const verdict = (
  self: ElectionState,
  topology: Topology.Topology,
  message: {
    readonly from: Run
    readonly reign: Reign.Reign
    readonly lost: boolean
    readonly vote: number | undefined
  },
  now: number,
  out: Array<Output>
): void => {
  hear(self, topology, message.reign, undefined, now, out)
  if (!Reign.equals(self.reign, message.reign) || !Topology.isActive(topology, message.from)) {
    return void out.push({ _tag: "Rejected", reason: "verdict on another reign" })
  }
  // The voter would refuse a lower epoch, for example after it has abandoned a claim of its own.
  if (message.vote !== undefined) observeEpoch(self, message.vote - 1)
  if (message.lost) self.verdicts.set(message.from.id, { vote: message.vote, at: now })
  else self.verdicts.delete(message.from.id)
}

/** The other witnesses of the master. */
const otherWitnesses = (self: ElectionState, topology: Topology.Topology, reign: Reign.Reign): Array<Run> =>
  State.others(self, topology).filter((run) => self.witnesses.includes(run.id) && run.id !== reign.id)

const sendVerdict = (self: ElectionState, topology: Topology.Topology, lost: boolean, out: Array<Output>): void => {
  const { reign } = self
  if (reign === undefined) return
  const to = otherWitnesses(self, topology, reign)
  if (to.length === 0) return
  out.push({ _tag: "SendVerdict", to, reign, lost, vote: lost ? vote(self, topology, to) : undefined })
}

/** Votes for the likely successor without being asked, which saves a round trip. The vote applies to only one epoch, so
 * this node can still claim the master role if the successor is also down. */
const vote = (self: ElectionState, topology: Topology.Topology, witnesses: ReadonlyArray<Run>): Vote | undefined => {
  const heir = Claim.successors(self, topology)[0]
  if (heir === undefined || self.following || self.claim !== undefined) return undefined
  if (!witnesses.some((run) => State.sameRun(run, heir))) return undefined
  const { supported } = self
  const given = supported !== undefined && supported.epoch > (self.reign?.epoch ?? 0) &&
    State.sameRun(supported.run, heir)
  const epoch = given ? supported.epoch : Claim.nextEpoch(self)
  if (epoch >= Reign.limit) return undefined
  const run = { id: heir.id, bootId: heir.bootId }
  self.supported = { epoch, run }
  observeEpoch(self, epoch)
  return { run, epoch }
}

/** Decides whether to support a claim to the master role. A node supports at most one claim per epoch. While the
 * current master is reachable, the node supports only that master's claims. */
export const support = (
  self: ElectionState,
  topology: Topology.Topology,
  claim: Reign.Reign,
  now: number
): Extract<Answer, { readonly _tag: "Supported" }> => {
  const answer = (word: Support): Extract<Answer, { readonly _tag: "Supported" }> => ({
    _tag: "Supported",
    support: word,
    reign: self.reign
  })
  if (!Reign.isValid(claim) || !Reign.isLower(self.reign, claim)) return answer("refused")
  const { supported } = self
  const given = supported?.epoch === claim.epoch && State.sameRun(claim, supported.run)
  if (supported !== undefined && claim.epoch <= supported.epoch && !given) return answer("refused")
  const renewal = self.reign !== undefined && State.sameRun(self.reign, claim)
  if (!renewal && State.hearsMaster(self, topology, now)) return answer("hearing")
  if (self.claim?.reign.epoch === claim.epoch && !yields(self.claim, claim)) return answer("refused")
  if (!renewal && expectsVotes(self, topology, now)) return answer("refused")
  self.supported = { epoch: claim.epoch, run: { id: claim.id, bootId: claim.bootId } }
  observeEpoch(self, claim.epoch)
  // Give the claimant time to finish.
  self.claim = undefined
  self.claimAt = undefined
  self.notBefore = Math.max(self.notBefore, now + State.supportTimeout)
  return answer("supported")
}

/** Whether this node is next in line and has just lost contact with the master. If so, votes for this node are
 * probably on their way. */
const expectsVotes = (self: ElectionState, topology: Topology.Topology, now: number): boolean => {
  const { following, retiring, watch } = self
  if (watch?.lost !== true || now - watch.lostAt >= State.supportTimeout || following || retiring) return false
  const heir = Claim.successors(self, topology)[0]
  return heir !== undefined && State.sameRun(heir, self.self)
}

/** When two witnesses claim the same epoch, the younger one yields. */
const yields = (own: State.Claim, other: Reign.Reign): boolean =>
  own.basis === "witnessed" && Role.compareAge(own.reign, other) > 0

export const supportAnswered = (
  self: ElectionState,
  topology: Topology.Topology,
  message: {
    readonly from: Run
    readonly epoch: number
    readonly support: Support
    readonly reign: Reign.Reign | undefined
  },
  now: number,
  out: Array<Output>
): void => {
  if (message.reign !== undefined) hear(self, topology, message.reign, message.from, now, out)
  const { claim } = self
  if (claim === undefined || claim.reign.epoch !== message.epoch || !claim.asked.has(message.from.id)) return
  claim.answers.set(message.from.id, message.support)
}

/** Advances the election after each input. */
export const settle = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  checkLateness(self, now, out)
  followWitnesses(self, topology, now, out)
  judgeWatch(self, topology, now, out)
  settlePending(self, topology, now, out)
  const conclude = () => {
    const decision = Claim.progress(self, topology, now, out)
    if (decision !== undefined) decide(self, topology, decision, now, out)
  }
  conclude()
  // A new claim may win immediately, because witnesses can vote before they are asked.
  if (Claim.consider(self, topology, now, out)) conclude()
  emitBeat(self, topology, now, out)
  greet(self, topology, now, out)
  recall(self, topology, now, out)
  self.expected = nextWake(self, topology, now)
}

const decide = (
  self: ElectionState,
  topology: Topology.Topology,
  { reason, reign }: Claim.Decision,
  now: number,
  out: Array<Output>
): void => Reign.isLower(self.reign, reign) ? obey(self, topology, reign, reason, now, out) : Claim.abandon(self, now)

/** Discards any evidence that the master failed if this process was paused. A paused process cannot receive heartbeats,
 * so their absence proves nothing. */
const checkLateness = (self: ElectionState, now: number, out: Array<Output>): void => {
  if (now - self.expected > self.patience.delay) Patience.observe(self.patience, now - self.expected, now)
  if (now - self.expected <= State.lateness) return
  out.push({ _tag: "Rejected", reason: "own evidence after a late wake-up" })
  if (self.watch !== undefined) {
    self.watch.lastBeat = now
    self.watch.lost = false
    self.watch.refused = false
  }
  self.verdicts.clear()
  self.basis = undefined
  if (self.claim !== undefined) Claim.abandon(self, now)
}

const followWitnesses = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { reign } = self
  if (reign === undefined) return
  const present = Topology.isActive(topology, reign)
  const heard = present || State.isDeathContradicted(self, topology, now)
  if (present) {
    self.holderSeen = true
    self.goneAt = undefined
  } else if (Topology.isReportedDead(topology, reign)) self.goneAt ??= now
  if (self.watch !== undefined && State.isLost(self.watch, topology, now)) self.goneAt = Number.NEGATIVE_INFINITY
  // If the master is gone, keep its witness list, because those witnesses choose the next master.
  const computed = present ? computeWitnesses(self, topology, reign.id) : self.witnesses
  if (!self.announced || State.isMaster(self)) self.witnesses = computed
  // A replaced master learns of it late, so the other nodes count it as a witness again before it does itself.
  const isShunned = Topology.replaced(topology) === self.self.bootId
  const watches = heard && !State.isMaster(self) &&
    (isShunned || self.witnesses.includes(self.self.id) || computed.includes(self.self.id))
  if (self.watch === undefined && watches) {
    const target = { id: reign.id, bootId: reign.bootId }
    const { minTimeout, patience } = self
    const evidence = { lastBeat: now, heard: false, refused: false, lost: false, lostAt: -Infinity, isCutOff: false }
    self.watch = { target, minTimeout, patience, ...evidence }
    out.push({ _tag: "Watch", target, reign })
  } else if (self.watch !== undefined && !watches) {
    self.watch = undefined
    out.push({ _tag: "Watch", target: undefined, reign })
  }
}

const computeWitnesses = (
  self: ElectionState,
  topology: Topology.Topology,
  master: MemberId
): ReadonlyArray<MemberId> => {
  if (self.computed.revision !== topology.revision) {
    const replaced = Topology.replaced(topology)
    const ids = Role.witnesses(topology.active.filter(({ bootId }) => bootId !== replaced), master).map((node) =>
      node.id
    )
    self.computed = { revision: topology.revision, ids }
  }
  return self.computed.ids
}

const judgeWatch = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { watch } = self
  if (watch === undefined || watch.lost) return
  // Once a majority has lost the master, further patience would only make this node miss its turn as the successor.
  const isOutvoted = self.witnesses.filter((id) => self.verdicts.has(id)).length >= Role.majority(self.witnesses.length)
  const { length } = topology.active
  const timeoutMs = isOutvoted ? State.baseTimeout(self.minTimeout, length) : State.lostAfter(watch, length)
  if (!watch.refused && now - watch.lastBeat <= timeoutMs) return
  watch.lost = true
  watch.lostAt = now
  sendVerdict(self, topology, true, out)
  if (self.retiring) return // A departing node expects heartbeats to stop.
  out.push({
    _tag: "Log",
    message: "lost the master's heartbeat",
    fields: {
      master: watch.target.id,
      evidence: watch.refused ? "connection refused" : "silence",
      silentMs: Math.round(now - watch.lastBeat),
      timeoutMs,
      witnesses: self.witnesses.length
    }
  })
}

const settlePending = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { pending } = self
  if (pending === undefined) return
  if (!Reign.isLower(self.reign, pending)) {
    self.pending = undefined
    return
  }
  if (State.isMaster(self)) return // `Claim` resolves competing masters.
  if (!State.hearsMaster(self, topology, now)) {
    return obey(self, topology, pending, "the master stopped responding", now, out)
  }
  if (self.reign !== undefined && now >= self.contestAt) {
    self.contestAt = now + State.contestInterval
    out.push({ _tag: "Contest", to: { id: self.reign.id, bootId: self.reign.bootId }, reign: pending })
  }
}

const emitBeat = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  if (!State.isMaster(self) || self.reign === undefined || now < self.nextBeat) return
  const interval = State.beatInterval(topology.active.length)
  self.lapses = State.countLapses(self, topology, now)
  self.beatAt = now
  self.nextBeat = Math.max(self.nextBeat + interval, now + interval / 2)
  self.witnesses = computeWitnesses(self, topology, self.self.id)
  out.push({ _tag: "Beat", reign: self.reign, witnesses: self.witnesses })
}

/** Spreads a large cluster's calls, so that a master that was replaced for being slow gets about 100 per second. */
const nextRecall = (self: ElectionState, topology: Topology.Topology, now: number): number =>
  now + State.contestInterval + Math.floor(State.draw(self) * 10 * topology.active.length)

/** Asks a replaced master whether it follows its successor, unless gossip suspects it. It then counts as a member again. */
const recall = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const lost = now < self.recallAt ? undefined : Topology.lost(topology)
  if (lost?.member.status !== "alive" || self.reign === undefined) return
  self.recallAt = nextRecall(self, topology, now)
  out.push({ _tag: "Contest", to: { id: lost.id, bootId: lost.bootId }, reign: self.reign })
}

/** Keeps the connections open that a failover uses, so that it does not wait for handshakes. */
const greet = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { greeted, reign } = self
  if (!greets(self, topology, reign)) return
  if (greeted.revision !== topology.revision) {
    greeted.revision = topology.revision
    self.greetAt = Math.min(self.greetAt, now + State.settleTime)
  }
  if (now < self.greetAt) return
  if (now >= greeted.until) {
    greeted.runs.clear()
    greeted.until = now + State.greetInterval
  }
  self.greetAt = greeted.until
  const to = greetedRuns(self, topology, reign).filter((run) => !greeted.runs.has(run.bootId))
  for (const { bootId } of to) greeted.runs.add(bootId)
  if (to.length > 0) out.push({ _tag: "Greet", to, reign })
}

/** Witnesses stay connected to each other, and the likely successor to the oldest nodes. */
const greetedRuns = (self: ElectionState, topology: Topology.Topology, reign: Reign.Reign): ReadonlyArray<Run> => {
  const count = Math.max(State.maxGreeted, self.witnesses.length)
  const oldest = topology.active.filter(({ id }) => id !== reign.id).slice(0, count)
  const heir = Claim.successors(self, topology)[0]?.id
  const own = self.self.id
  if (!oldest.some(({ id }) => id === own)) return []
  const isWitness = (id: MemberId) => self.witnesses.includes(id)
  return oldest
    .filter(({ id }) => id !== own && (id === heir || own === heir || (isWitness(own) && isWitness(id))))
    .map(({ bootId, id }) => ({ id, bootId }))
}

const greets = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign | undefined
): reign is Reign.Reign => reign !== undefined && !State.isMaster(self) && Topology.isActive(topology, reign)

/** Returns the next timer deadline. A witness also sets a timer shortly before the heartbeat timeout. If that timer
 * fires late, the witness knows that its own process was paused. */
export const nextWake = (self: ElectionState, topology: Topology.Topology, now: number): number => {
  let at = Number.POSITIVE_INFINITY
  const add = (candidate: number | undefined) => {
    if (candidate !== undefined && candidate > now) at = Math.min(at, candidate)
  }
  const { reign, watch } = self
  if (State.isMaster(self) && topology.active.length > 1) add(self.nextBeat)
  if (greets(self, topology, reign)) add(self.greetAt)
  if (watch !== undefined) add(State.nextWatchCheck(watch, topology.active.length, now))
  if (watch !== undefined && !watch.lost) add(watch.lastBeat + State.lostAfter(watch, topology.active.length) + 1)
  if (self.recallAt > now && Topology.lost(topology) !== undefined) add(self.recallAt)
  add(self.claimAt)
  add(self.claim?.deadline)
  if (self.pending !== undefined) add(State.isMaster(self) ? self.pendingSince + State.meetingGrace : self.contestAt)
  if (reign !== undefined && self.claim === undefined && !Topology.isActive(topology, reign)) {
    add(self.reignSince + State.unknownGrace)
    add(State.earliestClaimAt(self))
  }
  return at
}
