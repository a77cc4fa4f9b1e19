/** A node's control plane as a deterministic state machine, combining topology, election, routing, handover and
 * leases.
 *
 * `step` mutates the state and emits outputs for `ClusterActor` to execute.
 *
 * Invariants: R1 (messages from a lower reign are rejected), R2 (the reign never decreases), R5 (replicas match the
 * master's routing table). */
import type { Run } from "../../swim/Member.ts"
import * as Claim from "../election/Claim.ts"
import * as Election from "../election/Election.ts"
import * as ElectionState from "../election/ElectionState.ts"
import * as Epochs from "../election/Epochs.ts"
import * as Reign from "../election/Reign.ts"
import * as RoleOf from "../election/Role.ts"
import * as Timing from "../election/Timing.ts"
import * as Topology from "../election/Topology.ts"
import * as Voting from "../election/Voting.ts"
import * as Witness from "../election/Witness.ts"
import * as HandoverDriver from "../handover/HandoverDriver.ts"
import * as Leases from "../routing/Leases.ts"
import * as PendingRegistrations from "../routing/PendingRegistrations.ts"
import * as Registrations from "../routing/Registrations.ts"
import * as Replica from "../routing/Replica.ts"
import * as RouteLookup from "../routing/RouteLookup.ts"
import type { Entry } from "../routing/RoutingTable.ts"
import * as RoutingTable from "../routing/RoutingTable.ts"
import { type Input, type Of, type Output, reply } from "./ClusterMessage.ts"
import type { ClusterView, Role } from "./ClusterView.ts"

export interface Options {
  readonly self: Run
  readonly now: number
  readonly seed: number
  readonly readMeta?: Topology.Topology["readMeta"] | undefined
  /** Whether the node was started with `--join`. */
  readonly joining: boolean
  readonly needsMajority?: boolean | undefined
  readonly masterTimeoutMs?: number | undefined
  /** The highest epoch saved on disk. This node can claim only higher epochs. */
  readonly floor: number
  /** The last accepted reign, read from disk. */
  readonly reign: Reign.Reign | undefined
  /** Registrations carried over from before a defect. */
  readonly registrations?: Registrations.Registrations | undefined
  /** The handover state from before a defect. It must be carried over, because a committed handover cannot be
   * undone. */
  readonly handover?: HandoverDriver.HandoverDriver | undefined
  /** Set when rebuilding the state after a defect. */
  readonly rebuilt?: boolean | undefined
}

export interface ClusterState extends RouteLookup.Parts {
  readonly handover: HandoverDriver.HandoverDriver
  readonly heir: PendingRegistrations.PendingRegistrations
  role: Role
  /** The reign under which all local routes were last registered. */
  registeredUnder: Reign.Reign | undefined
  /** The latest reign in which this node, as master, accepted routes from a peer. */
  servedUnder: Reign.Reign | undefined
  changed: boolean
  started: boolean
  timer: number
}

export const make = (options: Options): ClusterState => ({
  self: options.self,
  topology: Topology.make(options.readMeta),
  election: ElectionState.make({ ...options, retiring: options.handover?.retiring }),
  replica: Replica.make(),
  registrations: options.registrations === undefined
    ? Registrations.make(options.self)
    : Registrations.restore(options.registrations, options.now),
  leases: Leases.make(),
  leaseMs: Leases.ttl,
  handover: HandoverDriver.make(options.self, options.handover),
  heir: PendingRegistrations.make(),
  role: "worker",
  registeredUnder: undefined,
  servedUnder: undefined,
  changed: true,
  started: false,
  reminded: new Map(),
  timer: Number.POSITIVE_INFINITY
})

/** The maximum number of entries accepted per message. */
const maxEntries = 10_000

export const step = (self: ClusterState, input: Input, out: Array<Output>): void => {
  const { now } = input
  if (!self.started) {
    self.started = true
    // Gossip the saved reign. If the current master's epoch is lower, this prompts it to move to a higher one.
    if (self.election.reign !== undefined) out.push({ _tag: "SetItem", reign: self.election.reign })
  }

  if (now - self.election.expected > Timing.lateness && !HandoverDriver.isOpen(self.handover)) {
    HandoverDriver.cancel(self, "the process was paused", now, out)
  }

  const wasSuccessor = HandoverDriver.isFollowing(self.handover)
  apply(self, input, out)
  if (RouteLookup.isLookup(input)) return // Lookups do not affect roles or timers.

  settleElection(self, now, out)
  settleRole(self, now, out)

  for (const pending of PendingRegistrations.release(self.heir, self.election.reign)) {
    apply(self, { ...pending, now }, out)
  }
  for (const { ask } of PendingRegistrations.expire(self.heir, now)) refuse(self, ask, out)
  settleRegistrations(self, now, out)
  Replica.settle(self.replica, self.topology, now, out)

  HandoverDriver.settle(self, now, out)
  for (const held of HandoverDriver.release(self.handover)) apply(self, { ...held, now }, out)

  // A successor asks for the master's lease while it is still loading.
  if (self.changed || HandoverDriver.isFollowing(self.handover) !== wasSuccessor) {
    self.changed = false
    out.push({ _tag: "ViewChanged" })
  }

  const at = nextWake(self, now)
  if (at !== self.timer || input._tag === "TimerFired") {
    self.timer = at
    if (at < Number.POSITIVE_INFINITY) out.push({ _tag: "SetTimer", at })
  }
}

const settleElection = (self: ClusterState, now: number, out: Array<Output>): void => {
  refresh(self, now)

  // A new reign changes the roles, so evaluate the election again.
  for (let turn = 0; turn < 3; turn++) {
    const { reign } = self.election
    Election.settle(self.election, self.topology, now, out)
    if (Reign.equals(reign, self.election.reign)) break

    self.changed = true
    refresh(self, now)
  }
}

const refresh = (self: ClusterState, now: number): void => {
  const { election: { reign }, topology } = self
  if (Topology.refresh(topology, reign, now)) self.changed = true
  // A replaced master knows that it is running.
  if (reign?.predecessor?.bootId === self.self.bootId) Topology.readmit(topology, self.self)
  if (Topology.refresh(topology, reign, now)) self.changed = true
}

const nextWake = (self: ClusterState, now: number): number => {
  return Math.max(
    now,
    Math.min(
      Election.nextWake(self.election, self.topology, now),
      Replica.nextWake(self.replica),
      HandoverDriver.nextWake(self.handover),
      PendingRegistrations.nextWake(self.heir),
      registerAt(self, now),
      Topology.nextChange(self.topology, now)
    )
  )
}

const apply = (self: ClusterState, input: Input, out: Array<Output>): void => {
  switch (input._tag) {
    case "TimerFired":
      return
    case "Members":
    case "MemberChanged":
    case "MemberForgotten":
      return applyMembers(self, input)
    case "Contacted":
      return Claim.onContact(self.election, input.now)
    case "EpochSeen":
    case "ReignHeard":
    case "Contested":
    case "Persisted":
    case "BeatReceived":
    case "WatchEnded":
    case "VerdictReceived":
    case "SupportAsked":
    case "SupportAnswered":
      return applyElection(self, input, out)
    case "OwnChanged":
    case "Reregister":
    case "RegisterReceived":
    case "RegisterAnswered":
      return applyRegistration(self, input, out)
    case "SubscribeAsked":
    case "SnapshotReceived":
    case "DeltaReceived":
    case "FollowEnded":
      return applyReplication(self, input, out)
    case "WriteAsked":
      return applyWrite(self, input, out)
    case "HandoverAsked":
    case "HandoverReceived":
    case "HandoverLost":
    case "PartsClosed":
    case "PartsLoaded":
    case "Retiring":
      return HandoverDriver.apply(self, input, out)
    case "Locate":
    case "Query":
    case "LeaseAsked":
    case "LeaseRenewed":
    case "LeaseEnded":
      return RouteLookup.apply(self, input, out)
  }
}

const applyMembers = (self: ClusterState, input: Of<"Members" | "MemberChanged" | "MemberForgotten">): void => {
  if (input._tag === "Members") Topology.replace(self.topology, input.members)
  else if (input._tag === "MemberChanged") Topology.update(self.topology, input.member)
  else Topology.forget(self.topology, input.run)
  self.changed = true
}

const applyElection = (
  self: ClusterState,
  input: Of<
    | "EpochSeen"
    | "ReignHeard"
    | "Contested"
    | "Persisted"
    | "BeatReceived"
    | "WatchEnded"
    | "VerdictReceived"
    | "SupportAsked"
    | "SupportAnswered"
  >,
  out: Array<Output>
): void => {
  const { election, topology } = self
  const { now } = input
  switch (input._tag) {
    case "EpochSeen":
      return input.written ? Election.renewAbove(election, input.epoch) : Epochs.observe(election, input.epoch)
    case "ReignHeard":
      if (input.isMember === true && input.from !== undefined && Reign.equals(input.reign, election.reign)) {
        Topology.readmit(topology, input.from)
      }
      return Election.hear(election, topology, input.reign, input.from, now, out)
    case "Contested":
      Election.hear(election, topology, input.reign, input.from, now, out)
      return reply(out, input.ask, { _tag: "Acknowledged", reign: election.reign })
    case "Persisted":
      HandoverDriver.persisted(self, input, out)
      return Claim.onPersisted(election, topology, input, now, out)
    case "BeatReceived":
      return Election.onBeat(election, topology, input, now, out)
    case "WatchEnded":
      return Witness.onWatchEnded(election, input.target, input.refused)
    case "VerdictReceived":
      return Election.onVerdict(election, topology, input, now, out)
    case "SupportAsked": {
      const support = Voting.vote(election, topology, input.claim, now)
      const answer = { _tag: "Supported", support, reign: election.reign } as const
      if (support === "supported" && HandoverDriver.isFollowing(self.handover)) {
        HandoverDriver.cancel(self, "the node voted for a different master candidate", now, out)
      }
      return reply(out, input.ask, answer)
    }
    case "SupportAnswered":
      return Election.onAnswer(election, topology, input, now, out)
  }
}

/** Passes a message's reign to the election, and returns whether this node now follows that reign. Invariants: R1
 * (messages from a lower reign are rejected). */
const admit = (
  self: ClusterState,
  reign: Reign.Reign | undefined,
  from: Run,
  now: number,
  out: Array<Output>
): boolean => {
  if (reign !== undefined) Election.hear(self.election, self.topology, reign, from, now, out)
  return Reign.equals(reign, self.election.reign)
}

const refuse = (self: ClusterState, ask: number, out: Array<Output>): void =>
  reply(out, ask, { _tag: "NotMaster", reign: self.election.reign })

const applyRegistration = (
  self: ClusterState,
  input: Of<"OwnChanged" | "Reregister" | "RegisterReceived" | "RegisterAnswered">,
  out: Array<Output>
): void => {
  const { now } = input
  switch (input._tag) {
    case "OwnChanged":
      return void Registrations.change(self.registrations, input.version, input.live, now)
    case "Reregister":
      if (admit(self, input.reign, input.from, now, out)) {
        Registrations.renew(self.registrations, now + renewalDelay(self), now)
      }
      return
    case "RegisterAnswered":
      Registrations.answered(self.registrations, input.entries, input.live, now)
      if (input.gone === true) Registrations.orphan(self.registrations, now)
      return
    case "RegisterReceived": {
      const { from } = input
      const admitted = admit(self, input.reign, from, now, out)
      const { reign } = self.election
      const isMaster = ElectionState.isMaster(self.election)
      const inherits = input.next === true && Reign.isSuccessor(reign, input.reign)
      if (!isMaster || !(admitted || inherits)) {
        const keeps = input.next === true && admitted && reign !== undefined &&
          PendingRegistrations.keep(self.heir, input, reign)
        return keeps ? undefined : refuse(self, input.ask, out)
      }
      if (!HandoverDriver.isOpen(self.handover)) {
        if (!HandoverDriver.hold(self.handover, input)) refuse(self, input.ask, out)
        return
      }
      const own = input.entries.filter((entry) => isOwnEntry(entry, from))
      if (own.length !== input.entries.length || own.length > maxEntries) {
        out.push({ _tag: "Rejected", reason: "entries of another writer" })
      }
      Replica.accept(self.replica, own.slice(0, maxEntries), now, out)
      endLeases(self, own)
      if (own.length > 0) logFirst(self, from, now, out)
      return reply(out, input.ask, { _tag: "Registered", live: RoutingTable.liveOf(self.replica.table, from) })
    }
  }
}

/** Logs the first route registration that a new master accepts. The log entry shows how soon other nodes reached the
 * new master after a failover. */
const logFirst = (self: ClusterState, from: Run, now: number, out: Array<Output>): void => {
  const { reign, reignSince } = self.election
  if (reign === undefined || Reign.equals(self.servedUnder, reign)) return
  self.servedUnder = reign
  const fields = { epoch: reign.epoch, from: from.id, afterMs: Math.round(now - reignSince) }
  out.push({ _tag: "Log", message: "accepted the first route registration since becoming master", fields })
}

/** Queues new writes while a handover is being committed. Invariants: H1 (a handover loses no write, and never has two
 * writers). */
const applyWrite = (self: ClusterState, input: Of<"WriteAsked">, out: Array<Output>): void => {
  const { reign } = self.election
  if (reign === undefined || !ElectionState.isMaster(self.election)) return refuse(self, input.ask, out)
  if (HandoverDriver.isOpen(self.handover)) return reply(out, input.ask, { _tag: "Writable", reign })
  if (!HandoverDriver.hold(self.handover, input)) refuse(self, input.ask, out)
}

const isOwnEntry = (entry: Entry, from: Run): boolean =>
  entry.node === from.id && entry.bootId === from.bootId && Number.isSafeInteger(entry.counter) && entry.counter > 0 &&
  entry.version.length > 0 && entry.version.length <= 128

const endLeases = (self: ClusterState, entries: ReadonlyArray<Entry>): void => {
  if (self.leases.size === 0) return
  for (const entry of entries) {
    if (entry.live) Leases.end(self.leases, entry.version, { id: entry.node, bootId: entry.bootId })
  }
}

const applyReplication = (
  self: ClusterState,
  input: Of<"SubscribeAsked" | "SnapshotReceived" | "DeltaReceived" | "FollowEnded">,
  out: Array<Output>
): void => {
  const { now } = input
  switch (input._tag) {
    case "SubscribeAsked":
      if (!admit(self, input.reign, input.from, now, out) || !ElectionState.isMaster(self.election)) {
        return refuse(self, input.ask, out)
      }
      return reply(out, input.ask, Replica.snapshot(self.replica))
    case "SnapshotReceived":
      if (!admit(self, input.reign, input.from, now, out)) return
      Replica.receiveSnapshot(self.replica, input, now, out)
      return endLeases(self, input.entries)
    case "DeltaReceived":
      if (!admit(self, input.delta.reign, input.from, now, out)) return
      Replica.receiveDelta(self.replica, input.from, input.delta, now, out)
      return endLeases(self, input.delta.entries)
    case "FollowEnded":
      return Replica.followEnded(self.replica, input.target, now)
  }
}

const renewalDelay = ({ election, topology }: ClusterState): number =>
  Math.floor(ElectionState.draw(election) * Registrations.renewWithin(topology.active.length))

const settleRole = (self: ClusterState, now: number, out: Array<Output>): void => {
  const { election, topology } = self
  const { reign } = election
  const role = ElectionState.isMaster(election)
    ? "master"
    : reign === undefined
    ? "worker"
    : RoleOf.roleOf(topology.assignment, self.self.id)
  if (role !== self.role) {
    out.push({
      _tag: "Log",
      message: "role changed",
      fields: {
        reason: Reign.equals(reign, self.registeredUnder) ? "the members changed" : "the reign changed",
        role,
        former: self.role,
        epoch: reign?.epoch ?? 0,
        active: topology.active.length
      }
    })
    self.role = role
    self.changed = true
  }
  // The target of a handover replicates the routing table even if it is only a worker node.
  const follows = role === "worker" && HandoverDriver.isFollowing(self.handover)
  Replica.assume(self.replica, follows ? "replica" : role, reign, now, out)
  if (reign !== undefined && !Reign.equals(reign, self.registeredUnder)) {
    const handed = reign.kind === "granted" && reign.predecessor !== undefined &&
      reign.predecessor.epoch === self.registeredUnder?.epoch &&
      reign.predecessor.bootId === self.registeredUnder.bootId
    self.registeredUnder = reign
    self.changed = true
    // After a handover, the new master already has every acknowledged entry.
    if (handed) return Registrations.redirect(self.registrations, now)
    const delay = role === "master" ? 0 : renewalDelay(self)
    Registrations.renew(self.registrations, now + delay, now)
  }
}

/** Returns the node to register with: the master, or its likely successor if the master seems to be down. */
const registrarOf = (self: ClusterState, now: number): Run | undefined => {
  const { master } = self.topology.assignment
  if (master === undefined || !Registrations.isOrphaned(self.registrations, now)) return master
  const heir = ElectionState.successors(self.election, self.topology)[0]
  return heir === undefined || ElectionState.sameRun(heir, self.self) ? undefined : heir
}

const registerAt = (self: ClusterState, now: number): number => {
  const { registrations, handover, topology } = self
  if (topology.assignment.master === undefined || !HandoverDriver.isOpen(handover)) return Number.POSITIVE_INFINITY
  const at = Registrations.nextWake(registrations)
  return registrarOf(self, now) === undefined ? Math.max(at, registrations.orphanedUntil) : at
}

const settleRegistrations = (self: ClusterState, now: number, out: Array<Output>): void => {
  const { election, registrations } = self
  const { reign } = election
  const registrar = registrarOf(self, now)
  if (reign === undefined || registrar === undefined || !HandoverDriver.isOpen(self.handover)) return
  const to = { id: registrar.id, bootId: registrar.bootId }
  const next = Reign.isHeldBy(reign, to) ? undefined : true
  for (;;) {
    const entries = Registrations.take(registrations, now)
    if (entries.length === 0) return
    if (self.role !== "master") return void out.push({ _tag: "SendRegister", to, reign, entries, next })
    Replica.accept(self.replica, entries, now, out)
    endLeases(self, entries)
    Registrations.answered(registrations, entries, registrations.live, now)
  }
}

export const view = (self: ClusterState): ClusterView => ({
  self: self.self.id,
  bootId: self.self.bootId,
  role: self.role,
  reign: self.election.reign,
  replicas: self.topology.assignment.replicas.map((node) => node.id),
  lost: Topology.lost(self.topology)?.id,
  members: Topology.memberViews(self.topology)
})
