/** Graceful leave: flushes this member's broadcasts, then gossips `Left` and sends it directly to a few members until
 * they ack it. The process may exit after `LeaveDone`, or rejoin with `Join`. PURE. */
import * as Core from "./Core.ts"
import * as Flush from "./Flush.ts"
import * as LocalMember from "./LocalMember.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import type * as Departure from "./state/Departure.ts"
import * as Sync from "./Sync.ts"

export const start = (core: Core.Core): void => {
  if (core.flush !== undefined || core.leaving !== undefined) return
  if (core.status === "left") return Core.notify(core, { _tag: "LeaveDone", acknowledged: 0 })
  Flush.start(core)
}

/** Announces the leave once the flush is over. */
export const checkFlush = (core: Core.Core, flush: Departure.Flush): void => {
  const outcome = Flush.outcome(core, flush)
  if (outcome === undefined) return

  Flush.end(core)
  LocalMember.leave(core)

  // The flush counts toward the timeout.
  const { leaveTimeout, probeTimeout } = core.params
  const until = Math.max(flush.startedAt + leaveTimeout, core.now + Math.min(probeTimeout, leaveTimeout))
  core.leaving = {
    ...outcome,
    acks: new Set(),
    needed: Math.min(core.params.leaveAcks, core.table.active),
    until,
    exchangeUntil: Math.min(until, core.now + probeTimeout)
  }

  const tellsAll = core.params.tellAll && core.table.active <= Outgoing.smallCluster
  notifyPeers(core, tellsAll ? core.table.active : 0)
  exchangeOnce(core)
}

/** Abandons either phase, because this member is joining again. */
export const cancel = (core: Core.Core): void => {
  Flush.end(core)
  core.leaving = undefined
}

/** Runs a final exchange so that at least one peer reliably learns that we left. */
const exchangeOnce = (core: Core.Core): void => {
  for (const row of Members.sample(core.table, core.random, 1)) {
    Sync.open(core, { purpose: "leave", address: Members.identity(core.table, row).address, argument: 0 })
  }
}

/** Sends `Left` to twice as many members as there are acks outstanding, or to `atLeast` members if that is more. Then
 * schedules a retry. */
const notifyPeers = (core: Core.Core, atLeast: number): void => {
  const { leaving } = core
  if (leaving === undefined) return

  const missing = leaving.needed - leaving.acks.size
  const count = missing > 0 ? Math.max(atLeast, 2 * missing) : 0
  const isSilent = (row: number): boolean => !leaving.acks.has(Members.identity(core.table, row).id)
  for (const row of Members.sample(core.table, core.random, count, isSilent)) {
    Outgoing.send(core, Members.identity(core.table, row).address, [Core.selfLeft(core)])
  }

  const again = Math.min(core.params.probeTimeout / 2, 100, leaving.until - core.now)
  Core.timer(core, Math.max(1, again), Core.Kind.leave)
}

export const onTimer = (core: Core.Core): void => notifyPeers(core, 0)

export const onAck = (core: Core.Core, bootId: number, from: Member.MemberId): void => {
  const { leaving } = core
  if (leaving === undefined || bootId !== core.self.bootId || Members.find(core.table, from) < 0) return
  leaving.acks.add(from)
}

/** Completes the leave once enough members have acked and the final exchange is done, or on timeout. */
export const check = (core: Core.Core, leaving: Departure.Leaving): void => {
  if (core.now < leaving.until) {
    if (leaving.acks.size < leaving.needed) return
    if (core.now < leaving.exchangeUntil && isExchanging(core)) return
  }

  core.leaving = undefined
  const { acks, unconfirmed } = leaving
  Core.notify(core, { _tag: "LeaveDone", acknowledged: acks.size, ...(unconfirmed && { unconfirmed }) })
}

const isExchanging = (core: Core.Core): boolean => {
  for (const { purpose } of core.streams.open.values()) if (purpose === "leave") return true
  return false
}
