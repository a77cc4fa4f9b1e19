/** Detects that a node keeps evicting functions that are then called again, and estimates the room that they need.
 * PURE.
 *
 * Invariants: M5 (at most `maxEvictions` are remembered). */
import type * as Link from "../../../contract/protocol/Link.ts"

const windowMs = 300_000
/** This many cold starts within `windowMs`, each caused by an eviction, are thrashing. */
const threshold = 5
const maxEvictions = 4096

export class Thrashing {
  /** Each function's latest eviction, oldest first. */
  readonly #evictions = new Map<string, { readonly at: number; readonly sizeMb: number; isCounted: boolean }>()
  readonly #coldStarts: Array<number> = []

  evicted(name: string, sizeMb: number, now: number): void {
    this.#evictions.delete(name)
    this.#evictions.set(name, { at: now, sizeMb, isCounted: false })
    for (const [oldest, { at }] of this.#evictions) {
      if (now - at < windowMs && this.#evictions.size <= maxEvictions) break
      this.#evictions.delete(oldest)
    }
  }

  /** Records that a call waited for a start. Returns true if an eviction caused it and the node is thrashing. */
  waited(name: string, now: number): boolean {
    const eviction = this.#evictions.get(name)
    if (eviction === undefined || eviction.isCounted || now - eviction.at >= windowMs) return false
    eviction.isCounted = true
    const starts = this.#coldStarts
    starts.push(now)
    while (now - (starts[0] ?? now) >= windowMs || starts.length > maxEvictions) starts.shift()
    return starts.length >= threshold
  }

  report(running: ReadonlySet<string>, now: number): Link.Thrashing {
    const cold = [...this.#evictions].filter(([name, { at }]) => now - at < windowMs && !running.has(name))
    return {
      coldStarts: this.#coldStarts.length,
      functions: cold.length,
      missingMb: Math.ceil(cold.reduce((sum, [, { sizeMb }]) => sum + sizeMb, 0))
    }
  }
}
