/** A virtual clock and scheduler that run Effect programs synchronously and as fast as possible.
 *
 * Runs are deterministic for a given seed (M7), provided that programs avoid promises, real timers, real I/O and
 * unseeded randomness. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Random from "effect/Random"
import * as Scheduler from "effect/Scheduler"

/** A scheduled callback. Canceled events stay in the heap with `run` unset. */
interface Event {
  readonly at: number
  readonly order: number
  run: (() => void) | undefined
}

const before = (a: Event, b: Event): boolean => a.at < b.at || (a.at === b.at && a.order < b.order)

/** How a node's clock deviates from virtual time. An accurate clock has `rate` 1 and `offset` 0. */
export interface Skew {
  rate: number
  /** Milliseconds added to the wall clock. Does not affect monotonic time. */
  offset: number
}

/** Runs Effect programs in virtual time. Start one with `fork` and advance time with `runFor`. */
export class World {
  /** Elapsed virtual time, in milliseconds. */
  now = 0
  /** The number of events processed so far. */
  events = 0
  /** The initial wall-clock time, in Unix milliseconds. */
  readonly epoch: number
  private order = 0
  private readonly heap: Array<Event> = []
  private tasks: Array<(() => void) | undefined> = []
  private readonly prng: () => number
  readonly seed: number
  readonly scheduler: Scheduler.Scheduler
  private readonly mostEvents: number
  private second = 0
  private inSecond = 0

  /** To catch livelocks, set `mostEvents`: the world throws if the number of events in one virtual second exceeds this
   * limit. There is no limit by default. */
  constructor(options: { readonly seed: number; readonly epoch?: number; readonly mostEvents?: number }) {
    this.seed = options.seed
    this.mostEvents = options.mostEvents ?? Infinity
    this.epoch = options.epoch ?? 1_700_000_000_000
    this.prng = mulberry32(options.seed)
    this.scheduler = new Scheduler.MixedScheduler("async", (task) => this.soon(task))
  }

  /** Returns a seeded random number in [0, 1). */
  random = (): number => this.prng()

  /** Schedules a callback after `delay` virtual milliseconds. Returns a function that cancels it. */
  after(delay: number, run: () => void): () => void {
    const event: Event = { at: this.now + Math.max(0, delay), order: this.order++, run }
    this.push(event)
    return () => {
      event.run = undefined
    }
  }

  /** Whether events are currently being processed.
   * @internal */
  running = false
  /** Called when a task is queued while the world is not running.
   * @internal */
  onTask: (() => void) | undefined = undefined

  /** Queues a task at the current time. Returns a function that cancels it.
   * @internal */
  soon(task: () => void): () => void {
    const queue = this.tasks
    const index = queue.push(task) - 1
    if (!this.running) this.onTask?.()
    return () => {
      queue[index] = undefined
    }
  }

  /** @internal When the next event is due; `Infinity` when there is none. */
  get next(): number {
    for (let top = this.heap[0]; top !== undefined; top = this.heap[0]) {
      if (top.run !== undefined) return top.at
      this.pop()
    }
    return Infinity
  }

  /** Creates a clock for one node, with optional skew. `gate` can defer its timers while the process is paused. */
  clock(skew: Skew = { rate: 1, offset: 0 }, gate: (run: () => void) => void = (run) => run()): Clock.Clock {
    const monotonic = () => this.now * skew.rate
    const wall = () => Math.floor(this.epoch + this.now * skew.rate + skew.offset)
    const nanos = (millis: number) => BigInt(Math.round(millis * 1000)) * thousand
    return {
      currentTimeMillisUnsafe: wall,
      currentTimeNanosUnsafe: () => nanos(wall()),
      monotonicTimeNanosUnsafe: () => nanos(monotonic()),
      currentTimeMillis: Effect.sync(wall),
      currentTimeNanos: Effect.sync(() => nanos(wall())),
      monotonicTimeNanos: Effect.sync(() => nanos(monotonic())),
      sleep: (duration) =>
        Effect.callback<void>((resume) => {
          const millis = Duration.toMillis(duration)
          if (millis === Infinity) return
          const cancel = this.after(millis / skew.rate, () => gate(() => resume(Effect.void)))
          return Effect.sync(cancel)
        })
    }
  }

  /** Forks a program in this world. Drive it with `runFor` or `runUntil`. */
  fork<A, E>(
    effect: Effect.Effect<A, E>,
    options: { readonly seed?: string; readonly skew?: Skew } = {}
  ): Fiber.Fiber<A, E> {
    const context = Context.make(Clock.Clock, this.clock(options.skew)).pipe(
      Context.add(Scheduler.Scheduler, this.scheduler)
    )
    return Effect.runFork(
      effect.pipe(Random.withSeed(options.seed ?? `${this.seed}`), Effect.provideContext(context)),
      { scheduler: this.scheduler }
    )
  }

  /** Runs everything that is due within the next `millis` virtual milliseconds. */
  runFor(millis: number): void {
    this.runUntil(this.now + millis)
  }

  /** Runs everything that is due up to the virtual time `end`. */
  runUntil(end: number): void {
    if (this.running) return // reentrant call
    this.running = true
    try {
      this.run(end)
    } finally {
      this.running = false
    }
  }

  private run(end: number): void {
    this.drain()
    for (let next = this.heap[0]; next !== undefined && next.at <= end; next = this.heap[0]) {
      this.pop()
      if (next.run === undefined) continue
      this.now = next.at
      this.count()
      next.run()
      this.drain()
    }
    if (end > this.now) this.now = end
  }

  private count(): void {
    this.events++
    const second = Math.floor(this.now / 1000)
    if (second !== this.second) this.inSecond = 0
    this.second = second
    if (++this.inSecond > this.mostEvents) throw new Error(`more than ${this.mostEvents} events in second ${second}`)
  }

  /** Runs until `fiber` completes. Returns `undefined` if the fiber is still running after `millis` virtual
   * milliseconds (60,000 by default). */
  join<A, E>(fiber: Fiber.Fiber<A, E>, millis = 60_000): Exit.Exit<A, E> | undefined {
    const end = this.now + millis
    this.runUntil(this.now)
    while (fiber.pollUnsafe() === undefined && this.now < end) {
      const next = this.heap[0]
      if (next === undefined || next.at > end) {
        this.now = end
        break
      }
      this.runUntil(next.at)
    }
    return fiber.pollUnsafe()
  }

  private drain(): void {
    while (this.tasks.length > 0) {
      const tasks = this.tasks
      this.tasks = []
      for (let i = 0; i < tasks.length; i++) tasks[i]?.()
    }
  }

  private push(event: Event): void {
    const heap = this.heap
    let i = heap.push(event) - 1
    while (i > 0) {
      const above = (i - 1) >> 1
      const parent = heap[above]
      if (parent === undefined || before(parent, event)) break
      heap[i] = parent
      i = above
    }
    heap[i] = event
  }

  private pop(): void {
    const heap = this.heap
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let i = 0
    for (;;) {
      let below = 2 * i + 1
      const left = heap[below]
      if (left === undefined) break
      const right = heap[below + 1]
      let child = left
      if (right !== undefined && before(right, left)) {
        child = right
        below++
      }
      if (before(last, child)) break
      heap[i] = child
      i = below
    }
    heap[i] = last
  }
}

const thousand = BigInt(1000)

/** A small seeded generator of numbers in [0, 1). */
export const mulberry32 = (seed: number): () => number => {
  let state = seed >>> 0
  return () => {
    state = (state + 0x6d2b79f5) >>> 0
    let t = Math.imul(state ^ (state >>> 15), 1 | state)
    t = (t + Math.imul(t ^ (t >>> 7), 61 | t)) ^ t
    return ((t ^ (t >>> 14)) >>> 0) / 4294967296
  }
}
