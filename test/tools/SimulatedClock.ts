/** A `Clock` for the gateway and the executor that runs on Effect's `TestClock`. Time passes only when a test says so,
 * and only once everything in memory has come to rest, so the speed of the machine cannot change a result. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import process from "node:process"
import { setImmediate as nextTurn } from "node:timers/promises"
import type * as Clock from "../../src/os/Clock.ts"

/** The gateway uses zero to mean "never", which no real clock reads. */
const startMs = 1000
/** A test that waits longer than this in simulated time has hung. */
const hangMs = 600_000

/** Resolves once no callback is waiting for a turn of the event loop or for a file. */
export const settle = async (): Promise<void> => {
  do await nextTurn()
  while (process.getActiveResourcesInfo().some((name) => /^(?:Immediate|FSReq|CloseReq|FileHandleCloseReq)/.test(name)))
}

export const make = async () => {
  const testClock = await Effect.runPromise(Scope.provide(TestClock.make(), Scope.makeUnsafe()))
  await Effect.runPromise(testClock.setTime(startMs))
  const timers = new Set<{ readonly at: number }>()
  const now = () => testClock.currentTimeMillisUnsafe()
  const failures: Array<unknown> = []

  const setTimer: Clock.Clock["setTimer"] = (ms, run) => {
    // Like `setTimeout`, wait for at least a millisecond.
    const delay = Math.max(1, Math.ceil(ms))
    const timer = { at: now() + delay }
    timers.add(timer)
    const fiber = Effect.runFork(Effect.map(testClock.sleep(Duration.millis(delay)), () => {
      try {
        if (timers.delete(timer)) run()
      } catch (error) {
        failures.push(error)
      }
    }))
    return () => void (timers.delete(timer) && fiber.interruptUnsafe())
  }

  /** Runs timers in order until `isDone` holds or the time is `end`. */
  const pass = async (end: number, isDone: () => boolean): Promise<boolean> => {
    for (await settle(); !isDone(); await settle()) {
      if (now() >= end) return false
      let next = end
      for (const { at } of timers) next = Math.min(next, at)
      await Effect.runPromise(testClock.setTime(next))
      if (failures.length > 0) throw failures[0]
    }
    return true
  }

  /** Lets time pass until the condition holds. */
  const until = async (holds: () => boolean): Promise<void> => {
    if (!await pass(now() + hangMs, holds)) throw new Error(`still waiting after ${hangMs} simulated ms`)
  }

  return {
    now,
    setTimer,
    until,
    advance: async (ms: number): Promise<void> => void await pass(now() + ms, () => false),
    /** Lets time pass until the promise settles. */
    run: async <A>(promise: Promise<A>): Promise<A> => {
      let isSettled = false
      const done = () => isSettled = true
      promise.then(done, done)
      await until(() => isSettled)
      return promise
    }
  }
}

export type SimulatedClock = Awaited<ReturnType<typeof make>>

/** Starts a clock that skips to its next timer whenever everything is at rest. A test can then simply await a result,
 * provided that it involves no socket or process. `onHang` must make the test's pending promises settle. */
export const start = async (onHang: () => void) => {
  const clock = await make()
  const waiters = new Map<() => boolean, PromiseWithResolvers<void>>()
  let isStopped = false
  const drive = async (): Promise<void> => {
    do {
      await clock.until(() => isStopped || waiters.keys().some((holds) => holds()))
      for (const [holds, { resolve }] of waiters) if (holds() && waiters.delete(holds)) resolve()
    } while (!isStopped)
  }
  const driving = drive()
  driving.catch((error) => {
    for (const { reject } of waiters.values()) reject(error)
    onHang()
  })

  /** Resolves once the condition holds and everything is at rest. */
  const until = (holds: () => boolean): Promise<void> => {
    const waiter = Promise.withResolvers<void>()
    waiters.set(holds, waiter)
    return waiter.promise
  }

  return {
    now: clock.now,
    setTimer: clock.setTimer,
    until,
    advance: (ms: number): Promise<void> => {
      const end = clock.now() + ms
      if (ms > 0) clock.setTimer(ms, () => {})
      return until(() => clock.now() >= end)
    },
    stop: (): Promise<void> => {
      isStopped = true
      return driving
    }
  }
}

export type RunningClock = Awaited<ReturnType<typeof start>>
