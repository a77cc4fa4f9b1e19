/** Decides how a workflow's body ends. A failure is recorded before any compensation runs, so no replay can succeed
 * afterward, whatever signal or deploy comes next. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Workflow from "effect/workflow/Workflow"
import * as Outcomes from "./Outcomes.ts"
import { Abandoned, findOutage, type Run } from "./Run.ts"

type AnyExit = Exit.Exit<unknown, unknown>

export const uncaptured = (cause: Cause.Cause<unknown>): Abandoned =>
  new Abandoned({ message: "it had a defect, and its annotations do not capture those", cause: Cause.squash(cause) })

const isInterruption = (exit: AnyExit): boolean => Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)

const interruptChildren = (run: Run): Effect.Effect<void> => {
  const recorded = [...run.options.loaded.entries.values()].flatMap(({ linked, name }) =>
    linked === undefined || run.find({ kind: "signal", name }) !== undefined ? [] : [linked]
  )
  return Effect.forEach(
    [...recorded, ...run.unrecorded],
    (child) => run.guard(() => run.options.executions.interrupt(child, "safe")),
    { concurrency: 16, discard: true }
  )
}

/** Returns the exit that finalizers and compensations will see. */
const beginEnding = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, exit: AnyExit, suspendsOnFailure: boolean) {
  const { instance } = run.options
  if (isInterruption(exit)) yield* interruptChildren(run)

  const missed = run.revisits.close().slice(0, 10).map(({ name }) => name.slice(0, 100))
  if (missed.length > 0 && Exit.isFailure(exit)) {
    const warning = Effect.logWarning("a replay did not reach some recorded steps, so it cannot compensate them")
    yield* Effect.annotateLogs(warning, { steps: missed.join(", ") })
  }

  // Otherwise, Effect would suspend again instead of compensating.
  instance.interrupted = isInterruption(exit) || (suspendsOnFailure && Exit.isFailure(exit))
  instance.suspended = false
  instance.awaitedDeferreds.clear()
  run.children.clear()
  run.isStale = false
  run.isEnding = true
  return yield* exit
})

/** A safe interrupt takes effect only when the body would suspend. */
export const decide = /* @__PURE__ */ Effect.fnUntraced(function*(run: Run, exit: AnyExit) {
  const { executions, instance: { suspended, workflow } } = run.options
  if (run.isHalted || run.isYielding) return yield* run.halt({ _tag: "Yielded" })

  const suspendsOnFailure = Context.get(workflow.annotations, Workflow.SuspendOnFailure)
  const recorded = run.failure?.outcome
  if (recorded !== undefined) {
    return yield* beginEnding(
      run,
      yield* run.decode("its error", Outcomes.decodeResult(workflow, recorded)),
      suspendsOnFailure
    )
  }

  const outage = Exit.isFailure(exit) ? findOutage(exit.cause) : undefined
  if (outage !== undefined) return yield* run.halt(outage)

  const wouldSuspend = Exit.isFailure(exit) && (suspendsOnFailure || (suspended && isInterruption(exit)))
  const isInterrupted = run.interrupt === "unsafe" || (run.interrupt === "safe" && wouldSuspend)
  if (wouldSuspend && !isInterrupted) return yield* exit

  const final = isInterrupted ? Exit.interrupt() : exit
  if (Exit.isFailure(final)) {
    const isUncaptured = Cause.hasDies(final.cause) && !Context.get(workflow.annotations, Workflow.CaptureDefects)
    if (isUncaptured) return yield* run.halt(uncaptured(final.cause))

    const outcome = yield* Outcomes.encodeResult(workflow, final)
    yield* run.record({ kind: "failure", name: "", at: executions.now(), until: run.horizon, outcome })
    // Another branch may have been interrupted before its compensation was registered. An ordered replay finds that.
    if (!run.revisits.isOrdered && !run.revisits.isComplete) return yield* run.halt({ _tag: "Yielded" })
  }
  return yield* beginEnding(run, final, suspendsOnFailure)
})
