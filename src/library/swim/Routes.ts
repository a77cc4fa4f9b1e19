/** Tracks peers that do not respond to direct pings, and whether they are reachable through relays or streams. Used
 * only for diagnostics. PURE.
 *
 * Invariants: M5 (at most one entry per member). */
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type { Probe } from "./state/ProbeState.ts"

/** An active peer that did not respond to the last direct ping. */
export interface Route {
  readonly id: Member.MemberId
  /** Consecutive probes without a direct ack. */
  readonly failed: number
  /** Whether a relay reached the peer. */
  readonly relayed: boolean
  /** Whether the peer responded over a stream. If so, only datagrams are being lost. */
  readonly stream: boolean
  /** Milliseconds since the first failed probe. */
  readonly lasted: number
}

/** After this many consecutive failures, datagrams to a peer are assumed to be blocked rather than randomly lost. */
const blockedAfter = 6

const report = (core: Core.Core, row: number, back: boolean): void =>
  Core.notify(core, { _tag: "DatagramsLost", member: Members.member(core.table, row), back })

/** Records the result of a regular probe. */
export const record = (core: Core.Core, probe: Probe): void => {
  if (probe.direct && core.routes.size === 0) return
  if (!Members.has(core.table, probe.row)) return

  const { id } = Members.identity(core.table, probe.row)
  const known = core.routes.get(id)
  if (probe.direct || probe.late) {
    if (known?.reported === true) report(core, probe.row, true)
    core.routes.delete(id)
    return
  }

  const entry = known ?? { failed: 0, relayed: false, stream: false, since: probe.sentAt, reported: false }
  entry.failed++
  entry.relayed = probe.relayed
  entry.stream = probe.streamed
  if (known === undefined) core.routes.set(id, entry)

  if (entry.reported || !entry.stream || entry.failed < blockedAfter) return
  entry.reported = true
  report(core, probe.row, false)
}

/** Lists the active peers that are not responding to direct pings. */
export const all = (core: Core.Core): ReadonlyArray<Route> => {
  const routes: Array<Route> = []
  for (const [id, { failed, relayed, since, stream }] of core.routes) {
    const row = Members.find(core.table, id)
    if (row >= 0 && Members.isActive(core.table, row)) {
      routes.push({ id, failed, relayed, stream, lasted: core.now - since })
    }
  }
  return routes
}

/** Removes the entries of inactive members. */
export const reap = (core: Core.Core): void => {
  for (const id of core.routes.keys()) {
    const row = Members.find(core.table, id)
    if (row < 0 || !Members.isActive(core.table, row)) core.routes.delete(id)
  }
}
