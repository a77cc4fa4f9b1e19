/** Runs a workflow's body once, until it has a result or has to pause. */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Workflow from "effect/workflow/Workflow"
import * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import * as BodyEnd from "./BodyEnd.ts"
import type * as Execution from "./Execution.ts"
import * as History from "./History.ts"
import * as Outcomes from "./Outcomes.ts"
import { type Loaded, parse } from "./Records.ts"
import { Abandoned, attempt, CurrentRun, lostLock, type Options as RunOptions, requireLock, Run } from "./Run.ts"

export interface Handler {
  readonly workflow: Workflow.Any
  /** It has all of its services but the instance. */
  readonly body: (payload: object, id: string) => Effect.Effect<unknown, unknown, WorkflowEngine.WorkflowInstance>
  /** The services of the workflow's schemas. */
  readonly services: Context.Context<never>
}

export type Options = Omit<RunOptions, "deferreds" | "instance" | "loaded" | "scope">

export type Verdict = Execution.Pause | {
  readonly _tag: "Ended"
  readonly result: Execution.Outcome
  readonly loaded: Loaded
}

/** Most runs end sooner, and need no watch. */
export const watchAfterMs = 100

/** Lets an event reach a run whose activities are still working. Without the watch, the run's next commit finds it. */
const follow = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run) {
  const { address, began, executions, instance } = run.options
  yield* Effect.sleep(watchAfterMs)
  const watch = executions.kv.watch(executions.keys.execution(address), { signal: yield* Effect.abortSignal })

  for (let next = yield* attempt(() => watch.next()); next.done !== true; next = yield* attempt(() => watch.next())) {
    const current = parse(next.value)
    if (current === undefined || current.lock?.token !== began.lock?.token) return run.stop(lostLock())
    if (current.interrupt === "unsafe" && began.interrupt !== "unsafe" && !run.isEnding) {
      return run.stop({ _tag: "Yielded" })
    }
    run.interrupt ??= current.interrupt
    run.signals = current.signals
    if (current.signals === began.signals) continue

    for (const name of instance.awaitedDeferreds.keys()) {
      const signal = { kind: "signal", name } as const
      const hasArrived = () => executions.hasEntry(executions.kv, began.incarnation, History.idOf(signal))
      if (run.find(signal) === undefined && (yield* attempt(hasArrived))) {
        yield* run.preempt(name)
      }
    }
  }
  // The instance is draining, so the next activity belongs on its successor.
  run.yieldAt = -Infinity
})

const stopBeforeTimeout = (run: Run): Effect.Effect<void> =>
  Effect.map(Effect.sleep(run.options.stopAt - run.options.executions.now()), () => {
    const during = run.active[0] === undefined
      ? "outside an activity"
      : `in the activity ${run.active[0].slice(0, 100)}`
    run.stop(new Abandoned({ message: `its call timed out ${during}: raise --timeout, or split the work` }))
  })

const toVerdict = /* @__PURE__ */ Effect.fnUntraced(function*(
  run: Run,
  exit: Exit.Exit<Workflow.Result<unknown, unknown>>
): Effect.fn.Return<Verdict, Abandoned> {
  const { instance, loaded } = run.options
  if (Exit.isFailure(exit) && !Cause.hasInterruptsOnly(exit.cause)) return yield* BodyEnd.uncaptured(exit.cause)

  const result = Exit.isSuccess(exit) ? exit.value : new Workflow.Complete({ exit: Exit.interrupt() })
  if (result._tag === "Suspended" && result.failed !== true) return run.toWaiting()

  const cause = result._tag === "Suspended" ? result.cause : result.exit._tag === "Failure" && result.exit.cause
  if (cause && !Cause.hasInterruptsOnly(cause)) yield* Effect.logWarning("workflow failed", cause)
  if (result._tag === "Complete") {
    return { _tag: "Ended", result: yield* Outcomes.encodeResult(instance.workflow, result.exit), loaded }
  }

  const outcome = result.cause && Outcomes.fromExit(Exit.failCause(result.cause))
  return {
    _tag: "Suspended",
    horizon: run.horizon,
    cause: JSON.stringify(outcome ?? null).length <= 4096 ? outcome : undefined
  }
})

/** If another attempt ends the execution meanwhile, it deletes the entries, and every activity would run again. */
const load = async ({ address, began, executions }: Options): Promise<Loaded> => {
  const loaded = await executions.load(began.incarnation)
  requireLock(began, await executions.read(address))
  return loaded
}

/** Closes the workflow's scope as that of an abandoned run, which releases its resources but skips its finalizers. */
const release = (run: Run): Effect.Effect<unknown> =>
  Effect.suspend(() => {
    const { executionId, scope, workflow } = run.options.instance
    const abandoned = { ...WorkflowEngine.WorkflowInstance.initial(workflow, executionId, { scope }), abandoned: true }
    run.isOver = true
    return Effect.exit(
      Effect.provideService(Workflow.intoResult(Effect.interrupt), WorkflowEngine.WorkflowInstance, abandoned)
    )
  })

export const run = /* @__PURE__ */ Effect.fnUntraced(function*(
  { body, workflow }: Handler,
  options: Options
): Effect.fn.Return<Verdict, Abandoned, Scope.Scope> {
  const { address, began } = options
  const isFresh = began.runs === 1 && began.signals === 0 && began.payload !== undefined
  const loaded: Loaded = isFresh
    ? { entries: new Map(), keys: [] }
    : yield* attempt(() => load(options))
  const instance = WorkflowEngine.WorkflowInstance.initial(workflow, address.id)
  const deferreds = WorkflowEngine.makeDeferredState()
  const self = new Run({ ...options, loaded, instance, deferreds, scope: yield* Effect.scope })

  const stored = began.payload === undefined ? self.find({ kind: "payload", name: "" })?.outcome : undefined
  const json: unknown = stored !== undefined && "value" in stored ? stored.value : JSON.parse(began.payload ?? "null")
  const payload = self.decode("its payload", Schema.decodeEffect(Outcomes.codecsOf(workflow).payload)(json))
  // A suspension interrupts the body's fiber, so another one decides how it ends.
  const tracked = deferreds.trackRun(instance, Effect.flatMap(payload, (value) => body(Object(value), address.id)))
  const ended = Effect.acquireUseRelease(
    Effect.forkChild(tracked, { startImmediately: true }),
    Fiber.await,
    Fiber.interrupt
  )
  const fiber = yield* Workflow.intoResult(Effect.flatMap(ended, (exit) => BodyEnd.decide(self, exit))).pipe(
    Effect.provideService(WorkflowEngine.WorkflowInstance, instance),
    Effect.provideService(CurrentRun, self),
    Effect.forkDetach
  )

  // The run is marked as abandoned first, or Effect would compensate. The next replay registers the compensations again.
  yield* Effect.addFinalizer(() => {
    self.stop({ _tag: "Yielded" })
    return Effect.andThen(Fiber.interrupt(fiber), release(self))
  })
  yield* Effect.forkScoped(Effect.catch(follow(self), (error) => Effect.logDebug("cannot watch the execution", error)))
  yield* Effect.forkScoped(stopBeforeTimeout(self))

  const exit = yield* Effect.raceFirst(
    Fiber.await(fiber),
    Effect.as(Effect.ignore(Deferred.await(self.halted)), undefined)
  )
  return exit === undefined || self.isHalted ? yield* Deferred.await(self.halted) : yield* toVerdict(self, exit)
}, Effect.scoped)
