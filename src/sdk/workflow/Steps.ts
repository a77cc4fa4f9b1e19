/** The durable steps of a workflow: activities, deferreds, timers and children. */
import * as Context from "effect/Context"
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
import * as Execution from "./Execution.ts"
import * as History from "./History.ts"
import * as Outcomes from "./Outcomes.ts"
import { findOutage, type Run } from "./Run.ts"

type Result = Workflow.Result<unknown, unknown>
type AnyExit = Exit.Exit<unknown, unknown>

/** Whether the fiber runs inside an activity. */
const IsNested = /* @__PURE__ */ Context.Reference<boolean>("shoal/functions/IsNested", {
  defaultValue: () => false
})

/** Effect decodes the exit too, but would fail the workflow. */
const check = (run: Run, subject: string, schema: Schema.Top, exit: AnyExit): Effect.Effect<AnyExit> =>
  Effect.as(run.decode(subject, Schema.decodeEffect(schema as Schema.Codec<unknown, unknown>)(exit)), exit)

/** Ends the run once its other activities have finished. */
const yieldToNextJob = (run: Run): Effect.Effect<never> => {
  run.isYielding = true
  return run.active.length === 0 ? run.halt({ _tag: "Yielded" }) : run.untilHalted(Effect.interruptible(Effect.never))
}

/** Holds a step back while the run is yielding. The delay of another step may have led to it, as through a timeout. */
export const whenAllowed = <A, R>(run: Run, step: () => Effect.Effect<A, never, R>): Effect.Effect<A, never, R> =>
  IsNested.use((isNested) => run.isYielding && !isNested ? yieldToNextJob(run) : step())

/** An activity that is interrupted for a replay has not failed, so it counts as abandoned, and compensates nothing. */
const makeInstance = (run: Run, interrupted: boolean): WorkflowInstance["Service"] => {
  const { instance } = run.options
  const { awaitedDeferreds, executionId, workflow } = instance
  const own = Object.assign(WorkflowInstance.initial(workflow, executionId, { awaitedDeferreds }), { interrupted })
  let isAbandoned: boolean | undefined
  return Object.defineProperty(own, "abandoned", {
    get: () => isAbandoned ?? (run.isHalted || instance.suspended),
    set: (value: boolean) => {
      isAbandoned = value
    }
  })
}

const execute = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, activity: Activity.Any, attempt: number) {
  const { executions } = run.options
  const { name } = activity
  const outer = yield* WorkflowInstance
  const own = makeInstance(run, outer.interrupted)
  const isInner = run.isInner(outer)
  const at = executions.now()
  const result = yield* Workflow.intoResult(activity.executeEncoded as Effect.Effect<unknown, unknown>).pipe(
    Effect.provideService(WorkflowInstance, own),
    Effect.provideService(IsNested, true),
    Effect.onInterrupt(() => {
      const goesOn = isInner !== true && !run.isHalted && !run.isEnding && !outer.suspended
      return goesOn ? run.record({ kind: "timeout", name, attempt, at }) : Effect.void
    })
  )

  const cause = result._tag === "Suspended" ? result.cause : Option.getOrUndefined(Exit.getCause(result.exit))
  const outage = cause && findOutage(cause)
  if (outage !== undefined) return yield* run.halt(outage)
  if (cause !== undefined) {
    yield* Effect.annotateLogs(Effect.logWarning("activity failed", cause), { activity: name, attempt })
  }
  if (result._tag === "Suspended") return result

  const outcome = Outcomes.normalize("an activity's result", Outcomes.fromExit(result.exit))
  yield* run.record({ kind: "activity", name, attempt, at, until: executions.now(), outcome, isInner })
  const recorded = run.find({ kind: "activity", name, attempt })
  run.revisits.forget(recorded)
  run.hasProgressed = true
  return new Workflow.Complete({ exit: Outcomes.toExit(recorded?.outcome ?? outcome) })
})

export const runActivity = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  activity: Activity.Any,
  attempt: number
): Effect.fn.Return<Result, never, WorkflowInstance> {
  const { name } = activity
  const entry = run.find({ kind: "activity", name, attempt })
  const recorded = entry?.outcome
  if (recorded !== undefined) {
    const { exitSchemaPartial } = activity as Activity.Activity<Schema.Top, Schema.Top>
    const exit = yield* check(run, `the result of the activity ${name}`, exitSchemaPartial, Outcomes.toExit(recorded))
    yield* run.revisits.reach(entry)
    return new Workflow.Complete({ exit })
  }

  if (run.isHalted) return yield* run.halt({ _tag: "Yielded" })
  if (run.isUnwinding) {
    // Only the same timeout leads to the steps that came next.
    const awaitsTimeout = !run.revisits.isComplete && run.find({ kind: "timeout", name, attempt }) !== undefined
    if (awaitsTimeout) yield* Effect.sleep(run.options.graceMs)
    return yield* Effect.as(run.revisits.reach(), new Workflow.Suspended({}))
  }
  const isLate = run.hasProgressed && run.options.executions.now() > run.yieldAt
  if (isLate && !(yield* IsNested)) return yield* yieldToNextJob(run)
  if (run.active.length === 0 && run.hasUnseenSignal && !run.isCatchingUp) return yield* run.halt(run.toWaiting())

  return yield* Effect.acquireUseRelease(
    Effect.sync(() => run.active.push(name)),
    () => run.untilHalted(execute(run, activity, attempt)),
    () =>
      Effect.sync(() => {
        run.active.splice(run.active.indexOf(name), 1)
        if (run.isYielding && run.active.length === 0) run.stop({ _tag: "Yielded" })
      })
  )
})

export const readDeferred = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  deferred: DurableDeferred.Any
): Effect.fn.Return<Option.Option<AnyExit>> {
  const { executions, graceMs, scope, stopAt } = run.options
  const { name } = deferred
  const result = run.findResult(name)
  const outcome = result?.outcome
  if (outcome !== undefined) {
    yield* run.revisits.reach(result)
    const { exitSchema } = deferred as DurableDeferred.AnyWithProps
    return Option.some(
      yield* check(run, `the result of the deferred ${name}`, exitSchema, Outcomes.toExit(outcome, identity))
    )
  }

  const timer = run.find({ kind: "timer", name })
  const until = timer?.until
  if (until !== undefined && until <= run.horizon) {
    return yield* Effect.as(run.revisits.reach(timer), Option.some(Exit.void))
  }

  // It may win a race against an activity that is still running. If it is overdue, the execution is catching up, and
  // earlier events get some time first.
  const now = executions.now()
  const dueAt = run.find({ kind: "signal", name })?.at ?? until ?? Infinity
  const isOverdue = dueAt <= Math.max(now, run.options.began.clock)
  const preemptAt = isOverdue ? Math.min(now + graceMs, stopAt - 1) : dueAt + 1
  if (isOverdue && timer !== undefined) run.isCatchingUp = true
  if (run.options.instance.awaitedDeferreds.has(name)) yield* run.revisits.reach()
  if (preemptAt < stopAt) yield* Effect.forkIn(Effect.delay(run.preempt(name), preemptAt - now), scope)
  return Option.none()
})

/** Completes one of the run's own deferreds, such as the result of a race. */
export const completeDeferred = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, name: string, exit: AnyExit) {
  const { executions, instance, scope } = run.options
  if (run.find({ kind: "signal", name }) !== undefined) return

  const outcome = Outcomes.normalize("a deferred's result", Outcomes.fromExit(exit, identity))
  yield* run.record({ kind: "signal", name, at: executions.now(), outcome })
  if (!instance.awaitedDeferreds.has(name)) return

  run.isStale = true
  yield* Effect.forkIn(run.preempt(name), scope)
})

/** Signals another execution. It is recorded, or each replay would enqueue it again. */
export const sendSignal = (
  run: Run,
  message: Execution.Message & { readonly event: { readonly name: string } }
): Effect.Effect<void> => {
  const { executions } = run.options
  const sent = { kind: "sent", name: `${History.nameOfChild(message)}/${message.event.name}` } as const
  if (run.find(sent) !== undefined) return Effect.void
  if (run.isUnwinding) return Effect.andThen(run.revisits.reach(), Workflow.suspend(run.options.instance))
  return Effect.flatMap(run.guard(() => executions.send(message)), () => run.record({ ...sent, at: executions.now() }))
}

export const startTimer = (
  run: Run,
  { deferred: { name }, duration }: DurableClock.DurableClock
): Effect.Effect<void> => {
  const at = run.options.executions.now()
  const until = Math.min(Execution.never, Math.ceil(at + Duration.toMillis(duration)))
  return run.find({ kind: "timer", name }) === undefined ? run.record({ kind: "timer", name, at, until }) : Effect.void
}

export interface Child {
  readonly workflow: Workflow.Any
  readonly address: Execution.Address
  readonly payload: string
  readonly isAwaited: boolean
  readonly isDetached: boolean
  readonly parent: WorkflowInstance["Service"]
}

/** A child that is first discarded and later awaited has an entry for each. */
export const runChild = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  { address, isAwaited, isDetached, parent, payload, workflow }: Child
): Effect.fn.Return<Result> {
  const { address: own, began: { incarnation }, executions } = run.options
  const name = History.nameOfChild(address)
  const started = { kind: "child", name, attempt: isAwaited ? 1 : 0 } as const
  if (run.find(started) === undefined) {
    const linked = isDetached || run.isEnding ? undefined : address
    if (run.isUnwinding) {
      // An earlier run may have started it, and then crashed.
      const known = yield* run.guard(() => executions.read(address))
      if (known?.parents.some((each) => each.incarnation === incarnation) === true) run.unrecorded.push(address)
      return yield* Effect.andThen(run.revisits.reach(), Workflow.suspend(parent))
    }

    const at = executions.now()
    const waiter = isAwaited ? { ...own, incarnation } : undefined
    const { execution: child } = yield* run.guard(() => executions.start(address, payload, waiter))
    const ending = isAwaited && child !== undefined ? yield* run.guard(() => executions.readEnding(child)) : undefined
    if (ending !== undefined) yield* run.record({ kind: "signal", name, at, outcome: ending.result })
    yield* run.record({ ...started, at, linked, isInner: run.isInner(parent) })
  }

  if (!isAwaited) return new Workflow.Suspended({})

  const result = run.findResult(name)
  const outcome = result?.outcome
  yield* run.revisits.reach(result)
  if (outcome === undefined) {
    run.children.add(name)
    return new Workflow.Suspended({})
  }
  const exit = yield* run.decode(`the result of ${address.workflow}`, Outcomes.decodeResult(workflow, outcome))
  return new Workflow.Complete({ exit })
})
