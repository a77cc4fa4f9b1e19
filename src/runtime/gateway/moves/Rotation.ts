/** Replaces a pool's instances after one of its secrets has changed.
 *
 * By default, the old instances stop taking calls within `overlapMs`, even if their successors are not ready or fail to
 * start. In a gradual rotation, they keep serving until a successor is ready.
 *
 * Invariants: F3, M5 (retries back off, and end with the old instances). */
import * as Clock from "../../../library/os/Clock.ts"
import * as Volume from "../../../platform/functions/protocol/Volume.ts"
import type { Pool } from "../dispatch/Call.ts"
import type { Slot } from "../dispatch/Slot.ts"
import type { Change } from "../secrets/SecretInjector.ts"
import type { Options, Warmer } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const overlapMs = 1500
const minRetryMs = 5000
const maxRetryMs = 300_000

export const run = async (options: Options, warmer: Warmer, pool: Pool, change: Change): Promise<void> => {
  const old = pool.slots.filter(({ use }) => change.isNewValue || use === "outdated")
  const instances = old.filter(({ use }) => use !== "surplus").length
  const retire = (slots: ReadonlyArray<Slot>): void => {
    for (const slot of slots) if (slot.use !== "withdrawn") void pool.retire(slot, "replaced")
  }
  if (change.isNewValue) pool.resetBackoff() // The new value may fix a failing start.
  if (old.length === 0) return
  const isServing = (): boolean => old.some(({ use }) => use !== "withdrawn")
  for (const slot of old) slot.changeUse("outdated")
  retire(old.filter(({ use }) => use === "surplus"))
  if (pool.isSingle) return replaceSingle(options, pool, () => retire(old))
  if (!change.isGradual) options.setTimer(overlapMs, () => retire(old), { ref: false })
  for (let retryMs = minRetryMs;; retryMs = Math.min(2 * retryMs, maxRetryMs)) {
    const history = WarmSet.historyOf(pool, options.now())
    const outcome = await warmer.warm({ manifest: pool.manifest, instances, reason: "rotation", history })
    if (outcome === "warm" || outcome === "skipped") return retire(old)
    if (!change.isGradual || !isServing()) return
    const { name, version } = pool.manifest
    const cause = outcome === "failed" ? "its successor did not start" : "the node has no room for its successor"
    options.dispatcher.local.log("warn", "an instance still uses the previous value of a secret", {
      function: name,
      version,
      cause
    })
    await Clock.sleep(options, retryMs, { ref: false })
    if (!isServing()) return
  }
}

/** A single instance cannot overlap with its successor. `VolumeGate` withdraws the user of a volume as soon as that
 * holds up no visitor. */
const replaceSingle = async (options: Options, pool: Pool, retire: () => void): Promise<void> => {
  const { manifest } = pool
  const started = pool.stage === "removed" || pool.isStandby ? undefined : pool.start()
  if (Volume.isExclusive(manifest)) {
    await Promise.race([started, Clock.sleep(options, manifest.limits.timeoutMs, { ref: false })])
  }
  retire()
}
