/** Sends a burst of broadcasts directly to every member of a small cluster, in full packets. PURE.
 *
 * Gossip delivers each broadcast to each member several times, which keeps all of them busy during a burst. Here, each
 * member receives one copy and does not forward it. Lost packets are repaired like any other gap.
 *
 * Invariants: M5 (`Broadcasts` bounds the queue, and each round sends about twice `eagerBudget` packets). */
import * as Age from "./Age.ts"
import * as Core from "./Core.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"

const roundsPerInterval = 4

const recent = ({ burst, now, params }: Core.Core): number =>
  Math.max(0, burst.count - (now - burst.countedAt) * params.eagerBudget / params.gossipInterval)

/** Counts a broadcast that this member has published. */
export const count = (core: Core.Core): void => {
  core.burst.count = Math.min(2 * core.params.eagerBudget, recent(core) + 1)
  core.burst.countedAt = core.now
}

/** Whether a new local broadcast is part of a burst. A burst begins when more than `eagerBudget` broadcasts are
 * published within one gossip interval, and ends when they slow down and the backlog is gone. */
export const includes = (core: Core.Core, { key, lane }: Message.Broadcast): boolean => {
  const { burst, params, table } = core
  // In a larger cluster, the sender would send many more copies than it does with gossip.
  const isSmall = table.active > 0 && table.active <= 2 * Outgoing.transmitLimit(core)
  const isEligible = params.tellAll && params.eagerDelay > 0 && lane === 0 && key === ""
  return isSmall && isEligible && (burst.queue.length > 0 || recent(core) >= params.eagerBudget)
}

export const add = (core: Core.Core, message: Message.Broadcast): void => {
  const { burst, now, params } = core
  burst.bytes += core.sizeOf(message)
  burst.queue.push({ message, at: now })

  const hasTimer = burst.queue.length > 1
  if (!hasTimer) Core.timer(core, Math.max(params.eagerDelay, burst.nextAt - now), Core.Kind.burst)
}

/** Sends the next round. */
export const onTimer = (core: Core.Core): void => {
  const { burst, now, params, table } = core
  const messages: Array<Message.Message> = []
  const packets = Math.max(1, Math.floor(2 * params.eagerBudget / Math.max(params.gossipFanout, table.active)))
  let room = packets * (params.datagramBudget - core.overhead)

  for (const { at, message } of burst.queue) {
    const size = core.sizeOf(message)
    room -= size + core.spread.ageBytes
    if (room < 0 && messages.length > 0) break
    burst.bytes -= size
    messages.push(Age.raise(message, now - at))
  }

  burst.queue.splice(0, messages.length)
  burst.nextAt = now + params.gossipInterval / roundsPerInterval
  if (burst.queue.length > 0) Core.timer(core, burst.nextAt - now, Core.Kind.burst)

  Members.forEach(table, (row) => {
    if (Members.isActive(table, row)) Outgoing.sendOnly(core, Members.identity(table, row).address, messages)
  })
}
