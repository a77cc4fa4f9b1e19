/** Runs a program once, as ordinary Effect code in virtual time, without a journal or a replay. */
import { Cause, Clock, Deferred, Duration, Effect, Exit, Fiber, Latch, Scheduler, Scope } from "effect"
import { World } from "../../../src/testing/World.ts"
import { type Node, type Program, type Steps, toEffect } from "./Program.ts"

export interface Observed {
  readonly result: string
  /** The tries of the activities, in the order of their ends. */
  readonly ended: ReadonlyArray<string>
  readonly started: ReadonlyArray<string>
}

/** Faults and jitter move events by a few seconds, so the order of closer events is not defined. */
const marginMs = 6000
export const timeoutMs = 3_600_000

export const hasTie = (times: ReadonlyArray<number>): boolean =>
  times.toSorted((a, b) => a - b).some((time, index, all) => time - (all[index - 1] ?? -Infinity) < marginMs)

export const describeExit = (exit: Exit.Exit<unknown, unknown>): string => {
  if (Exit.isSuccess(exit)) return String(exit.value)
  return Cause.hasInterruptsOnly(exit.cause) ? "interrupted" : `failed: ${String(Cause.squash(exit.cause))}`
}

/** Returns undefined if the program depends on a tie. */
export const run = ({ body, inputs }: Program): Observed | undefined => {
  const world = new World({ seed: 1 })
  const deadlines = inputs.map(({ at }) => at)
  const arrived: Array<number> = []
  // After half of a job's time, a new step waits for the running ones.
  let mayYield = false
  const started: Array<string> = []
  const ended: Array<string> = []
  const signals = new Map<string, Deferred.Deferred<string>>()
  const signalOf = (name: string) => signals.getOrInsertComputed(name, () => Deferred.makeUnsafe())
  const timeOf = (name: string) => inputs.find((input) => input.name === name)?.at ?? Infinity
  const delay = (ms: number) => Effect.callback<void>((resume) => void world.after(ms, () => resume(Effect.void)))
  const sleep = (ms: number) => Effect.andThen(Effect.sync(() => deadlines.push(world.now + ms)), delay(ms))

  const execute = (root: Node, rootPath: string) => {
    const scope = Scope.makeUnsafe()
    const gate = Latch.makeUnsafe(true)
    const children: Array<() => void> = []
    const attempts = new Map<string, number>()
    const state = { running: 0, isCancelling: false, isEnding: false }
    const begin = Effect.andThen(delay(1), gate.await)

    // A cancellation begins no step, lets the running ones finish, and then interrupts the body.
    const interruptIfIdle = () =>
      world.after(5, () => {
        if (!state.isCancelling || state.running > 0 || state.isEnding) return
        state.isEnding = true
        fiber.interruptUnsafe()
        gate.openUnsafe()
      })
    const work = (label: string, ms: number) =>
      Effect.andThen(
        begin,
        Effect.acquireUseRelease(
          Effect.sync(() => {
            mayYield ||= state.running > 0 && world.now > timeoutMs / 2 - marginMs
            state.running++
            started.push(label)
          }),
          () => Effect.map(sleep(ms), () => ended.push(label)),
          () => Effect.andThen(Effect.sync(() => state.running--), Effect.sync(interruptIfIdle))
        )
      )

    const steps: Steps<never> = {
      act: Effect.fnUntraced(function*({ defects, failures, ms }, path) {
        for (let tries = attempts.get(path) ?? 0;; tries++) {
          yield* work(`${path}#${tries}`, ms)
          attempts.set(path, tries + 1)
          if (tries >= defects) return yield* tries < defects + failures ? Effect.fail(path) : Effect.succeed(path)
          yield* delay(1250 * 2 ** tries)
        }
      }),
      retry: Effect.retry({ times: 2 }),
      sleep: (_, ms) => sleep(ms),
      signal: (name) =>
        Effect.suspend(() => {
          const signal = signalOf(name)
          if (Deferred.isDoneUnsafe(signal)) arrived.push(world.now)
          // Once its steps have ended, a cancelled body takes only the signals that came before the cancellation.
          const isTooLate = state.isCancelling && state.running === 0 && timeOf(name) > timeOf("cancel")
          return isTooLate ? Effect.never : Deferred.await(signal)
        }),
      child: (node, path) =>
        Effect.flatMap(begin, () => {
          const child = execute(node, path)
          children.push(child.cancel)
          return Effect.flatten(Deferred.await(child.exit))
        }),
      raceAll: (_, first, second) => Effect.race(first, second),
      undo: (step, undo) =>
        Effect.uninterruptibleMask((restore) =>
          Effect.tap(restore(step), Scope.addFinalizerExit(scope, (exit) => Exit.isSuccess(exit) ? Effect.void : undo))
        )
    }

    const fiber = fork(toEffect(root, steps, rootPath))
    const exit = Deferred.makeUnsafe<Exit.Exit<string, string>>()
    fork(Effect.flatMap(Fiber.await(fiber), (own) => {
      const final = state.isEnding ? Exit.interrupt() : own
      if (state.isEnding) children.forEach((cancel) => cancel())
      state.isEnding = true
      gate.openUnsafe()
      return Effect.andThen(Scope.close(scope, final), Deferred.succeed(exit, final))
    }))
    const cancel = () => {
      if (state.isEnding) return
      state.isCancelling = true
      gate.closeUnsafe()
      interruptIfIdle()
    }
    return { exit, cancel }
  }

  const clock = Object.assign(Object.create(Clock.Clock.defaultValue()), {
    sleep: (duration: Duration.Duration) => sleep(Duration.toMillis(duration))
  })
  const scheduler = new Scheduler.MixedScheduler("async", (task) => {
    world.after(0, task)
    return () => {}
  })
  const fork = <A, E>(effect: Effect.Effect<A, E>) =>
    Effect.runFork(Effect.provideService(effect, Clock.Clock, clock), { scheduler })

  const main = execute(body, "")
  let result = "unfinished"
  fork(Effect.map(Deferred.await(main.exit), (exit) => result = describeExit(exit)))
  for (const { at, name } of inputs) {
    world.after(at, name === "cancel" ? main.cancel : () => Deferred.doneUnsafe(signalOf(name), Exit.succeed(name)))
  }
  while (world.next < Infinity) world.runUntil(world.next)
  return mayYield || hasTie(deadlines) || hasTie(arrived) ? undefined : { result, ended, started: started.toSorted() }
}
