/** Handles a `WorkflowJob`: applies its event, runs the execution for as long as it can, and enqueues what remains. If it
 * rejects, the job is retried. */
import { KvError } from "../kv/KvError.ts"
import type { Transaction } from "../kv/Namespace.ts"
import * as Execution from "./Execution.ts"
import { type Executions, hasStarted } from "./Executions.ts"
import type { Verdict } from "./Journal.ts"
import { Abandoned, Ledger, requireLock } from "./Ledger.ts"
import { LimitError } from "./Records.ts"
import * as Rewind from "./Rewind.ts"
import * as Tickets from "./Tickets.ts"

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

interface ValidJob extends Job {
  readonly message: Execution.Message
}

interface Attempt extends ValidJob {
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

/** Whether an execution has finished, or waits only for events that bring their own jobs. */
const needsNoJob = ({ alarm, state }: Execution.Execution): boolean => state !== "running" && alarm === undefined

/** Stores the end of a run. If there is more to do and time to do it, the job keeps the lock. */
const conclude = (job: Attempt, began: Execution.Execution, verdict: Verdict): Promise<Stored> => {
  const { executions, lock, message, yieldAt } = job
  const change = (current: Execution.Execution, tx: Transaction): Execution.Execution => {
    if (verdict._tag === "Ended") {
      // The last step's own commit would have found this. The step counts as stopped, and the next run ends as cancelled.
      if (verdict.hasUnsaved && current.interrupt === "unsafe") {
        return Execution.release(current, began, { _tag: "Yielded" }, executions.now())
      }
      return executions.end(current, tx, { ...verdict, isComplete: current.signals === verdict.signals })
    }

    const now = executions.now()
    const released = Execution.release(current, began, verdict, now)
    const isOver = released.state === "running" && (now > yieldAt || verdict._tag === "Yielded")
    return isOver ? released : Execution.claim(released, lock, now)
  }

  return executions.update(message, (old, tx) => {
    const next = change(requireLock(began, old), tx)
    if (Execution.isInline(lock) && needsNoJob(next)) tx.delete(executions.keys.ticket(lock.token))
    return next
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
  let ledger: Ledger
  let verdict: Verdict
  try {
    ledger = await Ledger.open({ executions, address: { workflow, id }, began, yieldAt, stopAt, signal })
    verdict = await job.replay(ledger)
  } catch (error) {
    // The job logs the first error, which says more than a second one would.
    if (!signal.aborted) await within(maxMarginMs / 2, Promise.allSettled([noteProblem(job, began, error)]))
    throw error
  }

  // A replay would repeat the step whose outcome this commit records.
  const store = (): Promise<Stored> => conclude(job, began, verdict)
  return verdict._tag === "Ended" && verdict.hasUnsaved ? ledger.persist(store) : store()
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

/** Applies the job's event, and takes the lock if it is free. */
const claim = async ({ executions, lock, message }: Attempt): Promise<Stored> => {
  const { event } = message
  if (event._tag === "Resume" || event._tag === "Retry" || event._tag === "Terminate") {
    await Rewind.apply(executions, message)
  }
  try {
    return await executions.update(message, async (old, tx) => {
      const next = await executions.apply(old, event, tx)
      if (next === undefined) return undefined

      const now = executions.now()
      const claimed = Execution.claim(Execution.forfeit(next, message.takesOver, now), lock, now)
      // No gateway knows of a ticket that a restore has brought back.
      const former = next.lock === claimed.lock ? undefined : next.lock
      if (former !== undefined && Execution.isInline(former)) tx.delete(executions.keys.ticket(former.token))
      return claimed
    })
  } catch (error) {
    if (!(error instanceof LimitError)) throw error
    // Its sender has had the same error.
    return void console.error(`dropped a signal for the execution ${message.id}: ${error.message}`)
  }
}

const toAttempt = (job: ValidJob, token: string): Attempt => {
  const { deadline, executions, id } = job
  const now = executions.now()
  const stopAt = deadline - Math.min(maxMarginMs, (deadline - now) / 10)
  return { ...job, lock: { job: id, token, until: deadline }, stopAt, yieldAt: (now + deadline) / 2 }
}

const runWhileLocked = async (job: Attempt, claimed: Stored): Promise<Stored> => {
  let execution = claimed
  while (execution?.lock?.token === job.lock.token) execution = await advance(job, execution)
  return execution
}

/** Runs an execution whose start has taken its lock, with `job.id` as the token. If it rejects, the ticket may remain. */
export const runInline = async (
  job: ValidJob,
  began: Execution.Execution,
  onConcluded: (execution: Stored) => void
): Promise<void> => {
  const own = toAttempt(job, job.id)
  const execution = await runWhileLocked(own, began)
  onConcluded(execution)
  if (execution === undefined || needsNoJob(execution)) return

  await handOver(own, execution)
  await Tickets.remove(job.executions, job.id)
}

export const handle = async (job: Job): Promise<void> => {
  const { executions, message } = job
  if (message === undefined) return console.error("dropped a workflow job that is malformed")
  const { event, namespace = executions.namespace } = message
  if (namespace !== (executions.namespace ?? namespace)) {
    throw new Abandoned(
      `the execution ${message.id} is in ${namespace}: deploy a version that runs its workflows there`
    )
  }

  const startedAt = executions.now()
  const own = toAttempt({ ...job, message }, crypto.randomUUID())
  const claimed = await claim(own)
  const alarm = claimed?.alarm
  const execution = await runWhileLocked(own, claimed)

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
