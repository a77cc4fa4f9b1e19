/** Detects flapping members. A member that fails twice within two minutes is quarantined for one minute. If it fails
 * again during the quarantine or within two minutes after it ends, the next quarantine lasts twice as long, up to an
 * hour. Quarantine is advisory: `health` reports it, but the protocol ignores it. PURE.
 *
 * Invariants: M5 (at most 4,096 entries). */
import type * as Core from "./Core.ts"
import type * as Member from "./Member.ts"

const window = 120_000
const minQuarantine = 60_000
const maxQuarantine = 3_600_000
const maxEntries = 4096

/** A member that failed at least twice within two minutes. */
export interface Quarantined {
  readonly id: Member.MemberId
  /** The remaining quarantine time, in milliseconds. */
  readonly left: number
}

export const recordFailure = (core: Core.Core, id: Member.MemberId): void => {
  const { flaps, now } = core
  const known = flaps.get(id)
  flaps.delete(id) // reinsert to keep the map ordered by time

  if (known === undefined || now - Math.max(known.diedAt, known.until) > window) {
    for (const [oldest] of flaps) {
      if (flaps.size < maxEntries) break
      flaps.delete(oldest)
    }
    flaps.set(id, { diedAt: now, length: 0, until: -Infinity })
    return
  }

  known.diedAt = now
  known.length = known.length === 0 ? minQuarantine : Math.min(maxQuarantine, 2 * known.length)
  known.until = now + known.length
  flaps.set(id, known)
}

export const quarantined = (core: Core.Core): ReadonlyArray<Quarantined> => {
  const all: Array<Quarantined> = []
  for (const [id, { until }] of core.flaps) if (until > core.now) all.push({ id, left: until - core.now })
  return all
}

/** Removes expired entries. */
export const reap = (core: Core.Core): void => {
  for (const [id, { diedAt, until }] of core.flaps) {
    if (core.now - Math.max(diedAt, until) > window) core.flaps.delete(id)
  }
}
