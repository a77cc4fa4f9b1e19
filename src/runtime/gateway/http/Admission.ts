/** Keeps a flood of calls to one function from stalling the others.
 *
 * libuv accepts one connection per event loop turn, so new visitors wait for as long as turns take. Each function may
 * therefore start only a few calls per turn, and the rest wait in a queue of its own. Refusals are paced too, because
 * many clients repeat a refused call at once, which would leave no time for the calls that can be served.
 *
 * Invariants: M5 (at most `maxWaiting` calls and as many refusals wait). */
import { setImmediate as nextTurn } from "node:timers/promises"
import type { Clock } from "../../../os/Clock.ts"

const callsPerTurn = 48
/** The limit after a turn that accepted a connection, because more are probably waiting. */
const callsPerAcceptingTurn = 4
/** Further refusals are delayed by the `Retry-After` that they announce. */
const refusalsPerSecond = 100
const refusalDelayMs = 1000

interface Lane {
  started: number
  readonly waiting: Array<() => void>
}

export class Admission {
  readonly #clock: Clock
  readonly #maxWaiting: number
  /** The functions that have started calls in this turn or have calls waiting. */
  #lanes: Array<Lane> = []
  readonly #byVersion = new WeakMap<object, Lane>()
  #limit = callsPerTurn
  #hasAccepted = false
  #connections = 0
  #waiting = 0
  #delayed = 0
  #refusals = 0
  #secondEndsAt = 0

  constructor(clock: Clock, maxWaiting: number) {
    this.#clock = clock
    this.#maxWaiting = maxWaiting
  }

  get isFull(): boolean {
    return this.#waiting >= this.#maxWaiting
  }

  accepted(): void {
    this.#hasAccepted = true
    this.#connections++
  }

  /** Resolves once a whole turn has brought no connection, which shows that the listeners' queues are empty. */
  async awaitEmptyQueues(timeoutMs: number): Promise<void> {
    const until = this.#clock.now() + timeoutMs
    await nextTurn() // This turn may have polled already.
    let before: number
    do {
      before = this.#connections
      await nextTurn()
    } while (this.#connections > before && this.#clock.now() < until)
  }

  /** Returns whether a call to a version may start now. If not, pass it to `defer`. */
  admit(version: object): boolean {
    let lane = this.#byVersion.get(version)
    if (lane === undefined) this.#byVersion.set(version, lane = { started: 0, waiting: [] })
    if (lane.started >= this.#limit) return false
    if (lane.started++ === 0 && this.#lanes.push(lane) === 1) setImmediate(this.#turn)
    return true
  }

  defer(version: object, start: () => void): void {
    this.#waiting++
    this.#byVersion.get(version)?.waiting.push(start)
  }

  readonly #turn = (): void => {
    const limit = this.#limit = this.#hasAccepted ? callsPerAcceptingTurn : callsPerTurn
    this.#hasAccepted = false
    const starts: Array<() => void> = []
    this.#lanes = this.#lanes.filter((lane) => {
      lane.started = Math.min(limit, lane.waiting.length)
      if (lane.started > 0) starts.push(...lane.waiting.splice(0, limit))
      return lane.started > 0
    })
    if (this.#lanes.length > 0) setImmediate(this.#turn)
    this.#waiting -= starts.length
    for (const start of starts) start()
  }

  /** Sends a refusal, after a delay if there have been many. */
  refuse(send: () => void): void {
    const now = this.#clock.now()
    if (now >= this.#secondEndsAt) [this.#secondEndsAt, this.#refusals] = [now + 1000, 0]
    if (++this.#refusals <= refusalsPerSecond || this.#delayed >= this.#maxWaiting) return send()
    this.#delayed++
    this.#clock.setTimer(refusalDelayMs, () => {
      this.#delayed--
      send()
    }, { ref: false })
  }
}
