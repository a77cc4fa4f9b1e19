/** Handles a `WorkflowJob`: applies its event, replays the execution for as long as it can run, and enqueues what remains. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import * as Replay from "./Replay.ts"
import { maxWaitMs, type Reservation } from "./Reservations.ts"
import { Abandoned, attempt, requireLock } from "./Run.ts"

type Stored = Execution.Execution | undefined

export interface Job {
  readonly executions: Executions
  readonly handlers: ReadonlyMap<string, Replay.Handler>
  readonly message: Execution.Message
  readonly id: string
  /** When its call times out, in Unix milliseconds. */
  readonly deadline: number
}

interface Attempt extends Job {
  readonly lock: Execution.Lock
  readonly yieldAt: number
  readonly stopAt: number
  readonly graceMs: number
}

/** Leaves time to record why a run was stopped. */
const maxMarginMs = 1000

const makeToken = (): string => crypto.randomUUID()

/** Stores the end of a run. If there is more to do and time to do it, the job keeps the lock. */
const conclude = (job: Attempt, began: Execution.Execution, verdict: Replay.Verdict): Promise<Stored> => {
  const { executions, lock, message, yieldAt } = job
  return executions.update(message, (old, tx) => {
    const current = requireLock(began, old)
    if (verdict._tag === "Ended") {
      return executions.end(current, tx, { ...verdict, isComplete: current.signals === began.signals })
    }

    const now = executions.now()
    const released = Execution.release(current, began, verdict, now)
    const isOver = released.state === "running" && (now > yieldAt || verdict._tag === "Yielded")
    return isOver ? released : Execution.claim(released, lock, now)
  }, { hasLock: true })
}

const advance = (job: Attempt, began: Execution.Execution): Effect.Effect<Stored, Abandoned> => {
  const { executions, handlers, message: { id, workflow } } = job
  const handler = handlers.get(workflow)
  const missing =
    `the live version has no handler for ${workflow}: deploy one with its toLayer(), or cancel with --force`
  const replayed = handler === undefined
    ? Effect.fail(new Abandoned({ message: missing }))
    : Effect.provideContext(Replay.run(handler, { ...job, address: { workflow, id }, began }), handler.services)

  const noteProblem = async ({ message }: Abandoned): Promise<void> => {
    const noted = await executions.update({ workflow, id }, (old) => {
      const isOwn = old !== undefined && old.lock?.token === began.lock?.token
      return isOwn ? Execution.abandon(old, message.slice(0, 250).toWellFormed(), executions.now()) : old
    })
    // An interrupt that has found the lock taken must not wait for this job's retry.
    if (noted?.resumes !== began.resumes) await executions.enqueue({ workflow, id, event: { _tag: "Continue" } })
  }
  return replayed.pipe(
    // The job logs the first error, which says more than a second one would.
    Effect.tapError((error) => Effect.ignore(Effect.timeout(attempt(() => noteProblem(error)), maxMarginMs / 2))),
    Effect.flatMap((verdict) => attempt(() => conclude(job, began, verdict)))
  )
}

/** Whatever is left to do must have a job before this one ends. */
const handOver = async ({ executions, id: job, message }: Job, execution: Execution.Execution): Promise<void> => {
  const { id, workflow } = message
  const { alarm, end, lock, state } = execution
  if (end !== undefined) return Execution.isFinal(state) ? undefined : executions.close({ workflow, id }, execution)
  if (Execution.isAbandoned(execution)) {
    const kept = await executions.discard(message, execution)
    if (kept?.state === "unstarted") throw new Abandoned({ message: "a signal arrived while the execution expired" })
    return
  }

  if (alarm?.job === job && alarm.at > execution.clock) await executions.arm(message, alarm)
  if (state !== "running") return

  // The job that has the lock finds any new event, unless it is lost.
  if (lock === undefined) await executions.enqueue({ workflow, id, event: { _tag: "Continue" } })
  else if (message.event._tag === "Recover") await executions.enqueue(message, lock.until + maxMarginMs)
}

/** Returns the execution if its start has reserved the lock for this job, and for long enough. */
const findReserved = /* @__PURE__ */ Effect.fnUntraced(function*(
  { deadline, executions, id, message }: Job,
  { stored, token }: Reservation
): Effect.fn.Return<Stored, Abandoned> {
  const isStored = yield* Effect.timeoutOption(Effect.promise(() => stored.promise), maxWaitMs)
  if (!Option.contains(isStored, true)) return undefined

  // A signal or an interrupt may have arrived since.
  const current = yield* attempt(() => executions.read(message))
  const lock = current?.lock
  return lock?.token === token && lock.job === id && lock.until >= deadline ? current : undefined
})

/** Applies the job's event, and takes the lock if it is free. */
const claim = ({ executions, lock, message }: Attempt): Promise<Stored> =>
  executions.update(message, async (old, tx) => {
    const next = await executions.apply(old, message.event, tx)
    return next && Execution.claim(next, lock, executions.now())
  })

export const handle = /* @__PURE__ */ Effect.fnUntraced(function*(job: Job): Effect.fn.Return<void, Abandoned> {
  const { deadline, executions, message } = job
  const { reservations } = executions
  const startedAt = executions.now()
  reservations.timeoutMs = deadline - startedAt
  const reservation = message.event._tag === "Start" ? reservations.take(message.event.reservation) : undefined
  const reserved = reservation && (yield* findReserved(job, reservation))

  const lock = { job: job.id, token: reserved?.lock?.token ?? makeToken(), until: deadline }
  const stopAt = deadline - Math.min(maxMarginMs, (deadline - startedAt) / 10)
  const own: Attempt = { ...job, lock, stopAt, yieldAt: (startedAt + deadline) / 2, graceMs: (stopAt - startedAt) / 2 }

  let execution = reserved ?? (yield* attempt(() => claim(own)))
  const alarm = execution?.alarm
  while (execution !== undefined && execution.lock?.token === lock.token) execution = yield* advance(own, execution)

  const last = execution
  reservation?.concluded.resolve(last)
  if (last === undefined) return
  yield* attempt(() => handOver(job, last))

  if (alarm?.key === undefined || alarm.job === job.id || alarm.at <= last.clock || alarm.at === last.alarm?.at) return
  const disarm = attempt(() => executions.disarm(message, alarm))
  yield* Effect.catch(disarm, (error) => Effect.logDebug("cannot cancel a timer's job", error))
}, (effect, { message }) => Effect.annotateLogs(effect, { workflow: message.workflow, executionId: message.id }))
