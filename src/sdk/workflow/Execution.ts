/** The stored record of one workflow execution, and its transitions. Times are in Unix milliseconds. PURE.
 *
 * Invariants: every event is in a job before it is applied, and that job is retried until it succeeds. Before it does,
 * the execution has finished, is locked by another job, has a job for its next timer, or waits only for other events.
 * The run that an instance begins with the start has a ticket in place of its job. See `Inline`. */

/** A record of format 1 keeps it until a run takes its lock, because its function may still be that of 0.11.0. */
export const format = 2

export type Reason = { readonly error: unknown } | { readonly defect: unknown } | { readonly interrupted: true }

/** An `Exit` as JSON. */
export type Outcome = { readonly value?: unknown } | { readonly reasons: ReadonlyArray<Reason> }

/** - `unstarted`: a signal has arrived before the start.
 * - `running`: it runs inline, or has a job that is running, queued or waiting for a retry.
 * - `waiting`: it needs a signal, a timer or a child's result.
 * - `suspended`: it is paused, or has failed under `SuspendOnFailure`, and needs `resume`. */
export const openStates = ["running", "suspended", "waiting", "unstarted"] as const
export const finalStates = ["failed", "cancelled", "succeeded"] as const

export type FinalState = typeof finalStates[number]
export type State = typeof openStates[number] | FinalState

export interface Address {
  readonly workflow: string
  readonly id: string
}

/** An ID can be used again once its execution has expired, so a reference also names the incarnation. */
export interface Reference extends Address {
  readonly incarnation: string
}

export interface Lock {
  /** Its next attempt takes the lock over at once, so the queue is the failure detector, and nothing is renewed. An
   * inline run has its call's ID here, and as its token. */
  readonly job: string
  /** Names one attempt. */
  readonly token: string
  /** After this time, any job may take it. */
  readonly until: number
  /** Set if the run before it did not end in order, so that steps may have run without being recorded. */
  readonly isTakeover?: true | undefined
}

/** The next timer. */
export interface Alarm {
  readonly at: number
  /** The job that has to enqueue a job for it. */
  readonly job?: string | undefined
  /** The idempotency key of that second job. */
  readonly key?: string | undefined
}

export interface Execution {
  readonly format: number
  readonly incarnation: string
  /** Set for a class's workflow, as opposed to Effect's. Neither engine can continue the other's. */
  readonly api?: "plain" | undefined
  /** An Effect workflow's idempotency key, abridged. See `ExecutionKey`. */
  readonly key?: string | undefined
  readonly state: State
  readonly startedAt: number
  /** When it entered its state. */
  readonly since: number
  /** The timers up to this time are due. It never goes back, although the nodes' clocks differ. */
  readonly clock: number
  /** Only a record that began in format 1 has it. See `Format1`. */
  readonly settled?: number | undefined
  /** Counts the signals, so that a run can tell whether it has missed one. */
  readonly signals: number
  /** The size of those signals. */
  readonly signalBytes?: number | undefined
  /** Counts the resumes and interrupts likewise. */
  readonly resumes: number
  /** Counts all runs. */
  readonly runs: number
  /** The runs that have begun since one last ended in order. */
  readonly attempts: number
  readonly parents: ReadonlyArray<Reference>
  /** The payload's JSON, unless it is large enough for an entry. */
  readonly payload?: string | undefined
  /** With `safe`, a run that needs no further step still completes. */
  readonly interrupt?: "safe" | "unsafe" | undefined
  readonly interruptedAt?: number | undefined
  /** It becomes `suspended` once its running steps have finished. */
  readonly isPaused?: true | undefined
  readonly lock?: Lock | undefined
  /** Why the last run was abandoned. It quotes no data. */
  readonly problem?: string | undefined
  /** The first few deferreds and children that it waits for. */
  readonly awaits?: ReadonlyArray<string> | undefined
  readonly alarm?: Alarm | undefined
  /** Why it is suspended. */
  readonly cause?: Outcome | undefined
  /** The call that has logged `cause`. */
  readonly failedIn?: string | undefined
  /** Set once it has a result. It stays `running` until its parents have that, and its entries are gone or expiring. */
  readonly end?: End | undefined
}

export interface End {
  readonly state: FinalState
  /** The `Ending`, unless it is large enough for keys of its own. */
  readonly text?: string | undefined
  /** Whether it failed with an error that its code does not declare, and no operator has dismissed that. */
  readonly isDefect?: true | undefined
}

export interface Start extends Pick<Execution, "api" | "key"> {
  readonly payload: string
  /** Tells its sender whether this start has created the execution. */
  readonly incarnation?: string | undefined
}

export type Event =
  | Start & { readonly _tag: "Start" }
  /** Runs an execution that a transaction starts. If that has not committed by `until`, it writes the key `fence`, which
   * the transaction has read. No commit can then leave an execution without a job. */
  | { readonly _tag: "Adopt"; readonly fence: string; readonly until: number }
  /** With `incarnation`, it reaches no other. It is then a child's result, unless it `isEvent`. */
  | {
    readonly _tag: "Signal"
    readonly name: string
    readonly outcome: Outcome
    readonly incarnation?: string
    readonly isEvent?: true
    /** The call that has logged a child's error. */
    readonly failedIn?: string | undefined
  }
  /** Applies only to the execution that has had this many `resumes`, so a late job cannot undo a later call. */
  | { readonly _tag: "Pause"; readonly incarnation: string; readonly resumes: number; readonly isPaused: boolean }
  /** Ends it without its compensations, and optionally replaces it with a new one that has this payload. */
  | { readonly _tag: "Terminate"; readonly incarnation: string; readonly restartsWith?: string | undefined }
  | { readonly _tag: "Interrupt"; readonly mode: "safe" | "unsafe"; readonly incarnation: string }
  | { readonly _tag: "Resume" }
  /** Reopens the execution if it is still the failed one that had this many runs. `from` is a step's ID. */
  | { readonly _tag: "Retry"; readonly incarnation: string; readonly runs: number; readonly from?: string }
  | { readonly _tag: "Alarm"; readonly at: number }
  /** Continues a run that has used up its time. */
  | { readonly _tag: "Continue" }
  /** Assumes that the execution's other jobs are lost, as after a restore. */
  | { readonly _tag: "Recover" }

/** The body of a `WorkflowJob`. */
export interface Message extends Address {
  readonly event: Event
  /** The namespace that has the execution, if the sender knows it. */
  readonly namespace?: string | undefined
  /** The token of an inline run that has failed or is lost. The job does not wait for its lock to expire. */
  readonly takesOver?: string | undefined
}

/** How a run ended without a result. */
export type Pause =
  | { readonly _tag: "Yielded" }
  | {
    readonly _tag: "Waiting"
    /** The count of the signals that it has seen. */
    readonly signals: number
    readonly awaits: ReadonlyArray<string>
    readonly wakeAt: number | undefined
  }
  | { readonly _tag: "Suspended"; readonly cause: Outcome | undefined }

/** How long the job of a start waits for its transaction. */
export const adoptionMs = 600_000
export const retentionMs = 7 * 86_400_000
export const maxParents = 100
/** The limit on the JSON of an execution's entries, which a run holds in memory. */
export const maxHistoryBytes = 32 * 1024 * 1024
/** One commit must be able to delete all of their parts. */
export const maxEarlySignals = 50
/** The latest time of a `Date`. A timer at this time never fires. */
export const never = 8.64e15
/** An alarm that comes this much too early is due, because the queue has another node's clock. */
const maxSkewMs = 1000

export const isFinal = (state: State): state is FinalState => finalStates.some((each) => each === state)

/** Whether a ticket stands in for the lock's job. */
export const isInline = ({ job, token }: Lock): boolean => job === token

export const create = (incarnation: string, now: number): Execution => ({
  format,
  incarnation,
  state: "unstarted",
  startedAt: now,
  since: now,
  clock: now,
  signals: 0,
  resumes: 0,
  runs: 0,
  attempts: 0,
  parents: []
})

const enter = (self: Execution, state: State, now: number): Execution =>
  self.state === state ? self : { ...self, state, since: now, awaits: undefined, cause: undefined, failedIn: undefined }

const wake = (self: Execution, now: number): Execution => self.state === "waiting" ? enter(self, "running", now) : self

export const start = (self: Execution, payload: string | undefined, now: number): Execution => ({
  ...enter(self, "running", now),
  startedAt: now,
  payload,
  alarm: undefined
})

/** An unstarted execution is deleted a week after its last signal. */
export const signal = (self: Execution, bytes: number, now: number): Execution => ({
  ...wake(self, now),
  clock: Math.max(self.clock, (self.settled ?? -1) + 1, now),
  signals: self.signals + 1,
  signalBytes: (self.signalBytes ?? 0) + bytes,
  alarm: self.state === "unstarted" ? { at: now + retentionMs } : self.alarm
})

export const resume = (self: Execution, now: number): Execution =>
  self.state === "unstarted" || self.end !== undefined
    ? self
    : { ...enter(self, "running", now), resumes: self.resumes + 1, isPaused: undefined }

export const pause = (self: Execution, now: number): Execution => {
  if (self.state === "unstarted" || self.end !== undefined || self.isPaused === true) return self
  const paused = { ...self, resumes: self.resumes + 1, isPaused: true } as const
  return self.state === "running" ? paused : { ...enter(paused, "suspended", now), alarm: undefined }
}

export const interrupt = (self: Execution, mode: "safe" | "unsafe", now: number): Execution => {
  const isNew = self.interrupt !== mode && self.interrupt !== "unsafe"
  const resumed = isNew ? resume(self, now) : self
  return resumed === self ? self : { ...resumed, interrupt: mode, interruptedAt: self.interruptedAt ?? now }
}

/** A job waits for at most 30 days, so an alarm that is not due yet needs another. */
export const ring = (self: Execution, at: number, now: number): Execution => {
  if (self.alarm?.at !== at || self.end !== undefined) return self
  if (at > now + maxSkewMs) return { ...self, alarm: { at } }
  return { ...wake(self, now), clock: Math.max(self.clock, at) }
}

export const recover = (self: Execution): Execution =>
  self.alarm?.job === undefined ? self : { ...self, alarm: { at: self.alarm.at } }

export const isAbandoned = ({ alarm, clock, state }: Execution): boolean =>
  state === "unstarted" && alarm !== undefined && alarm.at <= clock

/** Makes a job responsible for whatever has none: the next run, and the next timer. */
export const claim = (self: Execution, lock: Lock, now: number): Execution => {
  const { alarm } = self
  const armed = alarm === undefined || alarm.job !== undefined
    ? self
    : { ...self, alarm: { at: alarm.at, job: lock.job, key: `${lock.token}/${self.runs}` } }

  const isFree = self.lock === undefined || self.lock.job === lock.job || self.lock.until <= now
  if (self.state !== "running" || self.end !== undefined || !isFree) return armed
  return {
    ...armed,
    format,
    lock: self.lock === undefined ? lock : { ...lock, isTakeover: true },
    clock: Math.max(self.clock, now),
    runs: self.runs + 1,
    attempts: self.attempts + 1
  }
}

/** Lets any job take over the lock with this token, because its run is lost. */
export const forfeit = (self: Execution, token: string | undefined, now: number): Execution =>
  self.lock === undefined || self.lock.token !== token ? self : { ...self, lock: { ...self.lock, until: now } }

/** Ends a run. It compares with the record that the run `began` with, so no event can slip past a suspension. */
export const release = (self: Execution, began: Execution, pause: Pause, now: number): Execution => {
  const free = { ...self, lock: undefined, attempts: 0, problem: undefined }
  if (pause._tag === "Yielded" || self.resumes !== began.resumes) return free

  if (pause._tag === "Suspended") {
    const { cause } = pause
    return { ...enter(free, "suspended", now), cause, failedIn: cause && began.lock?.job, alarm: undefined }
  }

  const { awaits, signals, wakeAt: at } = pause
  const next = at === undefined || at >= never ? undefined : { at }
  const paused = { ...free, alarm: self.alarm?.at === at ? self.alarm : next }
  const hasEvent = self.signals !== signals || (at ?? Infinity) <= Math.max(self.clock, now)
  return hasEvent ? paused : { ...enter(paused, "waiting", now), awaits }
}

/** Lets any job take over, because the failed one may wait long for its retry. */
export const abandon = (self: Execution, problem: string, now: number): Execution => ({
  ...self,
  problem,
  attempts: Math.max(1, self.attempts),
  lock: self.lock && { ...self.lock, until: now }
})

/** Whether an execution keeps its entries and its payload after its end, so that it can be retried. */
export const isRetained = (self: Execution): boolean => self.end?.state === "failed" && self.format === format

export const end = (self: Execution, result: Outcome, text: string | undefined): Execution => {
  const state = stateOf(result)
  const isDefect = "reasons" in result && result.reasons.some((reason) => "defect" in reason)
  return {
    ...self,
    end: { state, text, isDefect: isDefect ? true : undefined },
    attempts: 0,
    payload: state === "failed" || self.api === "plain" ? self.payload : undefined,
    isPaused: undefined,
    lock: undefined,
    problem: undefined,
    alarm: undefined
  }
}

/** Lets a failed execution continue. */
export const reopen = (self: Execution, now: number): Execution => ({
  ...enter(self, "running", now),
  end: undefined,
  parents: []
})

/** Stops reporting an execution's defect. */
export const dismiss = (self: Execution): Execution =>
  self.end?.isDefect === true ? { ...self, end: { ...self.end, isDefect: undefined } } : self

export const close = (self: Execution, now: number): Execution =>
  self.end === undefined ? self : enter(self, self.end.state, now)

const stateOf = (outcome: Outcome): FinalState => {
  if (!("reasons" in outcome)) return "succeeded"
  return outcome.reasons.every((reason) => "interrupted" in reason) ? "cancelled" : "failed"
}
