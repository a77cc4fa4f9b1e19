/** Empties the instances of a function that must stop before its next instance starts.
 *
 * Visitors wait from the moment that the old instance stops taking calls, so it keeps serving while any slow call is in
 * progress. Once there is none, new calls are held back briefly, and are let in again if the rest do not finish either.
 * Subscriptions never finish, so they are closed, and their clients reconnect. */
import * as Executor from "../../../contract/protocol/Executor.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import type { Call } from "../dispatch/Call.ts"
import type { CallLifecycle } from "../dispatch/CallLifecycle.ts"
import type { Owner } from "./InstancePool.ts"

const pollMs = 20
/** A call that has run this long is slow. It is also how long new calls are held back for one that is not. */
const slowMs = 1000
/** How long the last calls get if there never was a quiet moment. */
const lastChanceMs = 3000

export interface Options extends Clock.Clock {
  readonly log: Owner<Call>["log"]
}

export class Cutover {
  /** Whether new calls may go to the old instances. */
  isServing = true
  readonly #isAffected: (manifest: Link.Version) => boolean
  readonly #options: Options
  readonly #lifecycle: CallLifecycle

  /** `isAffected` selects the versions whose instances stop. */
  constructor(isAffected: (manifest: Link.Version) => boolean, options: Options, lifecycle: CallLifecycle) {
    this.#isAffected = isAffected
    this.#options = options
    this.#lifecycle = lifecycle
  }

  /** Resolves once new calls are held back, and the others have finished or had their last chance. It stops looking for
   * a quiet moment after `withinMs`, or once `isUrgent`. */
  async awaitQuiet(withinMs: number, isUrgent: () => boolean): Promise<void> {
    const { now } = this.#options
    for (const deadline = now() + withinMs; now() < deadline && !isUrgent();) {
      if (this.#listFinite().every(({ startedAt }) => now() - startedAt < slowMs)) {
        if (await this.#holdBack(slowMs)) return
        this.isServing = true
        await Clock.sleep(this.#options, slowMs / 2) // The calls that were held back retry within this time.
      } else await Clock.sleep(this.#options, pollMs)
    }
    await this.#holdBack(lastChanceMs)
  }

  #holdBack(withinMs: number): Promise<boolean> {
    this.isServing = false
    return Clock.poll(this.#options, () => this.#listFinite().length === 0, { everyMs: pollMs, withinMs })
  }

  /** Closes the WebSockets, the long-lived streams and the subscriptions to events. */
  closeStreams(): void {
    this.#lifecycle.connections.forEach((call) => this.#isLocal(call) && this.#lifecycle.fail(call, "draining"))
    this.#lifecycle.calls.forEach((call) =>
      this.#isLocal(call) && call.isSubscription && this.#lifecycle.fail(call, "draining")
    )
  }

  /** Ends the remaining calls, and returns their number. Those that are safe to repeat go to the next instance. */
  endCalls(): number {
    const calls = this.#listFinite()
    for (const call of calls) {
      const { info: { callId }, pool: { manifest: { name, version } }, replayable } = call
      if (!call.replied && call.dispatchState.idempotent && replayable) {
        call.upstream?.cancel()
        this.#lifecycle.release(call)
        this.#lifecycle.step(call, { _tag: "InstanceLost", replayable })
        continue
      }
      const cause = "the call was cut off because the next instance needs the volume; " +
        "if the app can share its files, deploy it with --instances 2"
      this.#options.log("warn", Executor.logged.failure, { function: name, version, callId, cause })
      this.#lifecycle.fail(call, "draining", { message: "the app is restarting", begun: true })
    }
    return calls.length
  }

  #isLocal({ pool: { manifest }, slot }: Call): boolean {
    return slot !== undefined && this.#isAffected(manifest)
  }

  #listFinite(): ReadonlyArray<Call> {
    const found: Array<Call> = []
    this.#lifecycle.calls.forEach((call) => this.#isLocal(call) && !call.isSubscription && found.push(call))
    return found
  }
}
