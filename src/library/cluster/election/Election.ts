/** The election: decides which reign this node follows. `ClusterActor` runs it, and programs see its result as the
 * `Roles` service. PURE.
 *
 * A failover has four steps:
 *
 * 1. The oldest nodes other than the master are its witnesses. Each reports a missing heartbeat to the others (`Witness`).
 * 2. Once a majority has, the highest-ranked eligible node claims the master role (`Claim`). If there are too few
 *    witnesses, it waits for gossip to declare the master dead.
 * 3. The witnesses vote on the claim (`Voting`).
 * 4. The winner accepts its own reign in `obey`, and announces it. The other nodes accept it in `hear`.
 *
 * Invariants: R1 (messages from a lower reign are rejected), R2 (the reign never decreases). */
import type { MemberId, Run } from "../../swim/Member.ts"
import type { Output } from "../state/ClusterMessage.ts"
import * as BeatSender from "./BeatSender.ts"
import * as Claim from "./Claim.ts"
import type { ElectionState } from "./ElectionState.ts"
import * as State from "./ElectionState.ts"
import * as Epochs from "./Epochs.ts"
import * as Greetings from "./Greetings.ts"
import * as Recall from "./Recall.ts"
import * as Reign from "./Reign.ts"
import * as Timing from "./Timing.ts"
import * as Topology from "./Topology.ts"
import * as Witness from "./Witness.ts"

/** Advances the election after each input. */
export const settle = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  checkLateness(self, now, out)
  Witness.followTopology(self, topology, now, out)
  Witness.judge(self, topology, now, out)
  settlePending(self, topology, now, out)

  concludeClaim(self, topology, now, out)
  // A new claim may win immediately, because witnesses can vote before they are asked.
  if (Claim.consider(self, topology, now, out)) concludeClaim(self, topology, now, out)

  BeatSender.sendDue(self, topology, now, out)
  Greetings.sendDue(self, topology, now, out)
  Recall.sendDue(self, topology, now, out)
  self.expected = nextWake(self, topology, now)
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

  Epochs.observe(self, reign.epoch)
  if (from !== undefined) Recall.onHeard(self, topology, from, now)
  if (!Reign.isLower(self.reign, reign)) return

  const reason = reasonToAccept(self, topology, reign, from, now)
  if (reason === undefined) putOnHold(self, reign, now)
  else obey(self, topology, { reign, reason }, now, out)
}

/** Returns why a higher reign replaces the current one, or undefined if it has to wait.
 *
 * A higher epoch alone is not enough. A node that was cut off has made itself master unopposed, and would otherwise
 * depose a healthy master each time that it returns. */
const reasonToAccept = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign,
  from: Run | undefined,
  now: number
): string | undefined => {
  const known = self.reign
  // It began with a handover, or with a majority vote of the witnesses.
  const isSupported = reign.kind !== "plain"

  if (Reign.isHeldBy(reign, self.self)) return "this node is already the master"
  if (State.isMaster(self)) return isSupported ? "another node replaced this one as master" : undefined
  if (known === undefined || isSupported) return "learned of a newer master"
  if (State.sameRun(known, reign)) return "the current master started a new epoch"
  if (from !== undefined && State.sameRun(known, from)) return "the previous master acknowledged its successor"
  return Witness.hearsMaster(self, topology, now) ? undefined : "the master stopped responding"
}

const putOnHold = (self: ElectionState, reign: Reign.Reign, now: number): void => {
  if (!Reign.isLower(self.pending?.reign, reign)) return

  self.pending = { reign, since: self.pending?.since ?? now, contestAt: now }
  self.rival = reign
}

/** Accepts the reign on hold if the master goes silent. Until then, tells the master about it. */
const settlePending = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const { pending, reign } = self
  // A master resolves the conflict with a claim of its own.
  if (pending === undefined || State.isMaster(self)) return

  if (!Witness.hearsMaster(self, topology, now)) {
    return obey(self, topology, { reign: pending.reign, reason: "the master stopped responding" }, now, out)
  }
  if (reign !== undefined && now >= pending.contestAt) {
    pending.contestAt = now + Timing.contestInterval
    out.push({ _tag: "Contest", to: State.toRun(reign), reign: pending.reign })
  }
}

/** Accepts the reign created by a handover. Called on both the old and the new master. */
export const grant = (
  self: ElectionState,
  topology: Topology.Topology,
  reign: Reign.Reign,
  now: number,
  out: Array<Output>
): void => {
  if (!Reign.isLower(self.reign, reign)) return
  obey(self, topology, { reign, reason: "the master handed over its role" }, now, out)
}

const concludeClaim = (self: ElectionState, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  const decision = Claim.tally(self, topology, now, out)
  if (decision === undefined) return

  if (Reign.isLower(self.reign, decision.reign)) obey(self, topology, decision, now, out)
  else Claim.abandon(self, now)
}

/** The only function that changes the reign. Callers have checked that the new one is higher. */
const obey = (
  self: ElectionState,
  topology: Topology.Topology,
  { reason, reign }: Claim.Decision,
  now: number,
  out: Array<Output>
): void => {
  const former = self.reign
  const formerWitnesses = self.witnessing.ids
  const wasMaster = State.isMaster(self)

  self.reign = reign
  self.reignSince = now
  if (!wasMaster) self.masterSince = now
  if (!wasMaster || self.pending !== undefined) self.soleMasterSince = now
  if (!Reign.isLower(reign, self.pending?.reign)) self.pending = undefined

  Epochs.use(self, reign.epoch)
  Witness.onNewReign(self, reign, out)
  Claim.onNewReign(self)
  BeatSender.onNewReign(self, wasMaster, now)
  Greetings.onNewReign(self, now)
  Recall.onNewReign(self, topology, { former, reign }, now)

  // Reserve the next epoch too, so that claiming it needs no disk write.
  const nextEpoch = Math.min(self.epochs.highest + 1, Reign.limit - 1)
  out.push({ _tag: "Persist", floor: nextEpoch, reign, claim: nextEpoch }, { _tag: "SetItem", reign })
  out.push({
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
  })

  if (wasMaster || State.isMaster(self)) {
    out.push({ _tag: "Announce", to: audience(self, topology, formerWitnesses), reign })
  }
}

/** A master that its witnesses replaced has no followers of its own to inform. It only shows them that it is running. */
const audience = (self: ElectionState, topology: Topology.Topology, witnesses: ReadonlyArray<MemberId>): Array<Run> => {
  const others = State.others(self, topology)
  const isDeposed = self.recall.deposed === self.self.bootId
  return isDeposed ? others.filter(({ id }) => witnesses.includes(id)) : others
}

export const onBeat = (
  self: ElectionState,
  topology: Topology.Topology,
  beat: Witness.Beat,
  now: number,
  out: Array<Output>
): void => {
  if (Reign.isLower(self.reign, beat.reign)) hear(self, topology, beat.reign, beat.from, now, out)

  const isFromMaster = Reign.equals(self.reign, beat.reign) && Reign.isHeldBy(self.reign, beat.from)
  if (isFromMaster) Witness.onBeat(self, topology, beat, now, out)
  else out.push({ _tag: "Rejected", reason: "beat of another reign" })
}

export const onVerdict = (
  self: ElectionState,
  topology: Topology.Topology,
  verdict: Witness.Verdict,
  now: number,
  out: Array<Output>
): void => {
  hear(self, topology, verdict.reign, undefined, now, out)

  const isCurrent = Reign.equals(self.reign, verdict.reign) && Topology.isActive(topology, verdict.from)
  if (isCurrent) Witness.onVerdict(self, verdict, now)
  else out.push({ _tag: "Rejected", reason: "verdict on another reign" })
}

/** Handles a response to this node's claim. The voter's own reign may end the claim first. */
export const onAnswer = (
  self: ElectionState,
  topology: Topology.Topology,
  answer: Claim.Answer & { readonly reign: Reign.Reign | undefined },
  now: number,
  out: Array<Output>
): void => {
  if (answer.reign !== undefined) hear(self, topology, answer.reign, answer.from, now, out)
  Claim.onAnswer(self, answer)
}

/** Makes this master start a new reign if the catalog contains a higher epoch. Otherwise, existing records would
 * take precedence over the master's writes. */
export const renewAbove = (self: ElectionState, epoch: number): void => {
  Epochs.observe(self, epoch)
  if (State.isMaster(self) && self.reign !== undefined && self.reign.epoch < epoch) Claim.requestRenewal(self)
}

/** Starts over after a pause of this process, during which the evidence against the master has gone stale. */
const checkLateness = (self: ElectionState, now: number, out: Array<Output>): void => {
  const delay = now - self.expected
  Witness.onDelay(self, delay, now)
  if (delay <= Timing.lateness) return

  out.push({ _tag: "Rejected", reason: "own evidence after a late wake-up" })
  Witness.onPause(self, now)
  Claim.onPause(self, now)
}

/** Returns the earliest deadline that is still ahead, or `Infinity`. */
export const nextWake = (self: ElectionState, topology: Topology.Topology, now: number): number => {
  const { beats, candidacy, greetings, pending, recall, reign } = self
  const isMaster = State.isMaster(self)

  let earliest = Witness.nextWake(self, topology, now)
  const add = (deadline: number | undefined): void => {
    if (deadline !== undefined && deadline > now) earliest = Math.min(earliest, deadline)
  }

  if (isMaster && topology.active.length > 1) add(beats.nextAt)
  if (Greetings.areNeeded(self, topology)) add(greetings.nextAt)
  if (recall.nextAt > now && Topology.lost(topology) !== undefined) add(recall.nextAt)
  if (pending !== undefined) add(isMaster ? pending.since + Timing.meetingGrace : pending.contestAt)

  add(candidacy.claimAt)
  add(candidacy.claim?.deadline)
  if (reign !== undefined && candidacy.claim === undefined && !Topology.isActive(topology, reign)) {
    add(self.reignSince + Timing.unknownGrace)
    add(Claim.earliestByGossip(self))
  }
  return earliest
}
