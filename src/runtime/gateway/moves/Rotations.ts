/** Replaces instances after one of their secrets has changed.
 *
 * By default, the old instances stop taking calls within `overlapMs`, even if their successors are not ready or fail to
 * start. In a gradual rotation, they keep serving until a successor is ready. A version's gradual rotation is
 * unfinished until it has started with the new value, because only that shows that the old one can be revoked.
 *
 * Invariants: F3 (replacing an instance drops no call), M5 (one entry per version in the catalog, and a limited
 * number of retries). */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Warm from "../../../contract/protocol/Warm.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import type { Pool } from "../dispatch/Call.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"
import type { Slot } from "../instances/Slot.ts"
import type { Change } from "../secrets/SecretInjector.ts"
import type { Options, Warmer } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const overlapMs = 1500
const minRetryMs = 5000
const maxRetryMs = 300_000
/** About a day. */
const maxRetries = 300
/** How long a success is reported, because the successor may soon stop for being idle. */
const successMs = 60_000

interface Rotation {
  readonly manifest: Link.Version
  readonly history: Warm.History
  readonly at: number
  readonly isGradual: boolean
}

const retire = (pool: Pool, slots: ReadonlyArray<Slot>): void => {
  for (const slot of slots) if (slot.use !== "withdrawn") void pool.retire(slot, "replaced")
}

export class Rotations {
  readonly #options: Options
  readonly #warmer: Warmer
  /** By version. */
  readonly #unfinished = new Map<string, Rotation>()
  /** When each function last finished a rotation, since the latest change. */
  readonly #succeeded = new Map<string, number>()

  constructor(options: Options, warmer: Warmer) {
    this.#options = options
    this.#warmer = warmer
  }

  /** Lists the versions that have lost their instances to a gradual rotation, and have not started since. */
  listUnstarted(): ReadonlyArray<{ readonly name: string; readonly version: string }> {
    return this.#listCold().filter(({ isGradual }) => isGradual).map(({ manifest: { name, version } }) => ({
      name,
      version
    }))
  }

  #listCold(): ReadonlyArray<Rotation> {
    const { functions, pools, stopped } = this.#options.dispatcher
    const cold = [...this.#unfinished.values()].filter(({ manifest }) =>
      (pools.get(manifest.version)?.slots.length ?? 0) === 0
    )
    return cold.filter(({ manifest }) => {
      const isWanted = FunctionIndex.stageOf(functions, manifest) === "current" && !stopped.has(manifest.name)
      if (!isWanted) this.#unfinished.delete(manifest.version)
      return isWanted
    })
  }

  /** Lists the functions that have recently started with the new value of a secret. */
  listRotated(): ReadonlyArray<string> {
    for (const [name, at] of this.#succeeded) if (this.#options.now() - at > successMs) this.#succeeded.delete(name)
    return [...this.#succeeded.keys()]
  }

  /** Whether a version shares a secret with one that has failed to start with its new value. An outdated instance that
   * stops might then have no successor. */
  isDoubtful(manifest: Link.Version): boolean {
    const secretsOf = ({ options }: Link.Version) => Object.values(options?.secrets ?? {})
    const own = secretsOf(manifest)
    return this.#unfinished.values().some(({ manifest: other }) =>
      this.#options.dispatcher.pools.get(other.version)?.hasFailedStart === true &&
      secretsOf(other).some((name) => own.includes(name))
    )
  }

  onChange(change: Change, isUser: (manifest: Link.Version) => boolean): void {
    const { dispatcher } = this.#options
    this.#succeeded.clear()
    // This value may be the right one for the versions that did not start with the last.
    const cold = this.#listCold().map(({ manifest }) => dispatcher.pool(manifest))
    const pools = new Set([...dispatcher.pools.values(), ...cold])
    for (const pool of pools) if (isUser(pool.manifest)) this.#begin(pool, change)
  }

  #begin(pool: Pool, { isGradual, isNewValue }: Change): void {
    const { now, setTimer } = this.#options
    const { manifest } = pool
    const old = pool.slots.filter(({ use }) => isNewValue || use === "outdated")
    const earlier = pool.slots.length === 0 ? this.#unfinished.get(manifest.version) : undefined
    if (isNewValue) pool.resetBackoff()
    if (isNewValue && pool.parked !== undefined) retire(pool, [pool.parked])
    if (old.length === 0 && earlier === undefined) return
    const rotation = { manifest, history: WarmSet.historyOf(pool, now()), at: now(), ...earlier, isGradual }
    this.#unfinished.set(manifest.version, rotation)
    for (const slot of old) slot.changeUse("outdated")
    const surplus = old.filter(({ use }) => use === "surplus")
    const serving = old.filter(({ use }) => use === "outdated")
    retire(pool, surplus)
    // `VolumeGate` withdraws the user of a volume when its successor begins to start, as soon as that holds up no visitor.
    const isExclusive = Versions.isExclusive(manifest)
    if (serving.length > 0 && (isExclusive || (pool.isSingle && !isGradual))) {
      void pool.start({ reason: "replacement" })
      if (isExclusive) setTimer(manifest.limits.timeoutMs, () => retire(pool, serving), { ref: false })
      else retire(pool, serving)
    } else if (!isGradual) setTimer(overlapMs, () => retire(pool, serving), { ref: false })
    void this.#finish(rotation, serving)
  }

  async #finish(rotation: Rotation, old: ReadonlyArray<Slot>): Promise<void> {
    const { dispatcher, now } = this.#options
    const { at, isGradual, manifest, manifest: { name, version } } = rotation
    for (let retries = 0; this.#unfinished.get(version) === rotation; retries++) {
      const pool = dispatcher.pool(manifest)
      // A gradual rotation has to try the new value, even if the function's idle timeout has passed in the meantime.
      const history = pool.slots.length > 0
        ? WarmSet.historyOf(pool, now())
        : Warm.age(rotation.history, isGradual ? 0 : now() - at)
      const outcome = await this.#warmer.warm({ manifest, instances: old.length || 1, reason: "rotation", history })
      if (outcome === "warm" || outcome === "skipped") {
        const isLatest = this.#unfinished.get(version) === rotation
        if (isLatest) this.#unfinished.delete(version)
        if (isLatest && outcome === "warm") this.#succeeded.set(name, now())
        return retire(pool, old)
      }
      if (!isGradual || retries === maxRetries || this.#warmer.isClosed) return
      dispatcher.local.log("warn", "a function has not started with the new value of a secret", {
        function: name,
        version,
        cause: outcome === "failed" ? "its start failed" : "the node has no room for it"
      })
      await Clock.sleep(this.#options, Math.min(minRetryMs * 2 ** retries, maxRetryMs), { ref: false })
    }
  }
}
