/** Keeps `SHOAL_SERVER` working during a drain, for the servers that are called on their port. Unlike Node.js instances,
 * they really connect to the HTTP listener, so it may close only between their calls.
 *
 * Invariants: F3 (a graceful shutdown drops no call), M5 (the wait is bounded by the calls' deadlines, `pauseMs` and
 * one replacement). */
import type * as Clock from "../../os/Clock.ts"
import type { Call, Pool } from "./dispatch/Call.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import type { Slot } from "./instances/Slot.ts"
import type { Log } from "./Log.ts"
import type { PendingWork } from "./PendingWork.ts"
import { requestMs } from "./QuietMoment.ts"

/** How long to wait for a pause between calls. */
const pauseMs = 10_000
const pollMs = 20

interface Parts extends Clock.Clock {
  readonly dispatcher: Dispatcher
  readonly work: PendingWork
  readonly log: Log
  /** Whether a call will be closed along with the listener. */
  readonly isLate: (call: Call) => boolean
}

export class PortServers {
  readonly #parts: Parts
  /** The instances that have started since this time use the local listener. */
  #redirectedAt = Infinity

  constructor(parts: Parts) {
    this.#parts = parts
  }

  get needListener(): boolean {
    return this.#listCalls().length > 0 ||
      this.#parts.dispatcher.pools.values().some((pool) => pool.slots.some((slot) => this.#isDependent(pool, slot)))
  }

  /** Resolves at a moment when no running call needs the listener. */
  async outlast(): Promise<void> {
    const { now, work } = this.#parts
    const began = now()
    let until = began + pauseMs
    let ended: Call | undefined
    while (this.needListener) {
      const calls = this.#listCalls()
      const mayArrive = now() - began < requestMs && work.describe(ended).some(({ _tag }) => _tag === "Idle")
      if (calls.length === 0 && !mayArrive) return
      if (calls.some(({ arrivedAt }) => arrivedAt <= began)) until = now() + pauseMs
      if (now() >= until) return this.#redirect()
      ended = await work.awaitSlowCall(pollMs)
    }
  }

  #isDependent({ isApp }: Pool, { hasEventLoop, startedAt }: Slot): boolean {
    return isApp && !hasEventLoop && startedAt < this.#redirectedAt
  }

  /** Includes the calls that are queued for such a server. */
  #listCalls(): ReadonlyArray<Call> {
    const { isLate, work } = this.#parts
    return work.listCalls().filter((call) => {
      const slot = call.pool.queue.has(call) ? call.pool.slots[0] : call.slot
      return slot !== undefined && this.#isDependent(call.pool, slot) && !isLate(call)
    })
  }

  /** Replaces the servers with instances whose `SHOAL_SERVER` is the local listener. A pool logs its failed starts. */
  async #redirect(): Promise<void> {
    const { dispatcher: { local, pools }, log, now } = this.#parts
    const url = local.env["SHOAL_LOCAL_SERVER"]
    if (url === undefined || this.#redirectedAt !== Infinity) return
    this.#redirectedAt = now()
    local.env = { ...local.env, SHOAL_SERVER: url }
    await Promise.all([...pools.values()].map(async (pool) => {
      for (const slot of pool.slots.filter((each) => this.#isDependent(pool, each))) {
        const fields = { function: pool.manifest.name }
        log({ level: "info", message: "replacing a busy server so that its last calls can reach the node", fields })
        await pool.replace(slot)
      }
    }))
  }
}
