/** Decides when this node claims the master role and whether the claim succeeds. PURE.
 *
 * The highest-ranked eligible node claims the role if there is no master, if most witnesses have lost contact with the
 * master, or if gossip reports that the master failed or left. A master also makes a new claim when it discovers
 * another master. A node must save an epoch to disk before claiming it. The next epoch is usually saved in advance, so
 * that failover need not wait for the disk.
 *
 * Invariants: R2 (the reign never decreases, so a claim's epoch is higher than every known epoch). */
import type { Run } from "../../swim/Member.ts"
import type { Output, Support } from "../state/ClusterMessage.ts"
import type { Basis, Claim, ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Epochs from "./Epochs.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"
import * as Witness from "./Witness.ts"

/** A reign to accept, and the reason to log. After a claim, it is this node's own or a competing master's. */
export interface Decision {
  readonly reign: Reign.Reign
  readonly reason: string
}

/** A node's response to a claim. */
export interface Answer {
  readonly from: Run
  readonly epoch: number
  readonly support: Support
}

/** A reign has one byte for the number of its supporters. */
const maxSupporters = 255

// Starting a claim

/** Starts a claim if one is due, and returns whether it did. */
export const consider = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number,
  out: Array<Output>
): boolean => {
  const { candidacy } = self
  const basis = candidacy.claim === undefined ? findBasis(self, topology, now) : undefined
  if (basis === undefined) {
    candidacy.basis = undefined
    candidacy.claimAt = undefined
    return false
  }
  if (!awaitTurn(self, topology, basis, now)) return false

  const epoch = Epochs.next(self)
  const own = topology.nodes.get(self.self.id)
  if (own === undefined || epoch >= Reign.limit) return false

  const claim = makeClaim(self, { basis, epoch, startedAt: own.startedAt }, now)
  Epochs.use(self, epoch)
  candidacy.claim = claim
  candidacy.claimAt = undefined

  if (epoch <= self.epochs.reserved) ask(self, topology, claim, now, out)
  else out.push({ _tag: "Persist", floor: epoch, reign: self.reign, claim: epoch })
  return true
}

/** Returns this node's reason to claim the master role, if it has one. */
const findBasis = (self: ElectionState, topology: Topology.Topology, now: number): Basis | undefined => {
  const { handover, pending, reign } = self
  const isMaster = State.isMaster(self)
  if (handover.hasGranted || (handover.isRetiring && !isMaster)) return undefined
  if (Topology.activeRun(topology, self.self)?.eligible !== true) return undefined
  if (reign === undefined) return "vacant"

  if (isMaster) {
    if (pending === undefined) return self.candidacy.mustRenew ? "renewal" : undefined

    const isRivalKnown = Topology.isActive(topology, pending.reign) || hasDeparted(topology, pending.reign)
    return isRivalKnown || now >= pending.since + Timing.meetingGrace ? "meeting" : undefined
  }

  if (Topology.isActive(topology, reign)) return hasMajorityVerdict(self) ? "witnessed" : undefined
  if (Witness.hearsMaster(self, topology, now) || now < earliestByGossip(self)) return undefined

  // If this master was never seen alive, the report of its death may be stale, so allow a grace period.
  const isCredible = self.witnessing.hasSeenMaster || now >= self.reignSince + Timing.unknownGrace
  return isCredible ? "departed" : undefined
}

/** The earliest time at which this node may claim the master role based only on gossip. The delay lets the witnesses
 * act first. */
export const earliestByGossip = ({ witnessing: { goneAt } }: ElectionState): number =>
  goneAt === undefined ? Number.NEGATIVE_INFINITY : goneAt + Timing.denialGrace + 2 * Timing.retryDelay

/** Whether the master of the given reign is known to have failed, left or restarted. */
const hasDeparted = (topology: Topology.Topology, holder: Reign.Reign): boolean => {
  const node = topology.nodes.get(holder.id)
  if (node === undefined) return false
  if (node.bootId !== holder.bootId) return node.startedAt > holder.startedAt
  return node.member.status === "dead" || node.member.status === "left"
}

/** Whether most witnesses, including this one, have lost the master. */
const hasMajorityVerdict = (self: ElectionState): boolean => {
  const { ids, isAnnounced, verdicts, watch } = self.witnessing
  // Use only a witness list that came from the master. A locally computed list may be missing members.
  if (!isAnnounced || watch === undefined || !watch.lost || ids.length === 0) return false

  // From silence alone, a single witness cannot tell whether the master is down or the witness itself is cut off.
  if ((ids.length === 1 || watch.isCutOff) && !watch.refused) return false

  // A late verdict may have been held up by an outage that has just ended.
  const latest = self.needsMajority && !watch.refused ? watch.lostAt + Timing.supportTimeout : Infinity
  const agreeing = ids.filter((id) => id === self.self.id || (verdicts.get(id)?.at ?? Infinity) < latest)
  return agreeing.length >= Role.majority(ids.length)
}

/** Plans this node's turn, which follows those of the older candidates. Returns whether it has come. */
const awaitTurn = (self: ElectionState, topology: Topology.Topology, basis: Basis, now: number): boolean => {
  const { candidacy } = self
  const rank = basis === "meeting" || basis === "renewal" ? 0 : successionRank(self, topology)
  if (rank < 0) {
    candidacy.claimAt = undefined
    return false
  }

  const earliest = Math.max(candidacy.notBefore, basis === "vacant" ? candidacy.settleUntil : 0)
  const turn = Math.max(now, earliest) + rank * Timing.rankDelay(self.witnessing.ids.length)
  const planned = candidacy.basis === basis ? candidacy.claimAt ?? turn : turn

  // The turn comes sooner if older candidates turn out to have failed. Before the first reign, ranks also change as
  // members appear, and following them would make two members claim at once.
  candidacy.claimAt = basis === "vacant" ? planned : Math.min(planned, turn)
  candidacy.basis = basis
  return now >= candidacy.claimAt && now >= earliest
}

const successionRank = (self: ElectionState, topology: Topology.Topology): number =>
  State.successors(self, topology).findIndex((node) => State.sameRun(node, self.self))

const makeClaim = (
  { reign: current, self }: ElectionState,
  { basis, epoch, startedAt }: { readonly basis: Basis; readonly epoch: number; readonly startedAt: number },
  now: number
): Claim => {
  const predecessor = current && { epoch: current.epoch, bootId: current.bootId }
  return {
    basis,
    reign: { epoch, id: self.id, bootId: self.bootId, startedAt, predecessor, kind: "plain", witnesses: 0 },
    asked: new Set(),
    answers: new Map(),
    phase: "persisting",
    hasMajority: false,
    // This much time is for the disk. `ask` sets the deadline for the votes.
    deadline: now + 10 * Timing.supportTimeout
  }
}

// Asking for votes

/** Sends the claim once its epoch is on disk. */
export const onPersisted = (
  self: ElectionState,
  topology: Topology.Topology,
  { epoch, ok }: { readonly epoch: number; readonly ok: boolean },
  now: number,
  out: Array<Output>
): void => {
  if (ok) Epochs.reserve(self, epoch)

  const { claim } = self.candidacy
  if (claim?.phase !== "persisting" || claim.reign.epoch !== epoch) return
  if (ok) return ask(self, topology, claim, now, out)

  out.push({ _tag: "Log", message: "could not save the epoch needed to become master", fields: { epoch } })
  claim.phase = "unwritten"
}

const ask = (self: ElectionState, topology: Topology.Topology, claim: Claim, now: number, out: Array<Output>): void => {
  const asksAll = isCautious(self, claim)
  claim.phase = "asking"
  claim.deadline = now + Timing.supportTimeout
  // Most of these calls need a new connection.
  if (asksAll) claim.deadline += 5 * topology.active.length

  const to = asksAll ? State.others(self, topology) : votersOf(self, topology, claim)
  for (const { id } of to) {
    claim.asked.add(id)

    const verdict = self.witnessing.verdicts.get(id)
    const hasVotedAhead = verdict?.vote === claim.reign.epoch && now - verdict.at < Timing.supportTimeout
    if (hasVotedAhead) claim.answers.set(id, "supported")
  }

  const hasEnoughVotes = !asksAll && supportingWitnesses(self, claim) > 0
  if (to.length > 0 && !hasEnoughVotes) out.push({ _tag: "AskSupport", to, claim: claim.reign })
}

/** If the witnesses detected the master's failure, only they vote on the claim. Otherwise, every node but the master does. */
const votersOf = (self: ElectionState, topology: Topology.Topology, { basis }: Claim): Array<Run> => {
  const followers = State.others(self, topology).filter((run) => !Reign.isHeldBy(self.reign, run))
  return basis === "witnessed" ? followers.filter(({ id }) => self.witnessing.ids.includes(id)) : followers
}

export const onAnswer = ({ candidacy: { claim } }: ElectionState, { epoch, from, support }: Answer): void => {
  if (claim?.reign.epoch === epoch && claim.asked.has(from.id)) claim.answers.set(from.id, support)
}

// Counting the votes

/** Returns the claim's outcome once it is clear, and abandons a claim that failed or timed out. */
export const tally = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number,
  out: Array<Output>
): Decision | undefined => {
  const { claim } = self.candidacy
  if (claim === undefined) return undefined

  // A majority of the witnesses decides without waiting for the other votes.
  const witnesses = claim.phase === "asking" ? supportingWitnesses(self, claim) : 0
  const isInDoubt = isCautious(self, claim) && mayBeCutOff(self, topology, claim, now)
  if (witnesses > 0 && !isInDoubt) {
    if (now < claim.deadline && mayBePreceded(self, topology, claim)) return undefined
    return win(claim, { kind: "witnessed", witnesses })
  }

  const isComplete = claim.phase === "unwritten" || (claim.phase === "asking" && claim.answers.size >= claim.asked.size)
  if (!isComplete && now < claim.deadline) return undefined

  const rival = claim.basis === "meeting" ? self.pending?.reign : undefined
  const decision = rival === undefined ? winUnopposed(claim) : settleMeeting(self, topology, claim, rival)
  if (decision !== undefined) return decision

  out.push({
    _tag: "Log",
    message: "abandoned an attempt to become master",
    fields: { epoch: claim.reign.epoch, basis: claim.basis, answers: [...claim.answers.values()].join(" ") }
  })
  abandon(self, now)
  if (isInDoubt) Witness.onOutage(self)
  return undefined
}

const count = (claim: Claim, answer: Support): number =>
  [...claim.answers.values()].filter((given) => given === answer).length

/** Availability comes first, so silence counts as consent. That does not hold for a witness's claim, which rests on the
 * master's silence and so could come from the node that is cut off. */
const winUnopposed = (claim: Claim): Decision | undefined => {
  const isOpposed = count(claim, "hearing") + count(claim, "refused") > 0
  if (claim.phase !== "asking" || claim.basis === "witnessed" || isOpposed) return undefined
  return win(claim, { kind: "plain", witnesses: 0 })
}

/** Chooses between two masters: the one with more followers, or the older one in a tie. */
const settleMeeting = (
  self: ElectionState,
  topology: Topology.Topology,
  claim: Claim,
  rival: Reign.Reign
): Decision | undefined => {
  if (claim.phase !== "asking") {
    // Defer to the other master. Otherwise there would be two masters until this node can write to disk again.
    if (!Topology.isActive(topology, rival)) return undefined
    return { reign: rival, reason: "this node cannot save a new epoch to disk" }
  }

  const supporters = count(claim, "supported")
  const ours = 1 + supporters
  const theirs = count(claim, "hearing")
  if (theirs > ours || (theirs === ours && !isOlder(self, topology, rival))) {
    return { reign: rival, reason: "most nodes are following a different master" }
  }

  const hasMajority = 2 * ours > 1 + claim.asked.size
  return win(claim, { kind: hasMajority ? "witnessed" : "plain", witnesses: Math.min(supporters, maxSupporters) })
}

const isOlder = (self: ElectionState, topology: Topology.Topology, rival: Reign.Reign): boolean => {
  const own = topology.nodes.get(self.self.id)
  const other = topology.nodes.get(rival.id)
  return own !== undefined && other !== undefined && Role.compareAge(own, other) < 0
}

/** Counts the witnesses that support the claim, including this node. Returns 0 unless they form a majority. */
const supportingWitnesses = (self: ElectionState, claim: Claim): number => {
  const { ids, isAnnounced } = self.witnessing
  // The witnesses judge a failed master, and have no special say in a running master's own claim.
  if (!isAnnounced || claim.basis === "meeting" || claim.basis === "renewal") return 0
  // A single witness is its own majority, which means something only if it saw the master exit.
  if (ids.length === 1 && claim.basis !== "witnessed") return 0

  const supporting = ids.filter((id) => id === self.self.id || claim.answers.get(id) === "supported").length
  return supporting >= Role.majority(ids.length) ? Math.min(supporting, maxSupporters) : 0
}

/** Whether `minorityTimeout` applies to the claim. */
const isCautious = ({ needsMajority, witnessing }: ElectionState, { basis }: Claim): boolean =>
  needsMajority && basis === "witnessed" && witnessing.watch?.refused !== true

/** Whether the silence may be due to an outage, unless most members respond and the master does not. The witnesses then
 * leave the verdict to gossip, which waits for `minorityTimeout`. */
const mayBeCutOff = ({ reign }: ElectionState, topology: Topology.Topology, claim: Claim, now: number): boolean => {
  const reached = 1 + claim.answers.size - count(claim, "unreachable")
  if (reached < Role.majority(topology.active.length)) return true

  // The network may have healed just now, so the master gets a full timeout from here.
  if (!claim.hasMajority) claim.deadline = now + Timing.supportTimeout
  claim.hasMajority = true

  const masterAnswer = reign && claim.answers.get(reign.id)
  return masterAnswer === undefined ? now < claim.deadline : masterAnswer !== "unreachable"
}

/** Whether a node that has not answered may have become master, or be about to. */
const mayBePreceded = (self: ElectionState, topology: Topology.Topology, claim: Claim): boolean => {
  // A master that has left may have handed over its role to any node.
  const hasLeft = self.reign !== undefined && topology.nodes.get(self.reign.id)?.member.status === "left"
  if (hasLeft && claim.answers.size < claim.asked.size) return true

  // A higher-ranked node that is only slow can win with the votes that it got in advance.
  const ahead = State.successors(self, topology).slice(0, Math.max(0, successionRank(self, topology)))
  return ahead.some(({ id }) => {
    const answer = claim.answers.get(id)
    return claim.asked.has(id) && answer !== "supported" && answer !== "unreachable"
  })
}

const win = (claim: Claim, evidence: Pick<Reign.Reign, "kind" | "witnesses">): Decision => ({
  reign: { ...claim.reign, ...evidence },
  reason: reasons[claim.basis]
})

const reasons: Readonly<Record<Basis, string>> = {
  vacant: "there was no master",
  departed: "the master has left or failed",
  witnessed: "most nodes monitoring the master lost contact with it",
  meeting: "another master was discovered",
  renewal: "the current master started a new epoch"
}

// Ending and postponing claims

const withdraw = ({ candidacy }: ElectionState, notBefore: number): void => {
  candidacy.claim = undefined
  candidacy.claimAt = undefined
  candidacy.notBefore = Math.max(candidacy.notBefore, notBefore)
}

/** Ends a failed claim. The random delay keeps two claimants from colliding again. */
export const abandon = (self: ElectionState, now: number): void =>
  withdraw(self, now + Timing.retryDelay + Math.floor(State.draw(self) * Timing.retryDelay))

/** Gives a claimant that this node has voted for time to finish. */
export const standAside = (self: ElectionState, now: number): void => withdraw(self, now + Timing.supportTimeout)

export const onPause = (self: ElectionState, now: number): void => {
  self.candidacy.basis = undefined
  if (self.candidacy.claim !== undefined) abandon(self, now)
}

export const onNewReign = ({ candidacy }: ElectionState): void => {
  candidacy.claim = undefined
  candidacy.claimAt = undefined
  candidacy.basis = undefined
  candidacy.mustRenew = false
}

/** Ends the wait for a seed, and starts a shorter one for news of a master. */
export const onContact = ({ candidacy }: ElectionState, now: number): void => {
  if (candidacy.hasContact) return

  candidacy.hasContact = true
  candidacy.notBefore = Math.min(candidacy.notBefore, now)
  candidacy.settleUntil = now + Timing.settleAfterContact
}

/** Makes this master claim a new epoch. */
export const requestRenewal = ({ candidacy }: ElectionState): void => {
  candidacy.mustRenew = true
}
