/** Runs a workflow's body once, until it has a result or has to pause. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import type * as Execution from "./Execution.ts"
import type { Executions } from "./Executions.ts"
import * as History from "./History.ts"
import * as Outcomes from "./Outcomes.ts"
import { type Loaded, parse } from "./Records.ts"
import { Abandoned, attempt, CurrentRun, findOutage, lostLock, Run } from "./Run.ts"

export interface Handler {
  readonly workflow: Workflow.Any
  /** It has all of its services but the instance. */
  readonly body: (payload: object, id: string) => Effect.Effect<unknown, unknown, WorkflowEngine.WorkflowInstance>
  /** The services of the workflow's schemas. */
  readonly services: Context.Context<never>
}

export interface Options {
  readonly executions: Executions
  readonly address: Execution.Address
  readonly began: Execution.Execution
  readonly yieldAt: number
  /** Shortly before the call's timeout. */
  readonly stopAt: number
}

export type Verdict = Execution.Pause | {
  readonly _tag: "Ended"
  readonly result: Execution.Outcome
  readonly loaded: Loaded
}

/** Most runs end sooner, and need no watch. */
const watchAfterMs = 100

/** Lets an event reach a run whose activities are still working. Without the watch, the run's next commit finds it. */
const follow = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run) {
  const { address, began, deferreds, executions, instance } = run.options
  yield* Effect.sleep(watchAfterMs)
  const watch = executions.kv.watch(executions.keys.execution(address), { signal: yield* Effect.abortSignal })

  for (let next = yield* attempt(() => watch.next()); next.done !== true; next = yield* attempt(() => watch.next())) {
    const current = parse(next.value)
    if (current === undefined || current.lock?.token !== began.lock?.token) return run.stop(lostLock())
    if (current.interrupt === "unsafe" && began.interrupt !== "unsafe" && !run.isEnding) {
      return run.stop({ _tag: "Yielded" })
    }
    run.interrupt ??= current.interrupt
    if (current.signals === began.signals) continue

    for (const name of instance.awaitedDeferreds.keys()) {
      const signal = { kind: "signal", name } as const
      const hasArrived = () => executions.hasEntry(executions.kv, began.incarnation, History.idOf(signal))
      if (run.find(signal) === undefined && (yield* attempt(hasArrived))) {
        yield* deferreds.deferredDone(address.id, name)
      }
    }
  }
  // The instance is draining, so the next activity belongs on its successor.
  run.yieldAt = -Infinity
})

const stopBeforeTimeout = (run: Run, stopAt: number): Effect.Effect<void> =>
  Effect.map(Effect.sleep(stopAt - run.options.executions.now()), () => {
    const during = run.active[0] === undefined
      ? "outside an activity"
      : `in the activity ${run.active[0].slice(0, 100)}`
    run.stop(new Abandoned({ message: `its call timed out ${during}: raise --timeout, or split the work` }))
  })

/** Turns the end of the body into an interruption, if one is pending. A safe one waits until the body would suspend. */
const endBody = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, exit: Exit.Exit<unknown, unknown>) {
  const { began, instance } = run.options
  const outage = Exit.isFailure(exit) ? findOutage(exit.cause) : undefined
  if (outage !== undefined) return yield* run.halt(outage)

  const suspendsOnFailure = Context.get(instance.workflow.annotations, Workflow.SuspendOnFailure)
  const wouldSuspend = Exit.isFailure(exit) && (instance.suspended || suspendsOnFailure)
  const isInterrupted = run.interrupt === "unsafe" || (run.interrupt === "safe" && wouldSuspend)
  run.isEnding = isInterrupted || !wouldSuspend
  if (run.isHalted || !isInterrupted) return

  // Once a compensation may have run, no later signal may let a replay succeed.
  if (began.interrupt !== "unsafe") {
    yield* run.guard(() => run.update((current) => Promise.resolve({ ...current, interrupt: "unsafe" })))
  }
  Object.assign(instance, { interrupted: true, suspended: false })
  return yield* Effect.withFiber((self) => Effect.interruptible(Fiber.interrupt(self)))
})

const toVerdict = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  exit: Exit.Exit<Workflow.Result<unknown, unknown>>
): Effect.fn.Return<Verdict, Abandoned> {
  const { instance, loaded } = run.options
  if (Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)) {
    const message = "it had a defect, and its annotations do not capture those"
    return yield* new Abandoned({ message, cause: Cause.squash(exit.cause) })
  }

  // A compensation has tried to suspend, or the body has interrupted itself.
  if (Exit.isFailure(exit) && instance.suspended) return run.toWaiting()
  const result = Exit.isSuccess(exit) ? exit.value : new Workflow.Complete({ exit: Exit.interrupt() })
  if (result._tag === "Suspended" && result.failed !== true) return run.toWaiting()

  const cause = result._tag === "Suspended" ? result.cause : result.exit._tag === "Failure" && result.exit.cause
  if (cause && !Cause.hasInterruptsOnly(cause)) yield* Effect.logWarning("workflow failed", cause)
  if (result._tag === "Complete") {
    return { _tag: "Ended", result: yield* Outcomes.encodeResult(instance.workflow, result.exit), loaded }
  }

  const outcome = result.cause && Outcomes.fromExit(Exit.failCause(result.cause))
  return { _tag: "Suspended", cause: JSON.stringify(outcome ?? null).length <= 4096 ? outcome : undefined }
})

export const run = /* @__PURE__ */ Effect.fnUntraced(function*(
  { body, workflow }: Handler,
  { stopAt, ...options }: Options
): Effect.fn.Return<Verdict, Abandoned, Scope.Scope> {
  const { address, began, executions } = options
  const isFresh = began.runs === 1 && began.signals === 0 && began.payload !== undefined
  const loaded: Loaded = isFresh
    ? { entries: new Map(), keys: [] }
    : yield* attempt(() => executions.load(began.incarnation))
  const instance = WorkflowEngine.WorkflowInstance.initial(workflow, address.id)
  const deferreds = WorkflowEngine.makeDeferredState()
  const self = new Run({ ...options, loaded, instance, deferreds, scope: yield* Effect.scope })

  const stored = began.payload === undefined ? self.find({ kind: "payload", name: "" })?.outcome : undefined
  const json: unknown = stored !== undefined && "value" in stored ? stored.value : JSON.parse(began.payload ?? "null")
  const payload = self.decode("its payload", Schema.decodeEffect(Outcomes.codecsOf(workflow).payload)(json))
  const whole = Effect.onExit(
    Effect.flatMap(payload, (value) => body(Object(value), address.id)),
    (exit) => endBody(self, exit)
  )
  const fiber = yield* Workflow.intoResult(deferreds.trackRun(instance, whole)).pipe(
    Effect.provideService(WorkflowEngine.WorkflowInstance, instance),
    Effect.provideService(CurrentRun, self),
    Effect.forkDetach
  )

  // The run is marked as abandoned first, or Effect would compensate. The next replay registers the compensations again.
  yield* Effect.addFinalizer(() => {
    self.stop({ _tag: "Yielded" })
    return Effect.andThen(Fiber.interrupt(fiber), Scope.close(instance.scope, Exit.void))
  })
  yield* Effect.forkScoped(Effect.catch(follow(self), (error) => Effect.logDebug("cannot watch the execution", error)))
  yield* Effect.forkScoped(stopBeforeTimeout(self, stopAt))

  const exit = yield* Effect.raceFirst(
    Fiber.await(fiber),
    Effect.as(Effect.ignore(Deferred.await(self.halted)), undefined)
  )
  return exit === undefined || self.isHalted ? yield* Deferred.await(self.halted) : yield* toVerdict(self, exit)
}, Effect.scoped)
