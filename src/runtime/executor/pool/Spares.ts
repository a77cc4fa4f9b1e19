/** Boots workers in advance, so that starting a handler only requires importing its bundle.
 *
 * Booting a worker also shows whether the executor works. Invariants: M5 (spares and retries are bounded). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Clock from "../../../os/Clock.ts"
import type { ExecutorWorker } from "./ExecutorWorker.ts"

/** The extra spare worker is stopped once no instance has started for this long. */
const RestMs = 5000
/** Spare workers are kept only while this much memory is free. */
const RoomForSparesMb = 64
const MaxBackoffMs = 5000
/** This many consecutive failures to boot a worker indicate a problem with the machine rather than with one
 * function. */
const MaxFailures = 5
/** The delay before a used spare worker is replaced. Replacing it immediately would slow down the new instance's
 * first calls. */
const RefillMs = 50
/** After a scale-up, spare workers are replaced after a random delay of one to two times this value. Booting them
 * sooner would take CPU time from the instances that are working through the backlog. */
const ScaleUpRefillMs = 2000

export interface Options {
  readonly clock: Clock.Clock
  /** Overrides the number of spares. */
  readonly count: number | undefined
  readonly memory: Pick<Executor.Memory, "freeMb" | "measure">
  /** Boots a worker. It is urgent if nothing should delay it. Rejects with an `Executor.ExitReason`. */
  readonly boot: (how: { readonly isUrgent: boolean; readonly isWarm: boolean }) => Promise<ExecutorWorker>
  /** Whether starts are queued, and so need the CPU more than a spare does. */
  readonly isBacklogged: () => boolean
}

export class Spares {
  readonly #options: Options
  readonly #clock: Clock.Clock
  readonly #takers: Array<PromiseWithResolvers<ExecutorWorker>> = []
  readonly #readyWaiters: Array<() => void> = []
  lastFailure: string | undefined
  #spares: Array<ExecutorWorker> = []
  #booting = 0
  #failures = 0
  #hasBooted = false
  #isBurst = false
  #expectsHandlers = true
  /** Set until no instance has started for `RestMs`. */
  #cancelBurst: Clock.Cancel | undefined
  /** Set while the replacement of spare workers is postponed. */
  #cancelPostponed: Clock.Cancel | undefined
  #cancelRefill: Clock.Cancel | undefined
  #closed = false

  constructor(options: Options) {
    this.#options = options
    this.#clock = options.clock
    this.#refill()
  }

  get size(): number {
    return this.#spares.length
  }

  /** Whether no spare is wanted for now, as opposed to never. */
  get isResting(): boolean {
    return this.#wanted === 0 && this.#options.count === undefined
  }

  get #wanted(): number {
    // Only booting a worker shows that the executor works, or works again.
    const isUseful = !this.#hasBooted || this.#failures > 0 ||
      (this.#expectsHandlers && this.#options.memory.freeMb >= RoomForSparesMb)
    return this.#options.count ?? (isUseful ? (this.#isBurst ? 2 : 1) : 0)
  }

  expectHandlers(isExpected: boolean): void {
    if (isExpected === this.#expectsHandlers) return
    this.#expectsHandlers = isExpected
    this.#refillLater(0)
  }

  get isAble(): boolean {
    // If spares are disabled, no worker boots until a call arrives. Assume that the executor works, because waiting for
    // a successful boot would keep the node from ever becoming ready.
    return this.#options.count === 0 || (this.#hasBooted && this.#failures < MaxFailures)
  }

  /** Resolves once all spares have booted or the pool has closed. */
  get ready(): Promise<void> {
    if (this.#closed || this.#spares.length >= this.#wanted) return Promise.resolve()
    return new Promise((resolve) => this.#readyWaiters.push(resolve))
  }

  /** Returns a spare, or else the next worker to boot. Rejects with an `Executor.ExitReason`. */
  async take(): Promise<{ readonly worker: ExecutorWorker; readonly start: Executor.Instance["start"] }> {
    const spare = this.#spares.shift()
    if (spare !== undefined) return { worker: spare, start: "prewarmed" }
    const taker = Promise.withResolvers<ExecutorWorker>()
    this.#takers.push(taker)
    // Back off after a failure, to avoid restarting a broken host in a tight loop.
    if (this.#failures === 0) this.#refill()
    else this.#retryLater()
    return { worker: await taker.promise, start: "cold" }
  }

  /** Replaces the spares shortly. Call it when a start has ended. */
  replenish(): void {
    this.#refillLater(RefillMs)
  }

  /** Call it when an instance has exited, because its memory may make room for a spare. */
  noteExit(): void {
    if (this.#options.memory.freeMb < RoomForSparesMb) this.replenish()
  }

  /** Forgets the spares of a host that has exited. `isFailure` is set if it was going to boot more of them. */
  noteHostExit(host: ExecutorWorker["host"], isFailure: boolean): void {
    const before = this.#spares.length
    this.#spares = this.#spares.filter((spare) => spare.host !== host)
    if (isFailure || this.#spares.length < before) this.#retryLater()
  }

  noteStart({ isScaleUp }: Executor.StartSpec): void {
    if (isScaleUp === true) {
      this.#cancelPostponed ??= this.#clock.setTimer(ScaleUpRefillMs * (1 + Math.random()), () => {
        this.#cancelPostponed = undefined
        this.#refillLater(0)
      })
      return
    }
    this.#cancelPostponed?.()
    this.#cancelPostponed = undefined
    this.#isBurst = this.#cancelBurst !== undefined
    this.#cancelBurst?.()
    this.#cancelBurst = this.#clock.setTimer(RestMs, () => {
      this.#cancelBurst = undefined
      this.#isBurst = false
      this.#trim()
    })
  }

  close(): void {
    this.#closed = true
    this.#cancelRefill?.()
    this.#cancelBurst?.()
    this.#cancelPostponed?.()
    for (const next of this.#readyWaiters.splice(0)) next()
    for (const { reject } of this.#takers.splice(0)) reject({ kind: "stopped", message: "the executor closed" })
  }

  #trim(): void {
    for (const spare of this.#spares.splice(this.#wanted)) {
      spare.kill({ kind: "stopped", message: "the spare worker is no longer needed" })
    }
  }

  /** Boots enough workers to serve the waiting instances and replenish the spares. */
  #refill(): void {
    const isPostponed = this.#cancelPostponed !== undefined || this.#options.isBacklogged()
    const wanted = (isPostponed ? 0 : this.#wanted) + this.#takers.length
    while (!this.#closed && this.#spares.length + this.#booting < wanted) {
      const isAwaited = this.#booting < this.#takers.length
      // In a burst of starts, booting at full CPU priority would starve the running instances.
      const isUrgent = !this.#hasBooted || (isAwaited && !isPostponed)
      const isWarm = !isAwaited && this.#hasMemoryToSpare()
      this.#booting++
      this.#options.boot({ isUrgent, isWarm }).then(
        (worker) => this.#booted(worker),
        (reason) => {
          this.#booting--
          this.lastFailure = reason.message
          // A resource shortage may be temporary, so retry before failing a start.
          if (reason.lacksRoom !== true || this.#failures >= MaxFailures) this.#takers.shift()?.reject(reason)
          this.#retryLater()
        }
      )
    }
  }

  /** Warming up adds half to the size of an instance that never uses the code. */
  #hasMemoryToSpare(): boolean {
    const { freeMb, totalMb } = this.#options.memory.measure()
    return freeMb >= totalMb / 2
  }

  #booted(worker: ExecutorWorker): void {
    this.#booting--
    this.#failures = 0
    this.#hasBooted = true
    const taker = this.#takers.shift()
    if (taker !== undefined) return taker.resolve(worker)
    this.#spares.push(worker)
    this.#trim() // the burst may have ended while the worker was booting
    if (this.#spares.length >= this.#wanted) {
      for (const next of this.#readyWaiters.splice(0)) next()
    }
    void worker.exited.then(() => {
      if (!this.#spares.includes(worker)) return
      this.#spares = this.#spares.filter((spare) => spare !== worker)
      this.#retryLater()
    })
  }

  /** Schedules a refill after a failure. The first retry is immediate, and later retries back off exponentially. */
  #retryLater(): void {
    if (this.#cancelRefill !== undefined) return
    this.#refillLater(this.#failures === 0 ? 0 : Math.min(MaxBackoffMs, 50 * 2 ** this.#failures))
    this.#failures++
  }

  #refillLater(wait: number): void {
    if (this.#closed || this.#cancelRefill !== undefined) return
    this.#cancelRefill = this.#clock.setTimer(wait, () => {
      this.#cancelRefill = undefined
      if (this.#options.memory.freeMb < RoomForSparesMb) this.#options.memory.measure()
      this.#trim()
      this.#refill()
    })
  }
}
