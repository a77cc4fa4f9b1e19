/** Replaces a pool's instances after one of its secrets has changed.
 *
 * By default, the old instances stop taking calls within `overlapMs`, even if their successors are not ready or fail to
 * start. In a gradual rotation, they keep serving until a successor is ready.
 *
 * Invariants: F3, M5 (retries back off, and end with the old instances). */
import * as Clock from "../../../library/os/Clock.ts"
import * as Volume from "../../../platform/functions/protocol/Volume.ts"
import * as Warm from "../../../platform/functions/protocol/Warm.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { Slot } from "../dispatch/Slot.ts"
import type { Change } from "../secrets/SecretInjector.ts"
import type { Options, Warmer } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const overlapMs = 1500
const minRetryMs = 5000
const maxRetryMs = 300_000

const retire = (pool: Pool, slots: ReadonlyArray<Slot>): void => {
  for (const slot of slots) if (slot.use !== "withdrawn") void pool.retire(slot, "replaced")
}

export class Rotations {
  readonly #options: Options
  readonly #warmer: Warmer
  /** The pools whose successors have not started. Their next value may be the right one. */
  readonly #failed = new WeakMap<Pool, { readonly history: Warm.History; readonly at: number }>()

  constructor(options: Options, warmer: Warmer) {
    this.#options = options
    this.#warmer = warmer
  }

  async run(pool: Pool, { isGradual, isNewValue }: Change): Promise<void> {
    const { now, setTimer } = this.#options
    const old = pool.slots.filter(({ use }) => isNewValue || use === "outdated")
    const instances = old.filter(({ use }) => use !== "surplus").length
    const isServing = (): boolean => old.some(({ use }) => use !== "withdrawn")
    if (isNewValue) pool.resetBackoff() // The new value may fix a failing start.
    if (old.length === 0) return this.#retryFailed(pool)
    for (const slot of old) slot.changeUse("outdated")
    retire(pool, old.filter(({ use }) => use === "surplus"))
    if (pool.isSingle) return this.#replaceSingle(pool, old)
    if (!isGradual) setTimer(overlapMs, () => retire(pool, old), { ref: false })
    for (let retryMs = minRetryMs; isServing(); retryMs = Math.min(2 * retryMs, maxRetryMs)) {
      const outcome = await this.#warm(pool, instances, WarmSet.historyOf(pool, now()))
      if (outcome === "warm" || outcome === "skipped") return retire(pool, old)
      if (!isGradual || !isServing()) return
      this.#options.dispatcher.local.log("warn", "an instance still uses the previous value of a secret", {
        function: pool.manifest.name,
        version: pool.manifest.version,
        cause: outcome === "failed" ? "its successor did not start" : "the node has no room for its successor"
      })
      await Clock.sleep(this.#options, retryMs, { ref: false })
    }
  }

  async #warm(pool: Pool, instances: number, history: Warm.History): Promise<Warm.Outcome> {
    const at = this.#options.now()
    const outcome = await this.#warmer.warm({ manifest: pool.manifest, instances, reason: "rotation", history })
    if (outcome === "failed") this.#failed.set(pool, { history, at })
    else this.#failed.delete(pool)
    return outcome
  }

  async #retryFailed(pool: Pool): Promise<void> {
    const failed = this.#failed.get(pool)
    if (failed !== undefined) await this.#warm(pool, 1, Warm.age(failed.history, this.#options.now() - failed.at))
  }

  /** A single instance takes no more calls once its successor is starting. `VolumeGate` withdraws the user of a volume as
   * soon as that holds up no visitor. */
  async #replaceSingle(pool: Pool, old: ReadonlyArray<Slot>): Promise<void> {
    const { manifest } = pool
    const started = pool.stage === "removed" || pool.isStandby ? undefined : pool.start()
    if (Volume.isExclusive(manifest)) {
      await Promise.race([started, Clock.sleep(this.#options, manifest.limits.timeoutMs, { ref: false })])
    }
    retire(pool, old)
  }
}
