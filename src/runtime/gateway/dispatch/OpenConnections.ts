/** Counts WebSockets and long-lived streams. Once open, they have their own limit instead of the concurrency limit.
 *
 * Invariants: M5 (connections are limited per version and per node). */
import * as OptionDefaults from "../../../contract/options/OptionDefaults.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Call, Pool } from "./Call.ts"
import type { CallLifecycle } from "./CallLifecycle.ts"

const defaultMax = OptionDefaults.connections.max
const maxPerNode = 20_000

export const limitOf = ({ options }: Link.Version): number => options?.connections?.max ?? defaultMax

export class OpenConnections {
  readonly #lifecycle: CallLifecycle
  readonly #open = new Set<Call>()
  #reserved = 0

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

  /** Turns a reserved call into an open connection. */
  open(call: Call, now: number): void {
    call.connection = "open"
    this.#open.add(call)
    call.body?.commit()
    if (call.report !== undefined) call.report.inflight--
    call.report = undefined
    call.yieldSlot(now)
  }

  remove(call: Call): void {
    this.#reserved--
    call.pool.connections--
    this.#open.delete(call)
  }

  /** Visits each open connection; the visitor may remove the one it is given. */
  forEach(visit: (call: Call) => void): void {
    for (const call of this.#open) visit(call)
  }

  /** Closes the connections to a version's local instances. */
  closeLocal(pool: Pool): void {
    for (const call of this.#open) {
      if (call.pool === pool && call.slot !== undefined) this.#lifecycle.fail(call, "draining")
    }
  }
}
