/** Checks the invariants that `swim/Core` and the records in `swim/state` state beside their fields. Each check returns the
 * first one that is broken. PURE. */
import * as Core from "../../library/swim/Core.ts"
import * as Gossip from "../../library/swim/Gossip.ts"
import * as Judge from "../../library/swim/Judge.ts"
import * as Members from "../../library/swim/Members.ts"
import * as SyncState from "../../library/swim/state/SyncState.ts"
import * as Timers from "../../library/swim/Timers.ts"

type Check = (core: Core.Core) => string | undefined

/** A larger table has only its size checked, or simulating a mass failure would take quadratic time. */
const maxScanned = 64

const schedule: Check = (core) => {
  const { earlyExchange, heal, seedCheck } = core.followUps
  if (core.wake !== Timers.first(core.timers)) return "has not asked to be woken for its earliest timer"
  if (earlyExchange || seedCheck || heal !== undefined) return "has left a follow-up undone"
  if (Judge.hasPendingVerdicts(core) && !core.isJudgeScheduled) return "may wait for `Drained` forever"

  const hasGossip = core.table.active > 0 && Gossip.length(core.updates) > 0
  return hasGossip && !core.spread.isTickScheduled ? "has updates, but no gossip timer" : undefined
}

const localMember: Check = ({ flush, incarnation, leaving, standing, status }) => {
  if (standing.declaredDead >= incarnation) return "has not refuted its death"
  if (standing.hasLostName && standing.rival === undefined) return "has lost its name without a rival"
  if (flush !== undefined && status !== "alive") return "is flushing after it has left"
  return leaving !== undefined && status !== "left" ? "is announcing a leave while it is alive" : undefined
}

const probes: Check = ({ probing: { current, overdue, running } }) => {
  if (current !== undefined && running.get(current.seq) !== current) return "has lost its current probe"
  if (overdue.some((probe) => running.get(probe.seq) !== probe)) return "has lost an overdue probe"

  for (const { acked, direct, late, nacks, relayed, relays, streamed } of running.values()) {
    if (acked !== (direct || late || relayed || streamed)) return "has a probe that disagrees with its acks"
    if (nacks > relays.length) return "has more nacks than relays"
  }
  return undefined
}

const suspicions: Check = ({ suspicions: { byRow, undialed }, table }) => {
  if (undialed.length > 0) return "has not checked a peer's verdict"
  if (byRow.size !== table.counts[1]) return `has ${byRow.size} suspicions for ${table.counts[1]} suspects`
  if (byRow.size > maxScanned) return undefined

  for (const { accusers, bootId, incarnation, needed, row } of byRow.values()) {
    const isCurrent = Members.status(table, row) === "suspect" && Members.identity(table, row).bootId === bootId &&
      Members.incarnation(table, row) === incarnation
    if (!isCurrent) return "has a suspicion that disagrees with its table"
    if (accusers.length < 1 || accusers.length > needed + 1) return `has a suspicion with ${accusers.length} accusers`
  }
  return undefined
}

const rollCalls: Check = ({ rollCalls: { current, leaders, unchecked }, self }) => {
  if (unchecked.size > 0) return "has not probed a peer that failed a call"
  if (current?.needed.length === 0) return "holds a roll call for no peer"

  for (const { bootId } of leaders.values()) if (bootId === self.bootId) return "follows itself"
  return undefined
}

const messages: Check = ({ burst, direct, itemSum, items, repairs }) => {
  if (repairs.answersLeft < 0) return "has answered too many repair requests"
  if ((burst.bytes === 0) !== (burst.queue.length === 0)) return "has miscounted its burst"

  for (const { next, waiting } of direct.outboxes.values()) {
    if (next > direct.nextSeq) return "may reuse a message's sequence number"
    if (waiting.size > 0 && !direct.isScheduled) return "will not retransmit a message"
  }
  for (const { held, next } of direct.inboxes.values()) if (held.has(next)) return "holds back a message that is due"

  let sum = 0
  for (const item of items.values()) sum = (sum + Core.itemHash(item)) >>> 0
  return sum === itemSum ? undefined : "has a wrong hash of its items"
}

const streams: Check = ({ joining: { seeds }, streams: { open } }) => {
  let attempts = 0
  for (const stream of open.values()) {
    if (stream.initiator === (stream.purpose === "accepted")) return "has a stream in the wrong direction"
    if (!SyncState.isToSeed(stream) || stream.reported) continue

    if (seeds[stream.argument]?.busy !== true) return "is contacting a seed that is not marked as busy"
    attempts++
  }

  for (const { busy } of seeds) if (busy) attempts--
  return attempts === 0 ? undefined : "has a busy seed without exactly one stream"
}

const recovery: Check = ({ newcomers, recovery: { pushPullAt, tableVersion }, table }) => {
  if (pushPullAt === Infinity) return "has no state exchange planned"
  if (tableVersion > table.version) return "is ahead of its own table"

  const { admitted, announced, isScheduled, repeated } = newcomers
  if (repeated > announced || announced > admitted) return "has announced more newcomers than it admitted"
  return isScheduled === repeated < admitted ? undefined : "has no timer for its newcomers, or a needless one"
}

const checks: ReadonlyArray<Check> = [schedule, localMember, probes, suspicions, rollCalls, messages, streams, recovery]

/** Call after a step. The result completes a sentence about the member. */
export const findViolation: Check = (core) => {
  for (const check of checks) {
    const violation = check(core)
    if (violation !== undefined) return violation
  }
  return undefined
}
