/** Connects `HandoverState` to the control plane: validates the target, tracks loading and draining, and queues
 * paused writes. PURE.
 *
 * Invariants: H1 (no write starts or is acknowledged while it is queued). */
import type { MemberId, Run } from "../../swim/Member.ts"
import * as Claim from "../election/Claim.ts"
import * as Election from "../election/Election.ts"
import * as ElectionState from "../election/ElectionState.ts"
import * as Epochs from "../election/Epochs.ts"
import * as Reign from "../election/Reign.ts"
import * as Topology from "../election/Topology.ts"
import type * as Replica from "../routing/Replica.ts"
import { type Input, type Output, type Refused, reply } from "../state/ClusterMessage.ts"
import type * as HandoverEvent from "./HandoverEvent.ts"
import type { Need } from "./HandoverMessage.ts"
import * as HandoverMessage from "./HandoverMessage.ts"
import * as HandoverState from "./HandoverState.ts"

type Of<Tag extends Input["_tag"]> = Extract<Input, { readonly _tag: Tag }>
/** A request that is queued while writes are paused. */
export type Held = Of<"WriteAsked" | "RegisterReceived">

export interface HandoverDriver {
  machine: HandoverState.Handover
  /** The request that started the handover. It receives its response when the attempt ends. */
  asked: { readonly attempt: number; readonly ask: number } | undefined
  /** Set on the target while it loads the master's state. `hasParts` becomes true once everything except the routing
   * table has loaded; see `HandoverParts`. */
  loading: { readonly attempt: number; readonly sealed: boolean; readonly need: Need; hasParts: boolean } | undefined
  /** Set on the master while it waits for in-flight writes. `marks` is set once those writes have finished. */
  closing: { readonly attempt: number; marks: Need["marks"] | undefined } | undefined
  /** When the last in-flight write finished. Even without a handover, new writes would have had to wait until then, so
   * the pause in writes is measured from this time. */
  closedAt: number | undefined
  closedFor: number
  readonly held: Array<Held>
  /** Set during shutdown, so that this node rejects incoming handovers. */
  retiring: boolean
  /** The last target that refused a handover because it is shutting down. */
  leaver: Run | undefined
}

/** The maximum number of queued requests. Further requests fail with `NotMaster`. */
const maxHeld = 10_000

export const make = (self: Run, former?: HandoverDriver): HandoverDriver => ({
  machine: former === undefined ? HandoverState.make(self) : HandoverState.restore(former.machine),
  asked: undefined,
  loading: undefined,
  closing: undefined,
  closedAt: undefined,
  closedFor: 0,
  held: [],
  retiring: former?.retiring ?? false,
  leaver: undefined
})

/** The subset of `ClusterState` that this module uses. */
export interface ControlPlane {
  readonly handover: HandoverDriver
  readonly topology: Topology.Topology
  readonly election: ElectionState.ElectionState
  readonly replica: Replica.Replica
}

export const isOpen = (self: HandoverDriver): boolean => HandoverState.isOpen(self.machine)

/** Whether this node is replicating the routing table as a handover target. */
export const isFollowing = (self: HandoverDriver): boolean => HandoverState.isFollowing(self.machine)

/** Queues a request until the handover completes or is aborted. Returns false if the queue is full. */
export const hold = (self: HandoverDriver, input: Held): boolean =>
  self.held.length < maxHeld && self.held.push(input) > 0

/** Takes the queued requests once writes are no longer paused. */
export const release = (self: HandoverDriver): ReadonlyArray<Held> => isOpen(self) ? self.held.splice(0) : []

/** Returns the target's process, or the reason it cannot take over. */
const validateTarget = ({ election, topology }: ControlPlane, id: MemberId): Run | Refused => {
  const node = topology.nodes.get(id)
  if (id === election.self.id) return { reason: "already-master", detail: `${id} is already the master` }
  if (node === undefined) return { reason: "not-a-member", detail: `${id} is not a member of this cluster` }
  const { bootId, eligible, member, meta } = node
  if (member.status !== "alive") {
    return { reason: "not-alive", detail: `${id} is ${member.status}; only a live member can take over` }
  }
  if (meta === undefined) return { reason: "not-eligible", detail: `${id} is a membership-only node` }
  if (!eligible) return { reason: "not-eligible", detail: `${id} is not eligible to become master` }
  return { id, bootId }
}

const isRefused = (found: Run | Refused): found is Refused => "reason" in found

export const apply = (
  plane: ControlPlane,
  input: Of<"HandoverAsked" | "HandoverReceived" | "HandoverLost" | "PartsClosed" | "PartsLoaded" | "Retiring">,
  out: Array<Output>
): void => {
  const { election, handover } = plane
  const { now } = input
  switch (input._tag) {
    case "HandoverAsked":
      return start(plane, input, out)
    case "HandoverReceived":
      return receive(plane, input, out)
    case "HandoverLost":
      return feed(plane, { _tag: "Gone", run: input.run }, now, out)
    case "PartsClosed":
      if (handover.closing?.attempt === input.attempt) handover.closing.marks = input.marks
      return
    case "PartsLoaded": {
      const { loading } = handover
      if (loading?.attempt !== input.attempt || loading.sealed !== input.sealed) return
      if (input.failure === undefined) loading.hasParts = true
      else feed(plane, { _tag: "LoadFailed", attempt: input.attempt, reason: input.failure }, now, out)
      return
    }
    case "Retiring":
      handover.retiring = true
      election.handover.isRetiring = true
      return
  }
}

/** Starts a handover on the master, or responds with the reason that it cannot. */
const start = (plane: ControlPlane, { ask, now, to }: Of<"HandoverAsked">, out: Array<Output>): void => {
  const { election, replica, handover } = plane
  if (!ElectionState.isMaster(election)) return reply(out, ask, { _tag: "NotMaster", reign: election.reign })

  const refuse = (refused: Refused) =>
    reply(out, ask, { _tag: "HandoverEnded", reign: undefined, closedMs: 0, refused })
  const target = validateTarget(plane, to)
  if (isRefused(target)) return refuse(target)
  if (handover.asked !== undefined) return refuse({ reason: "busy", detail: "another handover is in progress" })

  handover.asked = { attempt: handover.machine.attempts + 1, ask }
  feed(plane, { _tag: "Start", target, need: { sequence: replica.sequence, marks: {} } }, now, out)
}

const receive = (plane: ControlPlane, { from, message, now }: Of<"HandoverReceived">, out: Array<Output>): void => {
  if (!HandoverMessage.isValid(message)) {
    return void out.push({ _tag: "Rejected", reason: "malformed handover" })
  }

  if (HandoverMessage.isFromLeaver(message)) plane.handover.leaver = from
  // A master that passes its role straight on may not have announced its reign yet.
  if (message._tag === "Prepare") Election.hear(plane.election, plane.topology, message.reign, from, now, out)

  // A node that is shutting down declines a new handover, but finishes one that it has begun.
  const refuses = message._tag === "Prepare" && plane.handover.retiring && !isFollowing(plane.handover)
  if (!refuses) return feed(plane, { _tag: "Received", from, message }, now, out)

  const { attempt, reign } = message
  out.push({
    _tag: "SendHandover",
    to: from,
    message: { _tag: "Abort", reign, attempt, reason: "the node is leaving", isLeaving: true }
  })
}

/** Cancels the handover. Called when this node's view may be stale, because its process was paused or it voted for
 * another candidate. */
export const cancel = (plane: ControlPlane, reason: string, now: number, out: Array<Output>): void => {
  const { _tag } = plane.handover.machine.phase
  if (_tag !== "Idle") feed(plane, { _tag: "Cancel", reason }, now, out)
}

const settleEvent: HandoverEvent.Event = { _tag: "Settle" }

/** Advances the handover after each input. */
export const settle = (plane: ControlPlane, now: number, out: Array<Output>): void => {
  const { handover, topology } = plane
  if (handover.machine.phase._tag === "Idle") return
  feed(plane, settleEvent, now, out)

  const other = counterpart(handover.machine)
  if (other !== undefined && !Topology.isActive(topology, other)) feed(plane, { _tag: "Gone", run: other }, now, out)

  checkLoaded(plane, now, out)
  checkDrained(plane, now, out)
}

/** The node at the other end of the handover in progress. */
const counterpart = ({ phase }: HandoverState.Handover): Run | undefined => {
  if (phase._tag === "Following") return phase.from
  return "target" in phase ? phase.target : undefined
}

/** On the target, reports that both the routing table and the other state have caught up with the master. */
const checkLoaded = (plane: ControlPlane, now: number, out: Array<Output>): void => {
  const { replica, handover } = plane
  const { loading } = handover
  if (loading === undefined || !loading.hasParts || replica.applied === undefined) return
  if (!isFollowing(handover) || !Reign.equals(replica.reign, plane.election.reign)) return
  if (replica.applied < loading.need.sequence) return

  handover.loading = undefined
  feed(plane, { _tag: "Loaded", attempt: loading.attempt, sealed: loading.sealed }, now, out)
}

/** On the master, reports that running writes have finished, and that every routing change has been sent. */
const checkDrained = (plane: ControlPlane, now: number, out: Array<Output>): void => {
  const { replica, handover } = plane
  const { closing } = handover
  if (closing?.marks === undefined || replica.buffer.size > 0 || replica.erased.length > 0) return

  handover.closing = undefined
  handover.closedAt = now
  const need = { sequence: replica.sequence, marks: closing.marks }
  feed(plane, { _tag: "Drained", attempt: closing.attempt, need }, now, out)
}

export const nextWake = (self: HandoverDriver): number => HandoverState.nextWake(self.machine)

/** Runs one step of `HandoverState`, and carries out its outputs. */
const feed = (plane: ControlPlane, event: HandoverEvent.Event, now: number, out: Array<Output>): void => {
  const { election, handover, topology } = plane
  const outputs: Array<HandoverEvent.Output> = []
  const context: HandoverEvent.Context = {
    now,
    reign: election.reign,
    startOf: (run) => Topology.activeRun(topology, run)?.startedAt
  }

  const before = handover.machine.phase._tag
  handover.machine = HandoverState.step(handover.machine, event, context, outputs)
  election.handover.hasGranted = HandoverState.hasGranted(handover.machine)
  election.handover.isFollowing = isFollowing(handover)
  if (!isFollowing(handover)) handover.loading = undefined

  const after = handover.machine.phase._tag
  if (before !== after) {
    const { phase } = handover.machine
    const attempt = "attempt" in phase ? phase.attempt : handover.machine.attempts
    out.push({ _tag: "Log", message: "handover phase changed", fields: { phase: after, former: before, attempt } })
  }

  for (const output of outputs) execute(plane, output, now, out)
}

const execute = (plane: ControlPlane, output: HandoverEvent.Output, now: number, out: Array<Output>): void => {
  const { election, replica, handover, topology } = plane
  switch (output._tag) {
    case "Send":
      return void out.push({ _tag: "SendHandover", to: output.to, message: output.message })
    case "Load": {
      const { attempt, from, need, sealed } = output
      handover.loading = { attempt, sealed, need, hasParts: false }
      return void out.push({ _tag: "LoadParts", from, attempt, sealed, marks: need.marks })
    }
    case "Reserve": {
      const epoch = Epochs.next(election)
      Epochs.observe(election, epoch)
      // With `whenIdle`, the actor first waits briefly for a pause in writes, so that fewer of them have to be queued.
      return void out.push({ _tag: "Persist", floor: epoch, reign: election.reign, claim: epoch, whenIdle: true })
    }
    case "Close":
      handover.closing = { attempt: output.attempt, marks: undefined }
      if (replica.buffer.size > 0 || replica.erased.length > 0) replica.flushAt = now
      return void out.push({ _tag: "CloseParts", attempt: output.attempt })
    case "Open":
      handover.closing = undefined
      handover.closedFor = now - (handover.closedAt ?? now)
      handover.closedAt = undefined
      return
    case "Obey":
      Election.grant(election, topology, output.reign, now, out)
      return feed(plane, settleEvent, now, out)
    case "Reclaim":
      Epochs.observe(election, output.above)
      return Claim.requestRenewal(election)
    case "Ended": {
      const { attempt, outcome } = output
      const done = outcome._tag === "Done" ? "done" : `aborted: ${outcome.reason}`
      out.push({
        _tag: "Log",
        message: "handover ended",
        fields: { attempt, outcome: done, closedMs: Math.round(handover.closedFor) }
      })
      if (handover.asked?.attempt !== attempt) return
      const { ask } = handover.asked
      handover.asked = undefined
      return reply(out, ask, {
        _tag: "HandoverEnded",
        reign: outcome._tag === "Done" ? outcome.reign : undefined,
        closedMs: handover.closedFor,
        refused: outcome._tag === "Done" ? undefined : { reason: "aborted", detail: outcome.reason }
      })
    }
  }
}

/** Continues even if the successor's epoch could not be saved, because a master whose disk has failed must be able to
 * give up its role. At worst, it claims the same epoch after a restart, as both sides of a partition can. */
export const persisted = (plane: ControlPlane, input: Of<"Persisted">, out: Array<Output>): void => {
  const { phase } = plane.handover.machine
  if (phase._tag !== "Preparing" || !phase.reserving) return
  const { epoch, now } = input
  feed(plane, { _tag: "Reserved", attempt: phase.attempt, epoch }, now, out)
}
