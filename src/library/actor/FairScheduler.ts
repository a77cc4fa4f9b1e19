/** A `Scheduler` for applications that keep many fibers busy.
 *
 * Effect's default scheduler runs every runnable fiber before the event loop reads its sockets again, which can take
 * seconds. This one runs them in the same order, but returns to the event loop every few milliseconds. */
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"

const sliceMs = 2

/** The runnable fibers, oldest first. Each has at most one entry. */
const tasks = new Set<() => void>()
let isScheduled = false

const wake = (): void => {
  if (isScheduled || tasks.size === 0) return
  isScheduled = true
  setImmediate(runSlice)
}

const runSlice = (): void => {
  const deadline = performance.now() + sliceMs
  // A fiber that yields during this slice waits for the next one.
  let remaining = tasks.size
  try {
    for (const task of tasks) {
      tasks.delete(task)
      task()
      if (--remaining === 0 || performance.now() > deadline) break
    }
  } finally {
    isScheduled = false
    wake()
  }
}

/** The scheduler, for use with `Effect.runFork` and similar functions. */
export const scheduler: Scheduler.Scheduler = new Scheduler.MixedScheduler("async", (task) => {
  tasks.add(task)
  wake()
  return () => void tasks.delete(task)
})

/** Runs a program, and the fibers that it forks, on the scheduler.
 *
 * @example
 * declare const program: Effect.Effect<void>
 * NodeRuntime.runMain(program.pipe(Effect.provide(FairScheduler.layer))) */
export const layer: Layer.Layer<never> = Layer.succeed(Scheduler.Scheduler, scheduler)
