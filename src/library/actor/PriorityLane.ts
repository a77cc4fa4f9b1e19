/** A `Scheduler` that keeps a host application's busy fibers from starving gossip and the cluster manager.
 *
 * Effect's default scheduler resumes each fiber in the next event loop turn, behind every other runnable fiber. This
 * one does the same while turns are short, which batches work. While they are long, it resumes its fibers in a
 * microtask instead, up to a budget per turn so that it cannot starve I/O in return. Nothing can preempt synchronous
 * code. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as FairScheduler from "./FairScheduler.ts"

/** An event loop turn that takes longer than this means that the loop is congested. */
const congestedMs = 5
/** The time that the lane's microtasks may use in one turn. */
const budgetMs = 25

const defaultScheduler = new Scheduler.MixedScheduler()

let isCongested = false
let spentMs = 0

/** Runs `task` in the next turn, and measures the delay. A congested loop is measured in every turn until it recovers,
 * so an idle process needs no timer. */
const inNextTurn = (task?: () => void): () => void => {
  const since = performance.now()
  return defaultScheduler.setImmediate(() => {
    const isProbe = task === undefined
    if (isProbe || !isCongested) {
      isCongested = performance.now() - since > congestedMs
      spentMs = 0
      if (isCongested) inNextTurn()
    }
    task?.()
  })
}

const schedule = (task: () => void): () => void => {
  if (!isCongested || spentMs > budgetMs) return inNextTurn(task)
  let isCancelled = false
  queueMicrotask(() => {
    const since = performance.now()
    if (!isCancelled) task()
    spentMs += performance.now() - since
  })
  return () => {
    isCancelled = true
  }
}

const lane = new Scheduler.MixedScheduler("async", schedule)

const isDefault = <A>(context: Context.Context<never>, reference: Context.Reference<A>): boolean =>
  Context.get(context, reference) === Context.get(Context.empty(), reference)

const hasKnownScheduler = (context: Context.Context<never>): boolean =>
  isDefault(context, Scheduler.Scheduler) || Context.get(context, Scheduler.Scheduler) === FairScheduler.scheduler

/** Runs `effect`, and the fibers that it forks, in the lane. A program that brings its own scheduler or clock keeps its
 * scheduler, so tests in virtual time stay deterministic. */
export const provide = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.contextWith((context: Context.Context<never>) =>
    hasKnownScheduler(context) && isDefault(context, Clock.Clock)
      ? Effect.provideService(effect, Scheduler.Scheduler, lane)
      : effect
  )

/** Like `Effect.yieldNow`, but always lets pending I/O run, even in the lane. */
export const yieldToEventLoop: Effect.Effect<void> = Effect.flatMap(
  Scheduler.Scheduler,
  (scheduler) =>
    scheduler === lane
      ? Effect.callback((resume) => Effect.sync(inNextTurn(() => resume(Effect.void))))
      : Effect.yieldNow
)
