/** Gives the canaries of an upgrade copies of the functions that they are meant to serve. A call runs on the baseline
 * until the copy is ready, so that no visitor waits for a canary's cold start.
 *
 * Invariants: M5 (each pool has one request at a time, and pauses after a refusal). */
import type * as Warm from "../../../contract/protocol/Warm.ts"
import type { Call, Pool } from "../dispatch/Call.ts"
import type { Options, Request } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const retryMs = 10_000

/** `calls` counts the calls that the copy would have served. */
type State = { readonly _tag: "Starting"; calls: number } | { readonly _tag: "Refused"; readonly at: number }

type Send = (to: string, request: Request) => Promise<Warm.Outcome>

export class CanaryCopies {
  readonly #options: Options
  readonly #send: Send
  readonly #states = new WeakMap<Pool, State>()

  constructor(options: Options, send: Send) {
    this.#options = options
    this.#send = send
  }

  /** Whether the canaries had no room for a version. Its calls then say nothing about either release. */
  isExcluded(pool: Pool): boolean {
    return this.#states.get(pool)?._tag === "Refused"
  }

  /** Records that the baseline has served a call that was meant for the canaries. */
  onMissed({ info: { canaries }, pool }: Call): void {
    const { dispatcher: { forwarder }, metrics, now } = this.#options
    const state = this.#states.get(pool)
    if (state?._tag === "Starting") return void state.calls++
    if (state !== undefined && now() - state.at < retryMs) return
    const node = forwarder.canaries?.config.isPromoted === false && pool.routing.coldCanary([])
    if (!node || pool.isPinned) return
    const starting: State = { _tag: "Starting", calls: 1 }
    this.#states.set(pool, starting)
    const history = WarmSet.historyOf(pool, now())
    void this.#send(node.id, { manifest: pool.manifest, instances: 1, reason: "canary", history }).then(
      (outcome) => {
        metrics.move("canary", outcome)
        if (outcome === "warm" || outcome === "failed") this.#states.delete(pool)
        else this.#states.set(pool, { _tag: "Refused", at: now() })
        if (outcome !== "failed" || canaries?.next === undefined) return
        for (let i = 0; i < starting.calls; i++) metrics.functions.count(canaries.next, 0, true)
      }
    )
  }
}
