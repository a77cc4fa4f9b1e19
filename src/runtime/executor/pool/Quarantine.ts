/** Remembers the versions that may have crashed their host, so that they get a dedicated one.
 *
 * Invariants: F2 (a version cannot keep crashing other functions), M5 (the table of suspects is bounded). */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as Bounded from "../../../os/Bounded.ts"
import type * as Clock from "../../../os/Clock.ts"

const MaxSuspects = 256
const QuarantineMs = 5 * 60_000

type Suspect = Pick<Executor.Instance, "inflight" | "version">

export class Quarantine {
  readonly #clock: Clock.Clock
  readonly #suspects = new Map<string, number>()

  constructor(clock: Clock.Clock) {
    this.#clock = clock
  }

  /** Blames the culprit if it is known, or else the instances that were running calls, or else all of them. */
  blame(affected: ReadonlyArray<Suspect>, culprit: Suspect | undefined): void {
    const busy = affected.filter(({ inflight }) => inflight > 0)
    const suspects = culprit !== undefined ? [culprit] : busy.length > 0 ? busy : affected
    for (const { version } of suspects) this.#suspect(version)
  }

  #suspect(version: string): void {
    Bounded.set(this.#suspects, version, this.#clock.now(), MaxSuspects)
  }

  has(version: string): boolean {
    const since = this.#suspects.get(version)
    if (since === undefined) return false
    if (this.#clock.now() - since < QuarantineMs) return true
    this.#suspects.delete(version)
    return false
  }
}
