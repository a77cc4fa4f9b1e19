/** Virtual time for code that uses promises.
 *
 * Time moves only while every call has finished, or is waiting for a virtual timer or for another call. Real I/O cannot
 * be told from a hang, so a call that does neither holds time back until its patience has run out. */
import { AsyncLocalStorage } from "node:async_hooks"
import { performance } from "node:perf_hooks"
import { clearImmediate, setImmediate } from "node:timers"
import { setImmediate as nextTurn, setTimeout as pause } from "node:timers/promises"
import { type Skew, World } from "../World.ts"

type Release = () => void

/** A call, or the start or stop of an instance. */
export interface Work {
  /** Its unfinished parts. */
  parts: number
  /** Its virtual timers and nested calls. */
  waits: number
  /** Its real operations that are known to end. */
  transfers: number
  /** The real time that has been spent on it since any of those last changed. */
  waitedMs: number
  readonly onStall: () => void
}

export interface Options {
  readonly now: number
  readonly seed: number
  readonly patienceMs: number
  /** Moves another clock to the time that is about to begin. */
  readonly onMove?: ((time: number) => Promise<void>) | undefined
}

/** A chain of promises ends within one turn of the event loop, but a stream may need a second. */
const quietTurns = 2
/** A test that does nothing for this many real timers in a row is waiting. Unlike a duration, that holds under load. */
const idleTicks = 25
const maxSteps = 1_000_000

const currentWork = new AsyncLocalStorage<Work>()

export class Timeline {
  readonly world: World
  readonly skew: Skew = { rate: 1, offset: 0 }
  /** Counts the advances that the test has asked for. */
  round = 0
  readonly #options: Options
  readonly #open = new Set<Work>()
  #events = 0
  #movers = 0
  #last: Promise<unknown> = Promise.resolve()
  #failure: Error | undefined

  constructor(options: Options) {
    this.#options = options
    this.world = new World({ seed: options.seed, epoch: options.now })
  }

  /** In Unix milliseconds. */
  readonly now = (): number => Math.floor(this.world.epoch + this.world.now + this.skew.offset)

  /** Runs `job`, and everything that it starts, as a new piece of work. */
  begin<A>(onStall: () => void, job: () => A): A {
    return currentWork.run({ parts: 0, waits: 0, transfers: 0, waitedMs: 0, onStall }, job)
  }

  /** Raises a counter of the current work until the result is first called. */
  hold(counter: "parts" | "transfers" | "waits"): Release {
    let work = currentWork.getStore()
    const add = (amount: number): void => {
      this.#events++
      if (work === undefined) return
      work[counter] += amount
      work.waitedMs = 0
      if (work.parts > 0) this.#open.add(work)
      else this.#open.delete(work)
    }
    add(1)
    return () => {
      add(-1)
      work = undefined
    }
  }

  /** Like `setImmediate`, and time waits for it. */
  readonly setImmediate = (...values: Parameters<typeof setImmediate>): NodeJS.Immediate => {
    this.#events++
    return setImmediate(...values)
  }

  readonly soon = (task: () => void): Release => {
    const immediate = this.setImmediate(task)
    return () => clearImmediate(immediate)
  }

  /** Makes the current or next advance reject. */
  fail(message: string): void {
    this.#failure ??= new Error(message)
  }

  async advance(ms: number): Promise<void> {
    if (!(ms >= 0 && ms < Infinity)) throw new Error("time can only advance by a finite duration")
    return this.#exclusive(async () => {
      const end = this.world.now + ms
      await this.#run(() => this.world.next <= end || this.world.now < end, end)
    })
  }

  /** Moves time as far as `promise` needs, unless the test does so itself. A timer must bound the promise. */
  async waitFor<A>(promise: Promise<A>): Promise<A> {
    let isPending = true
    const done = promise.then(() => isPending = false, () => isPending = false)
    const isNeeded = (): boolean => isPending && this.#movers <= 1 && this.world.next < Infinity

    for (let ticks = 0; await Promise.race([done, pause(1, true)]);) {
      ticks = this.#movers === 0 ? ticks + 1 : 0
      if (ticks >= idleTicks) await this.#exclusive(() => this.#run(isNeeded, Infinity))
    }
    return promise
  }

  /** Ends the advances that an abandoned test has left running. */
  async interrupt(): Promise<void> {
    while (this.#movers > 0) {
      this.fail("the functions were closed while time was advancing")
      await pause(1)
    }
    this.#failure = undefined
  }

  #exclusive(move: () => Promise<void>): Promise<void> {
    this.#movers++
    const moved = this.#last.then(move, move).finally(() => this.#movers--)
    this.#last = moved
    return moved
  }

  async #run(isNeeded: () => boolean, end: number): Promise<void> {
    const { world } = this
    this.round++
    await this.#settle()
    for (let steps = 0; isNeeded(); steps++) {
      if (steps === maxSteps) throw new Error(`timers fired ${maxSteps} times in one advance: advance by less`)
      // The other clock may wake fibers that call a function, which must see the new time.
      const before = world.now
      world.now = Math.min(end, world.next)
      if (world.now > before) await this.#options.onMove?.(this.now())
      world.runUntil(world.now)
      await this.#settle()
    }
  }

  async #settle(): Promise<void> {
    const { patienceMs } = this.#options
    const startedAt = performance.now()
    for (let turns = 0, quiet = 0; quiet < quietTurns; turns++) {
      const events = this.#events
      const before = performance.now()
      const blocking = [...this.#open].filter((work) =>
        work.transfers > 0 || (work.waits === 0 && work.waitedMs < patienceMs)
      )
      await (blocking.length > 0 && turns > idleTicks ? pause(1) : nextTurn())

      const failure = this.#failure
      this.#failure = undefined
      if (failure !== undefined) throw failure

      const isActive = this.#events !== events
      // A long turn was spent computing, not waiting.
      const waitedMs = isActive ? 0 : Math.min(10, performance.now() - before)
      for (const work of blocking) if (work.transfers === 0 && (work.waitedMs += waitedMs) >= patienceMs) work.onStall()

      // A background fiber may yield forever.
      const isBusy = blocking.length > 0 || (isActive && before - startedAt < 10 * patienceMs)
      quiet = isBusy ? 0 : quiet + 1
      if (isActive) turns = 0
    }
  }
}
