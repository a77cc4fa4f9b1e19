/** Decides when this node claims the master role and whether the claim succeeds. PURE.
 *
 * The highest-ranked eligible node claims the role if there is no master, if most witnesses have lost contact with the
 * master, or if gossip reports that the master failed or left. A master also makes a new claim when it discovers
 * another master. A node must save an epoch to disk before claiming it. The next epoch is usually saved in advance, so
 * that failover need not wait for the disk. Invariants: R2 (a claim's epoch is higher than every known epoch). */
import type { Output } from "../state/ClusterMessage.ts"
import type { Claim, ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Reign from "./Reign.ts"
import * as Role from "./Role.ts"
import * as Topology from "./Topology.ts"

/** The outcome of a claim. `reign` is the reign to accept: this node's own if it won, or a competing master's. */
export interface Decision {
  readonly reign: Reign.Reign
  readonly reason: string
}

/** Sends the claim once its epoch is on disk. */
export const persisted = (
  self: ElectionState,
  topology: Topology.Topology,
  message: { readonly epoch: number; readonly ok: boolean },
  now: number,
  out: Array<Output>
): void => {
  const { claim } = self
  if (message.ok) self.reserved = Math.max(self.reserved, message.epoch)
  if (claim === undefined || claim.phase !== "persisting" || claim.reign.epoch !== message.epoch) return
  if (!message.ok) {
    out.push({
      _tag: "Log",
      message: "could not save the epoch needed to become master",
      fields: { epoch: message.epoch }
    })
    claim.phase = "unwritten"
    return
  }
  ask(self, topology, claim, now, out)
}

const ask = (
  self: ElectionState,
  topology: Topology.Topology,
  claim: Claim,
  now: number,
  out: Array<Output>
): void => {
  claim.phase = "asking"
  claim.deadline = now + State.supportTimeout
  const asksAll = isCautious(self, claim)
  // Most of these calls need a new connection.
  if (asksAll) claim.deadline += 5 * topology.active.length
  const living = State.others(self, topology).filter((run) => asksAll || !Reign.isHeldBy(self.reign, run))
  // If the witnesses detected the master's failure, only they vote on the claim.
  const to = claim.basis === "witnessed" && !asksAll
    ? living.filter((run) => self.witnesses.includes(run.id))
    : living
  for (const { id } of to) {
    claim.asked.add(id)
    const verdict = self.verdicts.get(id)
    const counts = verdict?.vote === claim.reign.epoch && now - verdict.at < State.supportTimeout
    if (counts) claim.answers.set(id, "supported")
  }
  if (to.length > 0 && (witnessesFor(self, claim) === 0 || asksAll)) {
    out.push({ _tag: "AskSupport", to, claim: claim.reign })
  }
}

export const abandon = (self: ElectionState, now: number): void => {
  self.claim = undefined
  self.claimAt = undefined
  self.notBefore = Math.max(self.notBefore, now + State.retryDelay + Math.floor(State.draw(self) * State.retryDelay))
}

/** Breaks a tie between two masters with equal support in favor of the older one. */
const isOlder = (self: ElectionState, topology: Topology.Topology): boolean => {
  const own = topology.nodes.get(self.self.id)
  const other = self.pending === undefined ? undefined : topology.nodes.get(self.pending.id)
  return own !== undefined && other !== undefined && Role.compareAge(own, other) < 0
}

/** Returns an epoch higher than any that this node has seen, saved or voted for. */
export const nextEpoch = (self: ElectionState): number =>
  1 + Math.max(self.floor, self.pending?.epoch ?? 0, self.supported?.epoch ?? 0)

/** Starts a claim if one is due, and returns whether it did. */
export const consider = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number,
  out: Array<Output>
): boolean => {
  const basis = self.claim === undefined ? claimBasis(self, topology, now) : undefined
  if (basis === undefined) {
    self.basis = undefined
    self.claimAt = undefined
    return false
  }
  const rank = basis === "meeting" || basis === "renewal" ? 0 : successionRank(self, topology)
  if (rank < 0) {
    self.claimAt = undefined
    return false
  }
  const earliest = Math.max(self.notBefore, basis === "vacant" ? self.settleUntil : 0)
  const turn = Math.max(now, earliest) + rank * State.rankDelay(self.witnesses.length)
  // The turn comes sooner if older candidates turn out to have failed. Before the first reign, ranks also change as
  // members appear, and following them would make two members claim at once.
  const planned = self.basis === basis ? self.claimAt ?? turn : turn
  self.claimAt = basis === "vacant" ? planned : Math.min(planned, turn)
  self.basis = basis
  if (now < self.claimAt || now < earliest) return false
  const epoch = nextEpoch(self)
  const own = topology.nodes.get(self.self.id)
  if (own === undefined || epoch >= Reign.limit) return false
  self.floor = epoch
  self.claimAt = undefined
  const claim: Claim = {
    basis,
    reign: {
      epoch,
      id: self.self.id,
      bootId: self.self.bootId,
      startedAt: own.startedAt,
      predecessor: self.reign === undefined ? undefined : { epoch: self.reign.epoch, bootId: self.reign.bootId },
      kind: "plain",
      witnesses: 0
    },
    asked: new Set(),
    answers: new Map(),
    phase: "persisting",
    hasMajority: false,
    deadline: now + 10 * State.supportTimeout
  }
  self.claim = claim
  if (epoch <= self.reserved) ask(self, topology, claim, now, out)
  else out.push({ _tag: "Persist", floor: epoch, reign: self.reign, claim: epoch })
  return true
}

const claimBasis = (self: ElectionState, topology: Topology.Topology, now: number): State.Basis | undefined => {
  const { reign } = self
  if (self.granted || (self.retiring && !State.isMaster(self))) return undefined
  if (Topology.activeRun(topology, self.self)?.eligible !== true) return undefined
  if (reign === undefined) return "vacant"
  if (State.isMaster(self)) {
    const { pending } = self
    if (pending === undefined) return self.renewing ? "renewal" : undefined
    if (Topology.isActive(topology, pending)) return "meeting"
    return hasDeparted(topology, pending) || now >= self.pendingSince + State.meetingGrace ? "meeting" : undefined
  }
  if (!Topology.isActive(topology, reign)) {
    if (State.hearsMaster(self, topology, now) || now < State.earliestClaimAt(self)) return undefined
    // If this master was never seen alive, the report of its death may be stale, so allow a grace period.
    return self.holderSeen || now >= self.reignSince + State.unknownGrace ? "departed" : undefined
  }
  return hasMajorityVerdict(self) ? "witnessed" : undefined
}

/** Whether the master of the given reign is known to have failed, left or restarted. */
const hasDeparted = (topology: Topology.Topology, holder: Reign.Reign): boolean => {
  const node = topology.nodes.get(holder.id)
  if (node === undefined) return false
  if (node.bootId !== holder.bootId) return node.startedAt > holder.startedAt
  return node.member.status === "dead" || node.member.status === "left"
}

const hasMajorityVerdict = (self: ElectionState): boolean => {
  const { announced, watch, witnesses } = self
  // Use only a witness list that came from the master. A locally computed list may be missing members.
  if (!announced || watch === undefined || !watch.lost || witnesses.length === 0) return false
  // From silence alone, a single witness cannot tell whether the master is down or the witness itself is cut off.
  if ((witnesses.length === 1 || watch.isCutOff) && !watch.refused) return false
  let count = 0
  // A late verdict may have been held up by an outage that has just ended.
  const latest = self.needsMajority && !watch.refused ? watch.lostAt + State.supportTimeout : Infinity
  for (const id of witnesses) if (id === self.self.id || (self.verdicts.get(id)?.at ?? Infinity) < latest) count++
  return count >= Role.majority(witnesses.length)
}

/** The nodes that may succeed the master, in rank order. */
export const successors = ({ reign }: ElectionState, topology: Topology.Topology): ReadonlyArray<Topology.Node> =>
  Topology.succession(topology).filter((node) => node.eligible && (reign === undefined || !State.sameRun(node, reign)))

const successionRank = (self: ElectionState, topology: Topology.Topology): number =>
  successors(self, topology).findIndex((node) => State.sameRun(node, self.self))

/** Tallies the responses, and abandons a claim that failed or timed out. */
export const progress = (
  self: ElectionState,
  topology: Topology.Topology,
  now: number,
  out: Array<Output>
): Decision | undefined => {
  const { claim } = self
  if (claim === undefined) return undefined
  const witnesses = claim.phase === "asking" ? witnessesFor(self, claim) : 0
  const isInDoubt = isCautious(self, claim) && mayBeCutOff(self, topology, claim, now)
  if (witnesses > 0 && !isInDoubt) {
    return now < claim.deadline && mayBePreceded(self, topology, claim)
      ? undefined
      : win(claim, { kind: "witnessed", witnesses })
  }
  const answered = claim.phase === "unwritten" || (claim.phase === "asking" && claim.answers.size >= claim.asked.size)
  if (!answered && now < claim.deadline) return undefined
  if (claim.phase !== "asking" && claim.basis === "meeting" && self.pending !== undefined) {
    // Defer to the other master. Otherwise there would be two masters until this node can write to disk again.
    if (Topology.isActive(topology, self.pending)) {
      return { reign: self.pending, reason: "this node cannot save a new epoch to disk" }
    }
  }
  const responses = [...claim.answers.values()]
  const hearing = responses.filter((word) => word === "hearing").length
  const supporting = 1 + responses.filter((word) => word === "supported").length
  if (claim.phase === "asking" && claim.basis === "meeting" && self.pending !== undefined) {
    if (hearing > supporting || (hearing === supporting && !isOlder(self, topology))) {
      return { reign: self.pending, reason: "most nodes are following a different master" }
    }
    const kind = 2 * supporting > 1 + claim.asked.size ? "witnessed" : "plain"
    return win(claim, { kind, witnesses: Math.min(supporting - 1, 255) })
  }
  if (claim.phase === "asking" && claim.basis !== "witnessed" && hearing === 0 && !responses.includes("refused")) {
    return win(claim, { kind: "plain", witnesses: 0 })
  }
  out.push({
    _tag: "Log",
    message: "abandoned an attempt to become master",
    fields: { epoch: claim.reign.epoch, basis: claim.basis, answers: responses.join(" ") }
  })
  abandon(self, now)
  if (isInDoubt && self.watch !== undefined) self.watch.isCutOff = true
  return undefined
}

/** Whether `minorityTimeout` applies to the claim. */
const isCautious = ({ needsMajority, watch }: ElectionState, { basis }: Claim): boolean =>
  needsMajority && basis === "witnessed" && watch?.refused !== true

/** Whether the silence may be due to an outage, unless most members respond and the master does not. The witnesses then
 * leave the verdict to gossip, which waits for `minorityTimeout`. */
const mayBeCutOff = ({ reign }: ElectionState, topology: Topology.Topology, claim: Claim, now: number): boolean => {
  const reached = 1 + [...claim.answers.values()].filter((answer) => answer !== "unreachable").length
  if (reached < Role.majority(topology.active.length)) return true
  // The network may have healed just now, so the master gets a full timeout from here.
  if (!claim.hasMajority) claim.deadline = now + State.supportTimeout
  claim.hasMajority = true
  const master = reign && claim.answers.get(reign.id)
  return master === undefined ? now < claim.deadline : master !== "unreachable"
}

/** Whether a node that has not answered may have become master, or be about to. A higher-ranked node that is only slow can
 * win with the votes that it got in advance, and a master that has left may have handed over its role to any node. */
const mayBePreceded = (self: ElectionState, topology: Topology.Topology, claim: Claim): boolean => {
  const hasLeft = self.reign !== undefined && topology.nodes.get(self.reign.id)?.member.status === "left"
  if (hasLeft && claim.answers.size < claim.asked.size) return true
  return successors(self, topology).slice(0, Math.max(0, successionRank(self, topology))).some(({ id }) => {
    const answer = claim.answers.get(id)
    return claim.asked.has(id) && answer !== "supported" && answer !== "unreachable"
  })
}

/** Counts the witnesses that support the claim. Returns 0 unless they form a majority. */
const witnessesFor = (self: ElectionState, claim: Claim): number => {
  const { announced, witnesses } = self
  if (
    !announced || claim.basis === "meeting" || claim.basis === "renewal" ||
    (witnesses.length === 1 && claim.basis !== "witnessed")
  ) return 0
  let count = 0
  for (const id of witnesses) if (id === self.self.id || claim.answers.get(id) === "supported") count++
  return count >= Role.majority(witnesses.length) ? Math.min(count, 255) : 0
}

const win = (
  claim: Claim,
  evidence: { readonly kind: Reign.Kind; readonly witnesses: number }
): Decision => ({ reign: { ...claim.reign, ...evidence }, reason: reasons[claim.basis] })

const reasons: Readonly<Record<State.Basis, string>> = {
  vacant: "there was no master",
  departed: "the master has left or failed",
  witnessed: "most nodes monitoring the master lost contact with it",
  meeting: "another master was discovered",
  renewal: "the current master started a new epoch"
}
