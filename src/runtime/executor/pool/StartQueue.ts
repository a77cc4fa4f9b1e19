/** Limits how many instances compete for the CPU while they start, and serves the most wanted start first.
 *
 * A start holds a slot only while it needs the CPU. Elapsed time cannot show that: on a busy machine every start is slow,
 * and admitting more of them would make it busier.
 *
 * Invariants: F2 (starts cannot starve the node or its running functions), M5 (the queue is bounded). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Clock from "../../../os/Clock.ts"
import type { Activity } from "../process/ProcessGroup.ts"
import { closedError, startError } from "./StartFailure.ts"

const SampleMs = 50
/** A start is waiting for I/O if this many samples in a row find it asleep. */
const MaxSleeps = 2
/** A start gives up its slot after this much CPU time, so that one that never finishes cannot block the others. It
 * also does so if it cannot be measured for this long. */
const SliceMs = 1000
/** The queue holds this many starts, or as many as the node can run. */
const MinLength = 256
/** Calls would time out behind more starts than this, so they are refused while they can still go elsewhere. */
const AwaitedPerSlot = 128

export type Request = Pick<Executor.StartSpec, "isBackground" | "signal" | "waiting">

export interface Options {
  readonly clock: Clock.Clock
  readonly slots: number
  readonly maxInstances: () => number
}

export interface Slot {
  /** Measures the start. Returns undefined if that is not possible. */
  measure: () => Activity | undefined
  readonly release: () => void
}

interface Entry {
  readonly request: Request
  readonly settle: (outcome: Slot | Executor.StartError) => void
}

/** Negative for a background start that no call is waiting for. */
export const demandOf = ({ isBackground, waiting }: Request): number =>
  (waiting?.() ?? 1) || (isBackground === true ? -1 : 0)

export class StartQueue {
  readonly #options: Options
  readonly #entries = new Set<Entry>()
  /** The starts that are under way, including those that wait for memory before they take a slot. */
  readonly #pending = new Set<{ readonly request: Request }>()
  readonly #running = new Map<Slot, Request>()
  #isClosed = false

  constructor(options: Options) {
    this.#options = options
  }

  get length(): number {
    return this.#entries.size
  }

  /** Calls `start`, or rejects at once with a `capacity` error if too many starts are under way. */
  async admit<A>(request: Request, start: () => Promise<A>): Promise<A> {
    if (this.#isFull(request)) throw startError("capacity", "too many instances are waiting to start")
    const pending = { request }
    this.#pending.add(pending)
    try {
      return await start()
    } finally {
      this.#pending.delete(pending)
    }
  }

  /** Waits for a slot, which the caller must release. Rejects with `StartError`. */
  async take(request: Request): Promise<Slot> {
    if (this.#isClosed) throw closedError()
    if (this.#running.size < this.#options.slots) return this.#occupy(request)
    const { promise, reject, resolve } = Promise.withResolvers<Slot>()
    const cancel = (): void => entry.settle(startError("stopped", "the instance's startup was canceled"))
    const entry: Entry = {
      request,
      settle: (outcome) => {
        this.#entries.delete(entry)
        request.signal?.removeEventListener("abort", cancel)
        if (outcome instanceof Error) reject(outcome)
        else resolve(outcome)
      }
    }
    this.#entries.add(entry)
    request.signal?.addEventListener("abort", cancel)
    if (request.signal?.aborted === true) cancel()
    else this.#preempt()
    return promise
  }

  close(): void {
    this.#isClosed = true
    for (const { settle } of this.#entries) settle(closedError())
  }

  #isFull(request: Request): boolean {
    const { maxInstances, slots } = this.#options
    if (this.#pending.size < MinLength) return false
    if (this.#pending.size >= maxInstances()) return true
    const demand = demandOf(request)
    const ahead = [...this.#pending].filter((entry) => demandOf(entry.request) >= demand)
    return demand > 0 && ahead.length >= AwaitedPerSlot * slots
  }

  /** Passes the slot of a background start on to a start that is needed. The former continues without it. */
  #preempt(): void {
    const slot = this.#running.entries().find(([, request]) => demandOf(request) < 0)?.[0]
    const next = slot && this.#next()
    if (next !== undefined && demandOf(next.request) >= 0) slot?.release()
  }

  #occupy(request: Request): Slot {
    const { clock } = this.#options
    const slot: Slot = {
      measure: () => undefined,
      release: () => {
        if (!this.#running.delete(slot)) return
        stopSampling()
        const next = this.#next()
        next?.settle(this.#occupy(next.request))
      }
    }
    const isOver = watchSlice(clock)
    const stopSampling = Clock.repeat(clock, SampleMs, () => {
      if (this.length === 0) return
      if (isOver(slot.measure())) slot.release()
      else this.#preempt() // A call may have joined a queued start.
    })
    this.#running.set(slot, request)
    return slot
  }

  /** Demand changes while a start waits, so it is read afresh. The oldest start wins a tie. */
  #next(): Entry | undefined {
    let best: { readonly entry: Entry; readonly demand: number } | undefined
    for (const entry of this.#entries) {
      const demand = demandOf(entry.request)
      if (best === undefined || demand > best.demand) best = { entry, demand }
    }
    return best?.entry
  }
}

/** Returns a function that takes a start's samples, and tells when the start should give up its slot. */
const watchSlice = (clock: Clock.Clock): (activity: Activity | undefined) => boolean => {
  let measuredAt = clock.now()
  let cpuMs = 0
  let sleeps = 0
  return (activity) => {
    if (activity === undefined) return clock.now() - measuredAt >= SliceMs
    const isAsleep = !activity.isRunnable && activity.cpuMs - cpuMs < SampleMs / 2
    sleeps = isAsleep ? sleeps + 1 : 0
    measuredAt = clock.now()
    cpuMs = activity.cpuMs
    return sleeps >= MaxSleeps || cpuMs >= SliceMs
  }
}
