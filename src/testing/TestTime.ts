/** Keeps a `World` in sync with `TestClock`.
 *
 * `TestClock` has no change event, so this module wraps `adjust` and `setTime` to advance the world as well. When a
 * test waits for a simulated fiber, the world advances first and the clock is then moved to match. Control does not
 * return to the event loop in between, so real I/O cannot affect the result. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import type * as TestClock from "effect/testing/TestClock"
import { monotonicMillis } from "../library/actor/MonotonicClock.ts"
import { World } from "./World.ts"

/** The test clock advances in steps of this size. When a member wakes a test fiber, the test clock is therefore within
 * one step of the member's clock. */
const stepMs = 50

export interface TestTime {
  readonly world: World
  /** Advances the world to the clock's current time. */
  readonly turn: () => void
  /** Advances time until `fiber` completes. If that takes more than `limit` milliseconds, interrupts the fiber and
   * returns `undefined`. */
  readonly settle: <A, E>(fiber: Fiber.Fiber<A, E>, limit: number) => Effect.Effect<Exit.Exit<A, E> | undefined>
}

/** Creates a world that follows the test clock until the scope closes. */
export const make = Effect.fnUntraced(function*(seed: number): Effect.fn.Return<TestTime, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  if (!isTestClock(clock)) {
    return yield* Effect.die(
      new Error("a simulated cluster needs the TestClock: run the test with it.effect, not with it.live")
    )
  }
  const world = new World({ seed, epoch: clock.currentTimeMillisUnsafe() })
  const start = monotonicMillis(clock)
  const behind = () => monotonicMillis(clock) - start - world.now
  const turn = () => world.runUntil(Math.max(world.now, monotonicMillis(clock) - start))
  let waking = false
  world.onTask = () => {
    if (waking) return
    waking = true
    queueMicrotask(() => {
      waking = false
      turn()
    })
  }
  yield* follow(clock, turn)
  const moving = yield* Semaphore.make(1)
  const catchUp = moving.withPermits(1)(Effect.suspend(() => {
    const ahead = Math.ceil(-behind() - rounding)
    return ahead > 0 ? clock.adjust(ahead) : Effect.void
  }))
  return {
    world,
    turn,
    settle: (fiber, limit) =>
      Effect.suspend(() => {
        turn()
        return Effect.tap(runUntilDone(world, fiber, limit), () => catchUp)
      })
  }
})

/** Tolerance for floating-point error, in milliseconds. */
const rounding = 1e-6

export const isTestClock = (clock: Clock.Clock): clock is TestClock.TestClock => "adjust" in clock

/** Runs the world until `fiber` completes or `limit` is reached. Between events, it yields only to the microtask queue,
 * so promises can resolve but I/O cannot complete. */
const runUntilDone = <A, E>(world: World, fiber: Fiber.Fiber<A, E>, limit: number) =>
  Effect.callback<Exit.Exit<A, E> | undefined>((resume) => {
    const end = world.now + limit
    const step = () => {
      world.runUntil(world.now)
      const exit = fiber.pollUnsafe()
      if (exit === undefined && world.now < end) {
        world.runUntil(Math.min(end, world.next))
        return queueMicrotask(step)
      }
      fiber.interruptUnsafe()
      resume(Effect.succeed(exit))
    }
    step()
    return Effect.sync(() => fiber.interruptUnsafe()) // the next step sees the exit and stops
  })

type Turn = TestTime["turn"]

const following = new WeakMap<TestClock.TestClock, { readonly turns: Set<Turn>; readonly release: () => void }>()

const follow = (clock: TestClock.TestClock, turn: Turn): Effect.Effect<void, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const driver = following.get(clock) ?? wrap(clock)
      following.set(clock, driver)
      driver.turns.add(turn)
    }),
    () =>
      Effect.sync(() => {
        const driver = following.get(clock)
        driver?.turns.delete(turn)
        if (driver?.turns.size !== 0) return
        driver.release()
        following.delete(clock)
      })
  )

const wrap = (clock: TestClock.TestClock) => {
  const adjust = clock.adjust.bind(clock)
  const setTime = clock.setTime.bind(clock)
  const turns = new Set<Turn>()
  const advance = Effect.fnUntraced(function*(millis: number) {
    if (millis === Infinity) {
      return yield* Effect.die(new Error("cannot advance a simulated cluster forever: use a finite duration"))
    }
    let left = millis
    do {
      const step = Math.min(left, stepMs)
      yield* adjust(step)
      for (const turn of turns) turn()
      left -= step
    } while (left > 0)
    yield* Effect.yieldNow // run any test fibers woken by the last step
  })
  Object.assign(clock, {
    adjust: (duration: Duration.Input) => advance(Duration.toMillis(Duration.fromInputUnsafe(duration))),
    setTime: (timestamp: number) => {
      const ahead = timestamp - clock.currentTimeMillisUnsafe()
      return ahead > 0 ? advance(ahead) : setTime(timestamp)
    }
  })
  return { turns, release: () => void Object.assign(clock, { adjust, setTime }) }
}
