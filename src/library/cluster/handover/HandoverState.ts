/** The immutable state machine for both sides of a planned handover. PURE.
 *
 * The master keeps serving while the target catches up (`Prepare`, `Ready`). The master then persists the new epoch,
 * drains writes and grants the new reign to the target (`Commit`, `Accepted`). Messages may be lost, duplicated or
 * reordered, so the master resends until it gets a response.
 *
 * Invariants: H1 (a handover loses no write, and never has two writers). The master may abort until it sends `Commit`.
 * After that, the master resumes its reign only if the target rejects the grant. It claims a higher reign only if the
 * target is gone. The target accepts no writes before `Commit` and never revives an abandoned attempt. */
import type { Run } from "../../swim/Member.ts"
import * as Reign from "../election/Reign.ts"
import type { Context, Event, Outcome, Output } from "./HandoverEvent.ts"
import type { Message, Need } from "./HandoverMessage.ts"

export interface Params {
  /** The resend interval. All durations are in milliseconds. */
  readonly resend: number
  /** The timeout for the target's initial load. */
  readonly prepareWithin: number
  /** The timeout for draining writes. The same timeout applies again while the target loads the final state. */
  readonly closeWithin: number
  /** How long the target waits for a silent master before abandoning the attempt. */
  readonly silence: number
}

export const defaults: Params = { resend: 100, prepareWithin: 10_000, closeWithin: 500, silence: 2000 }

/** The master keeps serving while the target catches up. */
export interface Preparing {
  readonly _tag: "Preparing"
  readonly target: Run
  readonly attempt: number
  readonly reign: Reign.Reign
  readonly need: Need
  /** Set once the target is ready and the new epoch is being persisted. */
  readonly reserving: boolean
  readonly deadline: number
  readonly resendAt: number
}

/** The master is draining writes and can still abort. */
export interface Closing {
  readonly _tag: "Closing"
  readonly target: Run
  readonly attempt: number
  readonly reign: Reign.Reign
  readonly epoch: number
  readonly deadline: number
}

/** `Commit` has been sent. Writes stay paused until the target responds or is gone. */
export interface Committing {
  readonly _tag: "Committing"
  readonly target: Run
  readonly attempt: number
  readonly reign: Reign.Reign
  readonly need: Need
  readonly grant: Reign.Reign
  readonly resendAt: number
}

/** The target disappeared after `Commit`. Writes stay paused until a new reign is established. */
export interface Reclaiming {
  readonly _tag: "Reclaiming"
  readonly attempt: number
  readonly reign: Reign.Reign
  readonly grant: Reign.Reign
}

/** The target is catching up. Once it receives `Commit`, it loads the final changes and takes over. */
export interface Following {
  readonly _tag: "Following"
  readonly from: Run
  readonly attempt: number
  readonly reign: Reign.Reign
  readonly loaded: boolean
  readonly grant: Reign.Reign | undefined
  readonly deadline: number
}

export type Phase = { readonly _tag: "Idle" } | Preparing | Closing | Committing | Reclaiming | Following

export interface Handover {
  readonly self: Run
  readonly params: Params
  readonly phase: Phase
  /** The number of attempts that this node has started. */
  readonly attempts: number
  /** The latest finished attempt in which this node was the target. Any earlier attempt in the same reign also counts
   * as finished. */
  readonly over: { readonly reign: Reign.Reign; readonly attempt: number; readonly accepted: boolean } | undefined
}

export const make = (self: Run, params: Params = defaults): Handover => ({
  self,
  params,
  phase: { _tag: "Idle" },
  attempts: 0,
  over: undefined
})

/** Restores the state after a defect. The current attempt is aborted unless this node has already sent `Commit`. */
export const restore = (former: Handover): Handover => {
  const { phase } = former
  if (phase._tag === "Committing" || phase._tag === "Reclaiming") return former
  const over = phase._tag === "Following"
    ? { reign: phase.reign, attempt: phase.attempt, accepted: false }
    : former.over
  return { ...former, phase: { _tag: "Idle" }, over }
}

/** Whether the master may start new writes. */
export const isOpen = ({ phase }: Handover): boolean =>
  phase._tag !== "Closing" && phase._tag !== "Committing" && phase._tag !== "Reclaiming"

/** Whether this node is the target of a handover. */
export const isFollowing = ({ phase }: Handover): boolean => phase._tag === "Following"

/** Whether this master is waiting for a response to `Commit`. It must not start a new reign in the meantime. */
export const hasGranted = ({ phase }: Handover): boolean => phase._tag === "Committing"

export const nextWake = ({ phase }: Handover): number => {
  switch (phase._tag) {
    case "Idle":
    case "Reclaiming":
      return Number.POSITIVE_INFINITY
    case "Preparing":
      return Math.min(phase.deadline, phase.resendAt)
    case "Committing":
      return phase.resendAt
    case "Closing":
    case "Following":
      return phase.deadline
  }
}

export const step = (self: Handover, event: Event, context: Context, out: Array<Output>): Handover => {
  const settled = settle(self, context, out)
  switch (event._tag) {
    case "Start":
      return start(settled, event, context, out)
    case "Cancel":
      return settled.phase._tag === "Following"
        ? abandon(settled, settled.phase, event.reason, out)
        : abort(settled, event.reason, out)
    case "Received":
      return receive(settled, event, context, out)
    case "Loaded":
      return loaded(settled, event, out)
    case "LoadFailed":
      return settled.phase._tag === "Following" && settled.phase.attempt === event.attempt
        ? abandon(settled, settled.phase, event.reason, out)
        : settled
    case "Reserved":
      return reserved(settled, event, context, out)
    case "Drained":
      return drained(settled, event, context, out)
    case "Gone":
      return gone(settled, event.run, out)
    case "Settle":
      return settled
  }
}

const sameRun = (a: Run, b: Run): boolean => a.id === b.id && a.bootId === b.bootId

const idle = (self: Handover): Handover => ({ ...self, phase: { _tag: "Idle" } })

/** Whether a message comes from the target of the current attempt. */
const isFrom = (phase: Preparing | Closing | Committing, from: Run, message: Message): boolean =>
  sameRun(phase.target, from) && phase.attempt === message.attempt && Reign.equals(phase.reign, message.reign)

/** Handles timeouts, resends and reign changes. */
const settle = (self: Handover, context: Context, out: Array<Output>): Handover => {
  const { phase } = self
  if (phase._tag === "Idle") return self
  if (!Reign.equals(phase.reign, context.reign)) return superseded(self, context.reign, out)
  const { now } = context
  switch (phase._tag) {
    case "Preparing":
      if (now >= phase.deadline) return abort(self, "the target node did not load the master's state in time", out)
      return now >= phase.resendAt ? repeat(self, phase, now, out) : self
    case "Closing":
      return now >= phase.deadline ? abort(self, "timed out waiting for in-flight writes", out) : self
    case "Committing":
      return now >= phase.resendAt ? repeat(self, phase, now, out) : self
    case "Following":
      if (now < phase.deadline) return self
      return abandon(
        self,
        phase,
        phase.grant === undefined ? "the old master stopped responding" : "timed out loading the master's state",
        out
      )
    case "Reclaiming":
      return self
  }
}

/** Ends the attempt after a reign change, whether caused by this handover or by another claim. */
const superseded = (self: Handover, reign: Reign.Reign | undefined, out: Array<Output>): Handover => {
  const { phase } = self
  if (phase._tag === "Idle") return self
  if (phase._tag === "Following") {
    return { ...idle(self), over: { reign: phase.reign, attempt: phase.attempt, accepted: false } }
  }
  if (!isOpen(self)) out.push({ _tag: "Open" })
  if (phase._tag === "Preparing" || phase._tag === "Closing") sendAbort(phase, "another master took over", out)
  const outcome: Outcome = (phase._tag === "Committing" || phase._tag === "Reclaiming") &&
      reign !== undefined && Reign.equals(reign, phase.grant)
    ? { _tag: "Done", reign }
    : { _tag: "Aborted", reason: "another master took over" }
  // `Ended` was already emitted on entering `Reclaiming`.
  if (phase._tag !== "Reclaiming") out.push({ _tag: "Ended", attempt: phase.attempt, outcome })
  return idle(self)
}

// ---- the old master

const start = (
  self: Handover,
  { need, target }: Extract<Event, { readonly _tag: "Start" }>,
  { now, reign }: Context,
  out: Array<Output>
): Handover => {
  const attempt = self.attempts + 1
  const refuse = (reason: string): Handover => {
    out.push({ _tag: "Ended", attempt, outcome: { _tag: "Aborted", reason } })
    return { ...self, attempts: attempt }
  }
  if (self.phase._tag !== "Idle") return refuse("another handover is in progress")
  if (reign === undefined || !Reign.isHeldBy(reign, self.self)) return refuse("this node is not the master")
  if (sameRun(target, self.self)) return refuse("this node is already the master")
  const phase: Preparing = {
    _tag: "Preparing",
    target,
    attempt,
    reign,
    need,
    reserving: false,
    deadline: now + self.params.prepareWithin,
    resendAt: now
  }
  return repeat({ ...self, attempts: attempt }, phase, now, out)
}

/** Sends or resends the current phase's message. */
const repeat = (self: Handover, phase: Preparing | Committing, now: number, out: Array<Output>): Handover => {
  const { attempt, need, reign } = phase
  const message: Message = phase._tag === "Committing"
    ? { _tag: "Commit", reign, attempt, need, grant: phase.grant }
    : { _tag: "Prepare", reign, attempt, need }
  out.push({ _tag: "Send", to: phase.target, message })
  return { ...self, phase: { ...phase, resendAt: now + self.params.resend } }
}

const sendAbort = ({ attempt, reign, target }: Preparing | Closing, reason: string, out: Array<Output>): void => {
  out.push({ _tag: "Send", to: target, message: { _tag: "Abort", reign, attempt, reason } })
}

/** Aborts the attempt and remains master. Has no effect after `Commit`. */
const abort = (self: Handover, reason: string, out: Array<Output>): Handover => {
  const { phase } = self
  if (phase._tag !== "Preparing" && phase._tag !== "Closing") return self
  sendAbort(phase, reason, out)
  if (phase._tag === "Closing") out.push({ _tag: "Open" })
  out.push({ _tag: "Ended", attempt: phase.attempt, outcome: { _tag: "Aborted", reason } })
  return idle(self)
}

const reserved = (
  self: Handover,
  event: Extract<Event, { readonly _tag: "Reserved" }>,
  { now }: Context,
  out: Array<Output>
): Handover => {
  const { phase } = self
  if (phase._tag !== "Preparing" || !phase.reserving || phase.attempt !== event.attempt) return self
  if (event.epoch <= phase.reign.epoch || event.epoch >= Reign.limit) {
    return abort(self, "the master has no valid epoch to grant", out)
  }
  out.push({ _tag: "Close", attempt: phase.attempt })
  const { attempt, reign, target } = phase
  return {
    ...self,
    phase: { _tag: "Closing", target, attempt, reign, epoch: event.epoch, deadline: now + self.params.closeWithin }
  }
}

/** Sends `Commit`, after which the master can no longer abort. */
const drained = (
  self: Handover,
  { attempt: of, need }: Extract<Event, { readonly _tag: "Drained" }>,
  context: Context,
  out: Array<Output>
): Handover => {
  const { phase } = self
  if (phase._tag !== "Closing" || phase.attempt !== of) return self
  const startedAt = context.startOf(phase.target)
  if (startedAt === undefined) return abort(self, "the target node is no longer a cluster member", out)
  const { attempt, epoch, reign, target } = phase
  const grant: Reign.Reign = {
    epoch,
    id: target.id,
    bootId: target.bootId,
    startedAt,
    predecessor: { epoch: reign.epoch, bootId: reign.bootId },
    kind: "granted",
    witnesses: 0
  }
  return repeat(self, { _tag: "Committing", target, attempt, reign, need, grant, resendAt: 0 }, context.now, out)
}

const gone = (self: Handover, run: Run, out: Array<Output>): Handover => {
  const { phase } = self
  if (phase._tag === "Following") {
    return sameRun(phase.from, run) ? abandon(self, phase, "the previous master is no longer available", out) : self
  }
  if (phase._tag === "Idle" || phase._tag === "Reclaiming" || !sameRun(phase.target, run)) return self
  if (phase._tag !== "Committing") return abort(self, "the target node is no longer available", out)
  const { attempt, grant, reign } = phase
  out.push(
    { _tag: "Ended", attempt, outcome: { _tag: "Aborted", reason: "the target node stopped before responding" } },
    { _tag: "Reclaim", above: grant.epoch }
  )
  return { ...self, phase: { _tag: "Reclaiming", attempt, reign, grant } }
}

// ---- messages

const receive = (
  self: Handover,
  event: Extract<Event, { readonly _tag: "Received" }>,
  context: Context,
  out: Array<Output>
): Handover => {
  const { from, message } = event
  switch (message._tag) {
    case "Prepare":
      return prepare(self, from, message, context, out)
    case "Commit":
      return committed(self, from, message, context, out)
    case "Ready":
      return ready(self, from, message, out)
    case "Accepted": {
      const { phase } = self
      if (phase._tag !== "Committing" || !isFrom(phase, from, message)) return self
      out.push({ _tag: "Obey", reign: phase.grant })
      return self // The attempt ends when the reign changes.
    }
    case "Abort":
      return aborted(self, from, message, out)
  }
}

const ready = (
  self: Handover,
  from: Run,
  message: Extract<Message, { readonly _tag: "Ready" }>,
  out: Array<Output>
): Handover => {
  const { phase } = self
  if (phase._tag !== "Preparing" || !isFrom(phase, from, message) || phase.reserving) return self
  out.push({ _tag: "Reserve", attempt: phase.attempt })
  return { ...self, phase: { ...phase, reserving: true } }
}

const aborted = (
  self: Handover,
  from: Run,
  message: Extract<Message, { readonly _tag: "Abort" }>,
  out: Array<Output>
): Handover => {
  const { phase } = self
  if (phase._tag === "Following") {
    return isOf(phase, from, message)
      ? { ...idle(self), over: { reign: phase.reign, attempt: phase.attempt, accepted: false } }
      : self
  }
  // An `Abort` can arrive before its `Prepare`, so record the attempt as finished.
  if (phase._tag === "Idle") return remember(self, message)
  if (phase._tag === "Reclaiming" || !isFrom(phase, from, message)) return self
  if (phase._tag !== "Preparing") out.push({ _tag: "Open" })
  const reason = `the target refused: ${message.reason}`
  out.push({ _tag: "Ended", attempt: phase.attempt, outcome: { _tag: "Aborted", reason } })
  return idle(self)
}

// ---- the target

const isOf = (phase: Following, from: Run, message: Message): boolean =>
  sameRun(phase.from, from) && phase.attempt === message.attempt && Reign.equals(phase.reign, message.reign)

const isOver = ({ over }: Handover, message: Message): boolean =>
  over !== undefined && Reign.equals(over.reign, message.reign) && message.attempt <= over.attempt

/** Rejects an attempt permanently. If this node has already accepted the attempt, it resends `Accepted` instead,
 * because a rejection would make the old master resume writing. */
const refuse = (self: Handover, from: Run, message: Message, reason: string, out: Array<Output>): Handover => {
  const { attempt, reign } = message
  if (self.over?.accepted === true && self.over.attempt === attempt && Reign.equals(self.over.reign, reign)) {
    out.push({ _tag: "Send", to: from, message: { _tag: "Accepted", reign, attempt } })
    return self
  }
  out.push({ _tag: "Send", to: from, message: { _tag: "Abort", reign, attempt, reason } })
  return remember(self, message)
}

/** Records an attempt as finished. Attempts from older reigns are rejected anyway, so they are not recorded. */
const remember = (self: Handover, message: Message): Handover => {
  const { attempt, reign } = message
  const { over } = self
  return isOver(self, message) || (over !== undefined && Reign.isLower(reign, over.reign))
    ? self
    : { ...self, over: { reign, attempt, accepted: false } }
}

const abandon = (self: Handover, phase: Following, reason: string, out: Array<Output>): Handover => {
  const { attempt, from, reign } = phase
  out.push({ _tag: "Send", to: from, message: { _tag: "Abort", reign, attempt, reason } })
  return { ...idle(self), over: { reign, attempt, accepted: false } }
}

const answerReady = (phase: Following, out: Array<Output>): void => {
  const { attempt, from, reign } = phase
  out.push({ _tag: "Send", to: from, message: { _tag: "Ready", reign, attempt } })
}

const prepare = (
  self: Handover,
  from: Run,
  message: Extract<Message, { readonly _tag: "Prepare" }>,
  { now, reign }: Context,
  out: Array<Output>
): Handover => {
  const { phase } = self
  const { attempt, need } = message
  if (phase._tag === "Following" && isOf(phase, from, message)) {
    if (phase.grant !== undefined) return self
    if (phase.loaded) answerReady(phase, out)
    return { ...self, phase: { ...phase, deadline: now + self.params.silence } }
  }
  if (isOver(self, message)) return refuse(self, from, message, "this handover attempt has already ended", out)
  if (!Reign.equals(message.reign, reign) || !Reign.isHeldBy(message.reign, from)) {
    return refuse(self, from, message, "the node is following a different master", out)
  }
  // A new attempt may replace a handover to this node, but not a handover from this node.
  if (phase._tag !== "Idle" && phase._tag !== "Following") {
    return refuse(self, from, message, "the node is busy with another handover", out)
  }
  if (phase._tag === "Following" && phase.attempt > attempt) {
    return refuse(self, from, message, "this handover attempt has already ended", out)
  }
  out.push({ _tag: "Load", from, attempt, sealed: false, need })
  const over = phase._tag === "Following" ? { reign: phase.reign, attempt: phase.attempt, accepted: false } : self.over
  return {
    ...self,
    over,
    phase: {
      _tag: "Following",
      from,
      attempt,
      reign: message.reign,
      loaded: false,
      grant: undefined,
      deadline: now + self.params.silence
    }
  }
}

const committed = (
  self: Handover,
  from: Run,
  message: Extract<Message, { readonly _tag: "Commit" }>,
  { now, reign }: Context,
  out: Array<Output>
): Handover => {
  const { attempt, grant, need } = message
  if (Reign.equals(grant, reign)) {
    out.push({ _tag: "Send", to: from, message: { _tag: "Accepted", reign: message.reign, attempt } })
    return self
  }
  const { phase } = self
  if (phase._tag !== "Following" || !isOf(phase, from, message)) {
    return refuse(self, from, message, "the node has not loaded the master's state", out)
  }
  if (phase.grant !== undefined) return self
  if (!Reign.isHeldBy(grant, self.self) || grant.kind !== "granted" || !Reign.isLower(phase.reign, grant)) {
    return abandon(self, phase, "the master role was granted to another node", out)
  }
  out.push({ _tag: "Load", from, attempt, sealed: true, need })
  // Writes are paused, so a resent `Commit` must not extend this deadline.
  return { ...self, phase: { ...phase, grant, deadline: now + self.params.closeWithin } }
}

const loaded = (
  self: Handover,
  { attempt, sealed }: Extract<Event, { readonly _tag: "Loaded" }>,
  out: Array<Output>
): Handover => {
  const { phase } = self
  if (phase._tag !== "Following" || phase.attempt !== attempt || sealed !== (phase.grant !== undefined)) return self
  const { from, grant, reign } = phase
  if (grant === undefined) {
    answerReady(phase, out)
    return { ...self, phase: { ...phase, loaded: true } }
  }
  // Respond first, because the old master keeps writes paused until it gets the response.
  out.push({ _tag: "Send", to: from, message: { _tag: "Accepted", reign, attempt } }, { _tag: "Obey", reign: grant })
  return { ...idle(self), over: { reign, attempt, accepted: true } }
}
