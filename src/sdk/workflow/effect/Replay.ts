/** Runs an Effect workflow's body on a journal, and decides how it ends. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import { Scheduler } from "effect/Scheduler"
import * as Schema from "effect/Schema"
import * as Workflow from "effect/workflow/Workflow"
import { WorkflowInstance } from "effect/workflow/WorkflowEngine"
import type * as Execution from "../Execution.ts"
import * as History from "../History.ts"
import { cancelled, type Verdict } from "../Journal.ts"
import { Abandoned, type Ledger } from "../Ledger.ts"
import * as Internals from "./Internals.ts"
import * as Outcomes from "./Outcomes.ts"
import { CurrentFrame, Run } from "./Run.ts"
import * as Steps from "./Steps.ts"

type AnyExit = Exit.Exit<unknown, unknown>

export interface Handler {
  readonly workflow: Workflow.Any
  /** It has all of its services but the instance. */
  readonly body: (payload: object, id: string) => Effect.Effect<unknown, unknown, WorkflowInstance>
  /** The services of the workflow's schemas. */
  readonly services: Context.Context<never>
}

const concurrentInterrupts = 16

/** Outside activities, the time is that of the last outcome, and a sleep is recorded. A timeout or a schedule then does
 * the same in every replay. */
const makeClock = (run: Run): Clock.Clock => {
  const millis = (): number => run.journal.time
  const nanos = (): bigint => BigInt(millis()) * 1_000_000n
  return {
    currentTimeMillisUnsafe: millis,
    currentTimeMillis: Effect.sync(millis),
    currentTimeNanosUnsafe: nanos,
    currentTimeNanos: Effect.sync(nanos),
    monotonicTimeNanosUnsafe: nanos,
    monotonicTimeNanos: Effect.sync(nanos),
    sleep: (duration) => Duration.isPositive(duration) ? Steps.sleep(run, Duration.toMillis(duration)) : Effect.yieldNow
  }
}

/** A jittered schedule draws the same numbers in every replay. */
const makeRandom = (seed: string): Random.Random => {
  let count = 0
  const nextDoubleUnsafe = (): number =>
    process.getBuiltinModule("node:crypto").hash("sha256", `${seed}/${count++}`, "buffer").readUIntBE(0, 6) / 2 ** 48
  return { nextDoubleUnsafe, nextIntUnsafe: () => Math.floor((2 * nextDoubleUnsafe() - 1) * Number.MAX_SAFE_INTEGER) }
}

const interruptChildren = (run: Run): Effect.Effect<void> => {
  const { ledger } = run.journal
  const children = [...ledger.loaded.entries.values()].flatMap(({ linked, name }) =>
    linked === undefined || ledger.find({ kind: "signal", name }) !== undefined ? [] : [linked]
  )
  const interrupt = async (): Promise<void> => {
    for (let at = 0; at < children.length; at += concurrentInterrupts) {
      const batch = children.slice(at, at + concurrentInterrupts)
      await Promise.all(batch.map((child) => ledger.options.executions.interrupt(child, "safe")))
    }
  }
  const hasChildren = ledger.loaded.entries.values().some(({ linked }) => linked !== undefined)
  return hasChildren ? Steps.perform(run, "interrupt its children", interrupt) : Effect.void
}

/** A success that cannot be stored is a defect, which only its `outcome` has. */
const causeOf = (exit: AnyExit, outcome: Execution.Outcome): Cause.Cause<unknown> =>
  Exit.isFailure(exit) ? exit.cause : Outcomes.toCause("reasons" in outcome ? outcome.reasons : [])

const logFailure = (cause: Cause.Cause<unknown>): Effect.Effect<void> => Effect.logWarning("workflow failed", cause)

/** `outcome` is the stored form of `exit`, which has the stack traces. */
const end = ({ journal }: Run, exit: AnyExit, outcome: Execution.Outcome): Effect.Effect<void> => {
  const store = Effect.sync(() => journal.end(outcome))
  return journal.hasNewError(outcome) ? Effect.andThen(logFailure(causeOf(exit, outcome)), store) : store
}

/** Tells the journal how the body has ended. Returns the outcome of a success that stands. */
const report = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, exit: AnyExit) {
  const { instance: { suspended, workflow }, journal } = run
  if (journal.isClosed || journal.hasFailed) return undefined

  const outcome = yield* Outcomes.encodeResult(workflow, exit)
  if (!("reasons" in outcome)) return journal.succeed() ? outcome : undefined

  const failure = causeOf(exit, outcome)
  const isInterruption = Cause.hasInterruptsOnly(failure)
  const outage = Steps.findOutage(failure)
  if (!isInterruption) yield* logFailure(failure)

  const suspends = isInterruption ? suspended : Context.get(workflow.annotations, Workflow.SuspendOnFailure)
  if (outage !== undefined) journal.stop(outage)
  else if (suspends && journal.isStopping) journal.fail(cancelled)
  else if (suspends) journal.stop(Steps.toSuspension(run, isInterruption ? undefined : failure))
  else if (Cause.hasDies(failure) && !Context.get(workflow.annotations, Workflow.CaptureDefects)) {
    journal.stop(Steps.uncaptured(failure))
  } else journal.fail(outcome)
  return undefined
})

export const run = async (handler: Handler, ledger: Ledger, context: Context.Context<never>): Promise<Verdict> => {
  const { workflow } = handler
  const { address, began, executions } = ledger.options
  if (began.api === "plain") {
    throw new Abandoned("a class began it: give the Effect workflow another name, and restore that class")
  }
  const instance = WorkflowInstance.initial(workflow, address.id)
  const scheduler = Context.get(context, Scheduler)
  const real = Context.make(Clock.Clock, Context.get(context, Clock.Clock)).pipe(
    Context.add(Scheduler, scheduler),
    Context.add(Random.Random, Context.get(context, Random.Random))
  )
  let onUnwind: (() => void) | undefined
  const self = new Run(ledger, instance, real, () => onUnwind?.())
  const { journal } = self

  /** The outcome of the body, as opposed to its finalizers. */
  let decided: Execution.Outcome | undefined
  const decide = Effect.gen(function*() {
    const json: unknown = JSON.parse(executions.findPayload(began, ledger.loaded) ?? "null")
    const payload = yield* self.decode("its payload", Schema.decodeEffect(Outcomes.codecsOf(workflow).payload)(json))
    const body = yield* Effect.forkChild(handler.body(Object(payload), address.id), { startImmediately: true })
    onUnwind = () => body.interruptUnsafe()
    // A slow schema may have outlasted a cancellation.
    if (journal.isEnding) onUnwind()
    const exit = yield* Effect.onInterrupt(Fiber.await(body), () => Fiber.interrupt(body))
    decided = yield* report(self, exit)
    if (decided !== undefined) return yield* exit

    if (!journal.isEnding) {
      yield* self.park<void>((resume) => {
        onUnwind = resume
        return Effect.void
      })
    }
    const failure = yield* self.decode(
      "its error",
      Outcomes.decodeResult(workflow, ledger.find(History.failure)?.outcome ?? {})
    )
    if (Exit.isFailure(failure) && Cause.hasInterruptsOnly(failure.cause)) yield* interruptChildren(self)
    Internals.beginEnding(instance)
    return yield* failure
  })

  const main = Effect.flatMap(Effect.exit(Workflow.intoResult(decide)), (exit) => {
    if (journal.isClosed) return Effect.void
    if (Exit.isFailure(exit)) return Effect.sync(() => journal.stop(Steps.uncaptured(exit.cause)))
    const result = exit.value
    if (result._tag === "Suspended") {
      const { cause } = result
      const suspend = Effect.sync(() => journal.stop(Steps.toSuspension(self, cause)))
      return cause === undefined ? suspend : Effect.andThen(logFailure(cause), suspend)
    }

    const outcome = Exit.isSuccess(result.exit) && decided !== undefined
      ? Effect.succeed(decided)
      : Outcomes.encodeResult(workflow, result.exit)
    return Effect.flatMap(outcome, (each) => end(self, result.exit, each))
  })
  const own = context.pipe(
    Context.add(WorkflowInstance, instance),
    Context.add(CurrentFrame, { run: self, counter: new History.Counter() }),
    Context.add(Clock.Clock, makeClock(self)),
    Context.add(Scheduler, self.bodyFibers.follow(scheduler)),
    Context.add(Random.Random, makeRandom(began.incarnation)),
    Context.add(Internals.Supervisor, self.bodyFibers)
  )
  self.root = Effect.runForkWith(own)(
    Effect.annotateLogs(main, { workflow: address.workflow, executionId: address.id })
  )
  try {
    return await journal.run()
  } finally {
    self.close()
  }
}
