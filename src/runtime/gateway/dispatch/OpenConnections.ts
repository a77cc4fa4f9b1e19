/** Tracks WebSockets and long-lived streams. Once open, they stop counting as calls: they have their own limit, and an
 * idle timeout replaces their deadline.
 *
 * Invariants: M5 (connections are limited per version and per node, and each has an idle timeout). */
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import type { Call, Pool } from "./Call.ts"
import type { CallLifecycle } from "./CallLifecycle.ts"
import * as FunctionIndex from "./FunctionIndex.ts"

const defaults = { max: 10_000, idleMs: 600_000, drainMs: 30_000 }
const maxPerNode = 20_000
const sweepMs = 500

export const limitOf = ({ options }: Link.Version): number => options?.connections?.max ?? defaults.max

/** Returns the drain timeout. It defaults to 0 for a single instance, so that clients are never split across
 * versions. */
const drainMsOf = ({ isSingle, manifest }: Pool): number =>
  manifest.options?.connections?.drainMs ?? (isSingle ? 0 : defaults.drainMs)

interface Activity {
  bytes: number
  activeAt: number
  /** When draining ends, or Infinity if the connection is not draining. */
  closeAt: number
}

export class OpenConnections {
  readonly #lifecycle: CallLifecycle
  readonly #open = new Map<Call, Activity>()
  #reserved = 0
  #sweptAt = 0

  constructor(lifecycle: CallLifecycle) {
    this.#lifecycle = lifecycle
  }

  get size(): number {
    return this.#open.size
  }

  /** Counts a call toward the connection limits. Returns false if a limit has been reached. */
  reserve(call: Call): boolean {
    const { pool } = call
    if (this.#reserved >= maxPerNode || pool.connections >= limitOf(pool.manifest)) return false
    this.#reserved++
    pool.connections++
    call.connection = "reserved"
    return true
  }

  /** Turns a reserved call into an open connection, which no longer counts toward the instance's concurrency limit. */
  open(call: Call, now: number): void {
    call.connection = "open"
    this.#open.set(call, { bytes: 0, activeAt: now, closeAt: Infinity })
    call.body?.commit()
    if (call.report !== undefined) call.report.inflight--
    call.report = undefined
    if (call.slot === undefined) return
    call.slot.connections++
    call.pool.release(call.slot, now)
  }

  remove(call: Call, now: number): void {
    this.#reserved--
    call.pool.connections--
    if (!this.#open.delete(call) || call.slot === undefined) return
    call.slot.connections--
    call.pool.usedAt = call.slot.idleSince = now
    call.slot = undefined
  }

  /** Closes the connections to a version's local instances. */
  closeLocal(pool: Pool): void {
    for (const call of this.#open.keys()) {
      if (call.pool === pool && call.slot !== undefined) this.#lifecycle.fail(call, "draining")
    }
  }

  /** Whether a call is holding up a node, a version or an instance that is being replaced. */
  readonly isDraining = ({ info, isFlushing, pool, slot }: Call): boolean =>
    this.#lifecycle.draining || pool.isStopped || slot?.outdated === true ||
    (info.entry && !isFlushing && !FunctionIndex.selects(this.#lifecycle.directory, pool.manifest, info.ref))

  /** Closes connections that are idle or have finished draining. */
  sweep(now: number): void {
    if (now - this.#sweptAt < sweepMs) return
    this.#sweptAt = now
    for (const [call, activity] of this.#open) {
      const { manifest } = call.pool
      const bytes = call.sentBytes + (call.body?.received ?? 0)
      if (bytes !== activity.bytes) activity.activeAt = now
      activity.bytes = bytes
      activity.closeAt = this.isDraining(call) ? Math.min(activity.closeAt, now + drainMsOf(call.pool)) : Infinity
      if (now >= activity.closeAt) this.#lifecycle.fail(call, "draining")
      else if (now - activity.activeAt >= (manifest.options?.connections?.idleMs ?? defaults.idleMs)) {
        this.#lifecycle.fail(call, "timeout")
      }
    }
  }
}
