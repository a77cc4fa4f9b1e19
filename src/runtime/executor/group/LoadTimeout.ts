/** Chooses the timeout for a bundle's top-level code. `node:vm` counts wall time, so the timeout grows while the process
 * is short of CPU time. PURE. */
import { evaluateMs, stallMs } from "./StallDetector.ts"

export const maxMs = 120_000
/** How long a measured shortage is expected to last. */
const validMs = 60_000

export interface Expiry {
  readonly now: number
  readonly elapsedMs: number
  readonly starvedMs: number
}

export class LoadTimeout {
  #extended: { readonly ms: number; readonly until: number } | undefined

  at(now: number): number {
    return this.#extended !== undefined && now < this.#extended.until ? this.#extended.ms : evaluateMs
  }

  /** Finds the cause of a timeout. */
  expire({ elapsedMs, now, starvedMs }: Expiry): "blocked" | "starved" {
    const ranMs = Math.max(1, elapsedMs - starvedMs)
    if (ranMs >= stallMs) return "blocked"
    this.#extended = { ms: Math.min(maxMs, Math.ceil(evaluateMs * elapsedMs / ranMs)), until: now + validMs }
    return "starved"
  }
}
