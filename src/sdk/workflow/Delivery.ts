/** Handles a `WorkflowJob`: applies its event, runs the execution for as long as it can, and enqueues what remains. If it
 * rejects, the job is retried. */
import { KvError } from "../kv/KvError.ts"
import * as Execution from "./Execution.ts"
import { type Executions, hasStarted } from "./Executions.ts"
import type { Verdict } from "./Journal.ts"
import { Abandoned, Ledger, requireLock } from "./Ledger.ts"
import { LimitError } from "./Records.ts"
import { maxWaitMs, type Reservation } from "./Reservations.ts"
import * as Rewind from "./Rewind.ts"

type Stored = Execution.Execution | undefined

export interface Job {
  readonly executions: Executions
  /** Undefined if the job's body is malformed. */
  readonly message: Execution.Message | undefined
  readonly id: string
  /** When its call times out, in Unix milliseconds. */
  readonly deadline: number
  /** Aborts with its call. */
  readonly signal: AbortSignal
  /** Runs the workflow's code on a `Journal`. */
  readonly replay: (ledger: Ledger) => Promise<Verdict>
}

interface Attempt extends Job {
  readonly message: Execution.Message
  readonly lock: Execution.Lock
  readonly yieldAt: number
  readonly stopAt: number
}

/** Leaves time to record why a run was stopped. */
const maxMarginMs = 1000
/** How long a function's start waits for the store, which it does not need yet. */
export const startupMs = 1000
const maxRegistrations = 20
const minAdoptionPollMs = 50

/** Resolves with undefined if the promise takes longer. */
export const within = <A>(ms: number, promise: Promise<A>): Promise<A | undefined> => {
  const expiry = Promise.withResolvers<undefined>()
  const timer = setTimeout(() => expiry.resolve(undefined), Math.max(0, ms))
  return Promise.race([promise, expiry.promise]).finally(() => clearTimeout(timer))
}

/** Records that a version has a workflow. If the store is slow, this finishes in the background. */
export const register = (executions: Executions, version: string, workflow: string): Promise<void> => {
  const attempt = (left: number): Promise<void> =>
    executions.register(version, workflow).catch((error: unknown) => {
      if (left === 0) return console.debug("cannot record the version's workflows", error)
      setTimeout(() => void attempt(left - 1), startupMs).unref()
    })
  return within(startupMs, attempt(maxRegistrations))
}

/** Stores the end of a run. If there is more to do and time to do it, the job keeps the lock. */
const conclude = (job: Attempt, began: Execution.Execution, verdict: Verdict): Promise<Stored> => {
  const { executions, lock, message, yieldAt } = job
  return executions.update(message, (old, tx) => {
    const current = requireLock(began, old)
    if (verdict._tag === "Ended") {
      return executions.end(current, tx, { ...verdict, isComplete: current.signals === verdict.signals })
    }

    const now = executions.now()
    const released = Execution.release(current, began, verdict, now)
    const isOver = released.state === "running" && (now > yieldAt || verdict._tag === "Yielded")
    return isOver ? released : Execution.claim(released, lock, now)
  }, { hasLock: true })
}

const noteProblem = async (
  { executions, message }: Attempt,
  began: Execution.Execution,
  error: unknown
): Promise<void> => {
  const isPublic = error instanceof Abandoned || error instanceof KvError
  const problem = isPublic ? error.message.slice(0, 250).toWellFormed() : "the store or the job queue failed"
  const noted = await executions.update(message, (old) => {
    const isOwn = old !== undefined && old.lock?.token === began.lock?.token
    return isOwn ? Execution.abandon(old, problem, executions.now()) : old
  })
  // An interrupt that has found the lock taken must not wait for this job's retry.
  if (noted?.resumes !== began.resumes) await executions.enqueue({ ...message, event: { _tag: "Continue" } })
}

const advance = async (job: Attempt, began: Execution.Execution): Promise<Stored> => {
  const { executions, message: { id, workflow }, signal, stopAt, yieldAt } = job
  let verdict: Verdict
  try {
    verdict = await job.replay(
      await Ledger.open({ executions, address: { workflow, id }, began, yieldAt, stopAt, signal })
    )
  } catch (error) {
    // The job logs the first error, which says more than a second one would.
    if (!signal.aborted) await within(maxMarginMs / 2, Promise.allSettled([noteProblem(job, began, error)]))
    throw error
  }
  return conclude(job, began, verdict)
}

/** Whatever is left to do must have a job before this one ends. */
const handOver = async ({ executions, id: job, message }: Attempt, execution: Execution.Execution): Promise<void> => {
  const { id, workflow } = message
  const { alarm, end, lock, state } = execution
  if (end !== undefined) return Execution.isFinal(state) ? undefined : executions.close({ workflow, id }, execution)
  if (Execution.isAbandoned(execution)) {
    const kept = await executions.discard(message, execution)
    if (kept?.state === "unstarted") throw new Abandoned("a signal arrived while the execution expired")
    return
  }

  if (alarm?.job === job && alarm.at > execution.clock) await executions.arm(message, alarm)
  if (state !== "running") return

  // The job that has the lock finds any new event. In case it is lost, one job comes back when the lock has expired.
  const next = { workflow, id, event: { _tag: "Continue" } } as const
  const idempotencyKey = message.event._tag === "Recover" ? undefined : `lock/${lock?.token}`
  if (lock === undefined) await executions.enqueue(next)
  else await executions.enqueue(next, lock.until + maxMarginMs, { idempotencyKey })
}

/** Returns the execution if its start has reserved the lock for this job, and for long enough. */
const findReserved = async (
  { deadline, executions, id }: Job,
  address: Execution.Address,
  { stored, token }: Reservation
): Promise<Stored> => {
  if (await within(maxWaitMs, stored.promise) !== true) return undefined

  // A signal or an interrupt may have arrived since.
  const current = await executions.read(address)
  const lock = current?.lock
  return lock?.token === token && lock.job === id && lock.until >= deadline ? current : undefined
}

/** Applies the job's event, and takes the lock if it is free. */
const claim = async ({ executions, lock, message }: Attempt): Promise<Stored> => {
  const { event } = message
  if (event._tag === "Resume" || event._tag === "Retry" || event._tag === "Terminate") {
    await Rewind.apply(executions, message)
  }
  try {
    return await executions.update(message, async (old, tx) => {
      const next = await executions.apply(old, event, tx)
      return next && Execution.claim(next, lock, executions.now())
    })
  } catch (error) {
    if (!(error instanceof LimitError)) throw error
    // Its sender has had the same error.
    return void console.error(`dropped a signal for the execution ${message.id}: ${error.message}`)
  }
}

export const handle = async (job: Job): Promise<void> => {
  const { deadline, executions, message } = job
  if (message === undefined) return console.error("dropped a workflow job that is malformed")
  const { event, namespace = executions.namespace } = message
  if (namespace !== (executions.namespace ?? namespace)) {
    throw new Abandoned(
      `the execution ${message.id} is in ${namespace}: deploy a version that runs its workflows there`
    )
  }

  const { reservations } = executions
  const startedAt = executions.now()
  reservations.timeoutMs = deadline - startedAt
  const reservation = event._tag === "Start" ? reservations.take(event.reservation) : undefined
  const reserved = reservation && await findReserved(job, message, reservation)

  const lock = { job: job.id, token: reserved?.lock?.token ?? crypto.randomUUID(), until: deadline }
  const stopAt = deadline - Math.min(maxMarginMs, (deadline - startedAt) / 10)
  const own: Attempt = { ...job, message, lock, stopAt, yieldAt: (startedAt + deadline) / 2 }

  let execution = reserved ?? await claim(own)
  const alarm = execution?.alarm
  while (execution !== undefined && execution.lock?.token === lock.token) execution = await advance(own, execution)

  reservation?.concluded.resolve(execution)
  // The transaction that starts it may still commit.
  if (event._tag === "Adopt" && !hasStarted(execution) && startedAt < event.until) {
    const waitedMs = startedAt - (event.until - Execution.adoptionMs)
    await executions.enqueue(message, Math.min(event.until, startedAt + Math.max(minAdoptionPollMs, 2 * waitedMs)))
  }
  if (execution === undefined) return
  await handOver(own, execution)

  const isLive = alarm?.key === undefined || alarm.job === job.id || alarm.at <= execution.clock
  if (isLive || alarm.at === execution.alarm?.at) return
  await executions.disarm(message, alarm).catch((error: unknown) => console.debug("cannot cancel a timer's job", error))
}
