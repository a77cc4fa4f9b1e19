/** The durable steps of an Effect workflow: activities, deferreds, timers and children. */
import * as Cause from "effect/Cause"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { identity } from "effect/Function"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Activity from "effect/workflow/Activity"
import type * as DurableClock from "effect/workflow/DurableClock"
import type * as DurableDeferred from "effect/workflow/DurableDeferred"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import * as OptionDefaults from "../../../contract/options/OptionDefaults.ts"
import type * as Execution from "../Execution.ts"
import { toResultSignal } from "../Executions.ts"
import * as History from "../History.ts"
import { Abandoned } from "../Ledger.ts"
import { LimitError } from "../Records.ts"
import * as Internals from "./Internals.ts"
import * as Outcomes from "./Outcomes.ts"
import { CurrentFrame, type Done, type Run } from "./Run.ts"

type Result = Workflow.Result<unknown, unknown>
type AnyExit = Exit.Exit<unknown, unknown>

/** An activity's defect that leads to another try. */
class Retry {
  readonly cause: Cause.Cause<unknown>

  constructor(cause: Cause.Cause<unknown>) {
    this.cause = cause
  }
}

/** A suspension's cause is part of the execution's record, which every step reads. */
const maxCauseLength = 4096
const platformErrors: ReadonlyArray<unknown> = ["KvError", "NamespaceError", "EnqueueError"]
const durations = /* @__PURE__ */ new WeakMap<DurableDeferred.Any, Duration.Duration>()

const defectsOf = (cause: Cause.Cause<unknown>): ReadonlyArray<Readonly<Record<string, unknown>>> =>
  cause.reasons.filter(Cause.isDieReason).map(({ defect }) => Object(defect))

/** Finds a defect that only says that the cluster's store or queue was down. */
export const findOutage = (cause: Cause.Cause<unknown>): Abandoned | undefined => {
  const found = defectsOf(cause).find(({ name, reason, retryable }) =>
    platformErrors.includes(name) && (retryable === true || reason === "unavailable")
  )
  return found && new Abandoned("an activity could not reach the store or the job queue", { cause: found })
}

export const uncaptured = (cause: Cause.Cause<unknown>): Abandoned =>
  new Abandoned("it had a defect, and its annotations do not capture those", { cause: Cause.squash(cause) })

/** Without a cause, the workflow has suspended itself, and any event wakes it. */
export const toSuspension = (run: Run, cause: Cause.Cause<unknown> | undefined): Execution.Pause => {
  if (cause === undefined) {
    return { _tag: "Waiting", signals: run.journal.ledger.signals, awaits: [], wakeAt: undefined }
  }
  const error = Cause.squash(cause)
  const outcome = Outcomes.fromExit(Exit.die(error))
  if (JSON.stringify(outcome).length <= maxCauseLength) return { _tag: "Suspended", cause: outcome }

  const name = History.abridge(error instanceof Error ? error.name : "Error")
  const defect = { name, message: "the error is too large to store: see the function's logs" }
  return { _tag: "Suspended", cause: { reasons: [{ defect }] } }
}

/** Effect decodes the exit too, but would fail the workflow. */
const check = (run: Run, subject: string, schema: Schema.Top, exit: AnyExit): Effect.Effect<AnyExit> =>
  Effect.as(run.decode(subject, Schema.decodeEffect(schema as Schema.Codec<unknown, unknown>)(exit)), exit)

/** Runs an activity once. Its own compensations wait for its last try, because the next one reuses its inner results. */
const tryActivity = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  activity: Activity.Any,
  { attempt = 1, retries = 0 }: History.Name
): Effect.fn.Return<Done> {
  const { attempts, backoffMs } = OptionDefaults.jobs
  const own = WorkflowInstance.initial(run.instance.workflow, run.instance.executionId)
  if (run.journal.isEnding) Internals.beginEnding(own)
  const mayPass = (cause: Cause.Cause<unknown>): boolean =>
    findOutage(cause) !== undefined ||
    (retries + 1 < attempts && defectsOf(cause).some(({ name }) => name !== "WorkflowLimitError"))
  const log = (cause: Cause.Cause<unknown>) =>
    Effect.annotateLogs(Effect.logWarning("activity failed", cause), {
      activity: activity.name,
      attempt: attempt + retries
    })

  run.instances.add(own)
  const exit = yield* Effect.scoped(activity.executeEncoded as Effect.Effect<unknown, unknown>).pipe(
    Effect.tapCause((cause) => Cause.hasInterruptsOnly(cause) ? Effect.void : log(cause)),
    Effect.catchCauseIf(mayPass, (cause) => Effect.succeed(new Retry(cause))),
    Workflow.intoResult,
    Effect.provideService(WorkflowInstance, own),
    Effect.ensuring(Effect.sync(() => run.instances.delete(own))),
    Effect.exit
  )
  if (Exit.isFailure(exit)) return Cause.hasInterruptsOnly(exit.cause) ? undefined : { stop: uncaptured(exit.cause) }

  const result = exit.value
  if (result._tag === "Suspended") return { stop: toSuspension(run, result.cause) }
  const value = Exit.isSuccess(result.exit) ? result.exit.value : undefined
  const outage = value instanceof Retry ? findOutage(value.cause) : undefined
  if (outage !== undefined) return { stop: outage }

  const outcome = Outcomes.fromExit(value instanceof Retry ? Exit.failCause(value.cause) : result.exit)
  // Jitter spreads out the retries of executions that failed together.
  const retryAt = value instanceof Retry
    ? Math.round(run.journal.now() + backoffMs * 2 ** retries * (1 + jitterOf(run) / 2))
    : undefined
  const stored = Outcomes.normalize("an activity's result", outcome)
  const isReplaced = "reasons" in stored && History.describeError(stored) !== History.describeError(outcome)
  if (isReplaced) yield* log(Outcomes.toCause(stored.reasons))
  return { outcome: stored, retryAt }
})

/** Returns a number from 0 to 1 that differs between executions. */
const jitterOf = (run: Run): number => parseInt(run.journal.ledger.current.incarnation.slice(0, 2), 16) / 256

export const runActivity = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  activity: Activity.Any,
  attempt: number
): Effect.fn.Return<Result> {
  const first = yield* run.name({ kind: "activity", name: activity.name, attempt })
  for (let retries = 0;; retries++) {
    const name = { ...first, retries }
    const { outcome = {}, retryAt } = yield* run.step(name, tryActivity(run, activity, name))
    if (retryAt === undefined) {
      const { exitSchemaPartial } = activity as Activity.Activity<Schema.Top, Schema.Top>
      const subject = `the result of the activity ${activity.name}`
      return new Workflow.Complete({ exit: yield* check(run, subject, exitSchemaPartial, Outcomes.toExit(outcome)) })
    }
    yield* run.wait(`retry ${activity.name}`, { deadline: () => retryAt })
  }
})

/** Runs an operation on the store and the queue. A limit is the caller's defect, and any other error stops the run. */
const operate = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  operation: () => Promise<Done>
): Effect.fn.Return<Done> {
  const done = yield* Effect.promise(() =>
    run.journal.ledger.persist(operation).catch((stop: Error): Done => ({ stop }))
  )
  if (done === undefined || !("stop" in done) || !(done.stop instanceof LimitError)) return done

  yield* Effect.logWarning("activity failed", Cause.die(done.stop))
  return { outcome: Outcomes.fromExit(Exit.die(done.stop)) }
})

const valueOf = <A>({ outcome = {} }: History.Entry): Effect.Effect<A> =>
  Effect.orDie(Effect.map(Outcomes.toExit(outcome), (value) => value as A))

/** Records an operation whose result is JSON. Inside an activity, it is part of that step. */
export const perform = <A>(run: Run, name: string, operation: () => Promise<A>): Effect.Effect<A> =>
  CurrentFrame.use((frame) => {
    if (frame?.within !== undefined) return Effect.promise(operation)
    const work = operate(run, async () => ({ outcome: { value: await operation() } }))
    return run.name({ kind: "sent", name }).pipe(
      Effect.flatMap((own) => run.step(own, work)),
      Effect.flatMap(valueOf<A>)
    )
  })

/** The order of the outcomes decides a race again in each replay, which registers the compensations inside it. */
export const isRace = (name: string): boolean => name.startsWith("raceAll/")

/** Effect awaits the clock's deferred next, and that starts the timer. */
export const addClock = ({ deferred, duration }: DurableClock.DurableClock): void =>
  void durations.set(deferred, duration)

/** `Effect.sleep` is known by its duration alone, which no other step and no timing can change. Two digits leave a
 * duration from `Math.random` only a few names. */
export const sleep = (run: Run, ms: number): Effect.Effect<void> =>
  Effect.asVoid(
    run.wait(`Effect.sleep of about ${Number((ms / 1000).toPrecision(2))} s`, { deadline: (now) => now + ms })
  )

const finderOf = ({ journal: { ledger } }: Run, name: string): () => History.Entry | undefined => {
  const id = History.idOf({ kind: "signal", name })
  return () => ledger.loaded.entries.get(id)
}

export const awaitDeferred = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  deferred: DurableDeferred.Any
): Effect.fn.Return<Option.Option<AnyExit>> {
  const { name } = deferred
  const findSignal = finderOf(run, name)
  // Format 1 has the results of races.
  if (isRace(name) && findSignal() === undefined) return Option.none()

  const duration = durations.get(deferred)
  const { signal } = yield* run.wait(name, {
    findSignal,
    deadline: duration && ((now) => now + Duration.toMillis(duration))
  })
  const outcome = signal === undefined ? undefined : findSignal()?.outcome
  if (outcome === undefined) return Option.some(Exit.void)

  const { exitSchema } = deferred as DurableDeferred.AnyWithProps
  return Option.some(
    yield* check(run, `the result of the deferred ${name}`, exitSchema, Outcomes.toExit(outcome, identity))
  )
})

export interface Child {
  readonly workflow: Workflow.Any
  readonly address: Execution.Address
  readonly payload: string
  readonly key: string | undefined
  readonly isAwaited: boolean
  readonly isDetached: boolean
}

/** A child that is first discarded and later awaited has an entry for each. */
export const runChild = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  { address, isAwaited, isDetached, key, payload, workflow }: Child
): Effect.fn.Return<Result | undefined> {
  const { address: own, began: { incarnation }, executions } = run.journal.ledger.options
  const name = History.nameOfChild(address)
  const start = async (): Promise<Done> => {
    const { execution } = await executions.start(address, payload, {
      key,
      parent: isAwaited ? { ...own, incarnation } : undefined
    })
    const ending = isAwaited && execution !== undefined ? await executions.readEnding(execution) : undefined
    if (ending !== undefined) {
      const event = toResultSignal(address, ending, incarnation)
      await executions.update(own, (old, tx) => executions.apply(old, event, tx))
    }
    return { outcome: {}, linked: isDetached || run.journal.isEnding ? undefined : address }
  }
  const started = yield* run.name({ kind: "child", name, attempt: isAwaited ? 1 : 0 })
  yield* valueOf(yield* run.step(started, operate(run, start)))
  if (!isAwaited) return undefined

  const findSignal = finderOf(run, name)
  yield* run.wait(name, { findSignal })
  const decoded = Outcomes.decodeResult(workflow, findSignal()?.outcome ?? {})
  return new Workflow.Complete({ exit: yield* run.decode(`the result of ${address.workflow}`, decoded) })
})
