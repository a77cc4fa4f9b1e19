/** Gossips user broadcasts and delivers them in order, without duplicates. PURE.
 *
 * Each sender numbers its broadcasts in two sequences, called lanes: normal and urgent. A member that detects a gap in
 * a lane requests the missing broadcasts with `Want`. Its requests alternate between a random peer and the original
 * sender. A lost broadcast at the end of a lane leaves no gap, so acks and state exchanges also report how far each
 * lane has advanced (its head). Broadcasts can be recovered until they are older than `broadcastAge`. A new member
 * starts at the current head of each lane. The peer that it joins may be behind, so it also checks each broadcast's age.
 *
 * Invariants: M5 (the queue, log and repair responses are bounded), M8 (no broadcast is lost, repeated or reordered
 * silently). */
import * as Age from "./Age.ts"
import * as Log from "./BroadcastLog.ts"
import * as Burst from "./Burst.ts"
import * as Core from "./Core.ts"
import * as Gossip from "./Gossip.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Prng from "./Prng.ts"
import * as Probe from "./Probe.ts"
import * as Spread from "./Spread.ts"

/** How many sequence numbers one repair request covers. */
export const window = 1024
/** The largest gap, in sequence numbers, for which retransmission is requested. */
const maxAhead = 65_536
/** Maximum datagrams per repair response. */
const maxResponsePackets = 12
/** Maximum repair responses per gossip interval. */
const maxResponses = 16
/** Maximum lanes under repair at once. */
const maxConcurrentRepairs = 4
const headsPerAck = 6
/** The minimum number of repair requests to send before giving up on a gap and skipping it. */
const minRepairAttempts = 8

/** How long after its publication a broadcast can still be delivered or reported. Lanes are kept for twice
 * `broadcastAge`, so a member that has forgotten a lane cannot receive its broadcasts again. */
const memory = (core: Core.Core): number => 1.5 * core.params.broadcastAge

const queueOf = (core: Core.Core, lane: number): Gossip.Gossip => lane === 0 ? core.broadcasts : core.urgent

/** A keyed broadcast replaces any queued broadcast with the same key. */
const queueKey = (message: Message.Broadcast): string =>
  message.key === ""
    ? `${message.seq}\u0000${message.bootId}\u0000${message.origin}`
    : `k\u0000${message.kind}\u0000${message.key}\u0000${message.bootId}\u0000${message.origin}`

export interface PublishOptions {
  readonly kind: string
  readonly key: string
  readonly payload: Uint8Array
  /** Urgent broadcasts are sent first and ordered separately. */
  readonly urgent?: boolean | undefined
  /** Keys of earlier broadcasts of the same kind that this one supersedes. */
  readonly invalidates?: ReadonlyArray<string> | undefined
}

/** Delivers a broadcast locally and gossips it. If the broadcast is too large or the queue is full, it is rejected
 * and nothing changes. */
export const publish = (core: Core.Core, options: PublishOptions): void => {
  if (core.status === "left" || core.flush !== undefined) return Core.reject(core, "left")

  const { bootId, id: origin } = core.self
  const at = { origin, bootId, lane: options.urgent === true ? 1 : 0 }
  const { key, kind, payload } = options
  const seq = Log.find(core.log, at)?.next ?? 0
  const plain: Message.Broadcast = { _tag: "Broadcast", ...at, seq, kind, key, payload }

  // The mark for a burst takes a little room, which a broadcast at the size limit does not have.
  const marked = Burst.includes(core, plain) ? { ...plain, toAll: true } : plain
  const message = Spread.isSendable(core, marked) ? marked : plain
  if (!Spread.isSendable(core, message)) return Core.reject(core, "oversized-broadcast")

  const lane = isBusy(core, at.lane, payload.length) ? undefined : Log.open(core.log, at)
  if (lane === undefined) return Core.reject(core, "broadcast-queue-full")

  for (const key of options.invalidates ?? []) invalidate(core, kind, key)
  Log.store(core.log, lane, message, core.now)
  Log.advanceHead(core.log, lane, message.seq, core.now)
  lane.next++
  lane.done = lane.next

  Burst.count(core)
  if (message.toAll === true) Burst.add(core, message)
  else if (core.table.active > 0) Spread.broadcast(core, queueOf(core, at.lane), queueKey(message), message)
  Core.notify(core, { _tag: "Delivered", broadcast: message })
}

/** Whether to reject a new local broadcast. Rejecting early keeps a quarter of the queue free for forwarding other
 * members' broadcasts. It also avoids evicting log entries that peers may still request. */
const isBusy = (core: Core.Core, lane: number, size: number): boolean => {
  if (core.table.active === 0) return false

  const { log } = core
  const queue = queueOf(core, lane)
  const queued = queue.bytes + (lane === 0 ? core.burst.bytes : 0)
  if (queued + size > 0.75 * queue.maxBytes) return true

  const isLogFull = log.bytes + size > 0.75 * log.maxBytes
  return isLogFull && Log.oldestAge(log, core.now) < 25 * core.params.gossipInterval
}

const invalidate = (core: Core.Core, kind: string, key: string): void => {
  const { bootId, id: origin } = core.self
  for (const number of [0, 1]) {
    const lane = Log.find(core.log, { origin, bootId, lane: number })
    const seq = lane?.keys.get(`${kind}\u0000${key}`)
    const message = seq === undefined ? undefined : lane?.entries.get(seq)
    if (lane === undefined || message === undefined) continue
    Gossip.remove(queueOf(core, number), queueKey(message))
    Log.supersede(lane, message.seq)
  }
}

/** The start time of a lane's sender, if that process is the current holder of its name. */
const startOf = ({ table }: Core.Core, at: Log.LaneId): number | undefined => {
  const row = Members.find(table, at.origin)
  const origin = row < 0 ? undefined : Members.identity(table, row)
  return origin?.bootId === at.bootId ? origin.startedAt : undefined
}

/** Finds or opens a lane, provided that its sender is a known member or that a peer knew it. Until we have a peer's
 * positions, the lane of an older sender begins at `start` instead of 0. */
const laneOf = (core: Core.Core, at: Message.Broadcast | Message.Have, start: number): Log.Lane | undefined => {
  const known = Log.find(core.log, at)
  if (known !== undefined) return known

  const startedAt = startOf(core, at) ?? (at._tag === "Have" ? at.startedAt : undefined)
  if (startedAt === undefined) {
    Core.reject(core, "unknown-origin")
    return undefined
  }

  const { joining, standing } = core
  const isNewer = standing.isAnnounced && Member.compareRun({ startedAt, bootId: at.bootId }, core.self) > 0
  const lane = Log.open(core.log, at, joining.hasJoined || joining.isSynced || isNewer ? 0 : start)
  if (lane === undefined) {
    Core.reject(core, "too-many-origins")
    return undefined
  }

  lane.startedAt = startedAt
  lane.newsAt = core.now
  lane.horizon = Math.max(core.createdAt, core.now - memory(core))
  // A member that started without a peer has been ready all along, so it may have been meant to receive these.
  if (lane.next > 0 && (joining.seeds.length === 0 || joining.isAlone)) Core.recordGap(core)
  return lane
}

export const receive = (core: Core.Core, received: Message.Broadcast): void => {
  if (received.origin === core.self.id) return

  // After a pause, the broadcast has also aged in our own socket.
  const { now, pause } = core
  const message = pause !== undefined && now <= pause.readBy
    ? Age.raise(received, Age.of(received) + now - pause.from)
    : received

  const { seq } = message
  const lane = laneOf(core, message, seq)
  if (lane === undefined) return

  if (seq >= lane.done && seq < lane.next) resume(core, lane)
  if (seq < lane.next || lane.entries.has(seq)) return
  if (seq >= lane.next + maxAhead && !trySkipAhead(core, lane, seq)) return

  Log.advanceHead(core.log, lane, seq, core.now)
  const superseded = Log.store(core.log, lane, message, core.now)
  if (superseded !== seq && message.toAll !== true) {
    Spread.broadcast(core, queueOf(core, lane.lane), queueKey(message), message)
  }
  deliver(core, lane)
}

/** Skips a very large gap, such as one caused by a long partition. A single sequence number could be forged, so the gap
 * is skipped only after two broadcasts with nearby sequence numbers have arrived. */
const trySkipAhead = (core: Core.Core, lane: Log.Lane, seq: number): boolean => {
  const { far } = lane
  lane.far = seq
  if (far < 0 || far === seq || Math.abs(far - seq) >= window) {
    Core.reject(core, "broadcast-too-far-ahead")
    return false
  }
  skipTo(core, lane, seq - window)
  return true
}

/** Undoes a skip. Called when a skipped broadcast turns up before any later broadcast has been delivered, which means
 * that the gap came from a peer reporting the wrong head. */
const resume = (core: Core.Core, lane: Log.Lane): void => {
  core.log.missed -= lane.next - lane.done
  lane.next = lane.done
  lane.head = Math.max(lane.next, lane.seen)
}

/** Passes a stored broadcast to the application, unless it predates this process or a later process of its sender has
 * been heard. An age is only an estimate, so withholding a broadcast always counts as a gap. */
const release = (core: Core.Core, lane: Log.Lane, seq: number): void => {
  const broadcast = lane.entries.get(seq)
  if (broadcast === undefined) return

  if (!lane.isSpeaking) {
    lane.startedAt = startOf(core, lane) ?? lane.startedAt
    const isOld = (lane.publishedAt.get(seq) ?? core.now) < lane.horizon
    if (isOld || !Log.trySpeak(core.log, lane)) {
      Core.recordGap(core)
      if (!isOld) core.log.missed++
      return
    }
  }
  Core.notify(core, { _tag: "Delivered", broadcast })
}

/** Delivers consecutive broadcasts and schedules a repair if a gap remains. */
const deliver = (core: Core.Core, lane: Log.Lane): void => {
  const before = lane.next
  while (lane.entries.has(lane.next)) release(core, lane, lane.next++)
  if (lane.next > before) lane.done = lane.next
  if (lane.next > before || lane.next >= lane.head) {
    lane.stuckAt = -1
    lane.asks = 0
  }

  if (lane.next >= lane.head) return
  if (lane.stuckAt < 0) lane.stuckAt = core.now
  scheduleRepair(core)
}

const scheduleRepair = (core: Core.Core): void => {
  if (core.repairs.isScheduled) return
  core.repairs.isScheduled = true
  Core.timer(core, Math.max(1, core.params.gossipInterval / 8), Core.Kind.repair)
}

/** Advances the lane to `to`, delivering the broadcasts we have and counting the rest as missed. */
const skipTo = (core: Core.Core, lane: Log.Lane, to: number): void => {
  let missed = 0
  for (let seq = lane.next; seq < to; seq++) {
    if (!lane.entries.has(seq)) missed++
    else {
      lane.done = seq + 1
      release(core, lane, seq)
    }
    // Nothing is stored this far ahead, so stop scanning.
    if (missed > maxAhead) {
      missed = to - lane.next
      break
    }
  }

  lane.next = Math.max(lane.next, to)
  lane.head = Math.max(lane.head, lane.next)
  lane.stuckAt = -1
  lane.asks = 0

  if (missed === 0) return
  core.log.missed += missed
  Core.recordGap(core)
  Core.reject(core, "broadcasts-missed")
}

/** Requests retransmission for gaps that gossip should have filled by now. */
export const onRepair = (core: Core.Core): void => {
  core.repairs.isScheduled = false
  let open = 0
  for (const lane of core.log.recent) {
    if (lane.next >= lane.head) continue
    open++
    if (open <= maxConcurrentRepairs) repairLane(core, lane)
  }

  // Rotate the list so that every lane is eventually repaired.
  const first = core.log.recent[0]
  if (open > maxConcurrentRepairs && first !== undefined) {
    core.log.recent.shift()
    core.log.recent.push(first)
  }
  if (open > 0) scheduleRepair(core)
}

const repairLane = (core: Core.Core, lane: Log.Lane): void => {
  const { broadcastAge, gossipInterval } = core.params
  const stuck = core.now - lane.stuckAt
  if (lane.stuckAt < 0 || stuck < gossipInterval / 2) return
  if (lane.askedAt >= 0 && core.now - lane.askedAt < gossipInterval * Math.min(5, 1 + lane.asks / 4)) return

  // Give up on a gap sooner if its sender is gone, because then probably no member can fill it.
  const origin = Members.findActive(core.table, { id: lane.origin, bootId: lane.bootId })
  const isOriginActive = origin >= 0
  const limit = isOriginActive ? broadcastAge / 4 : gossipInterval * 10
  if (lane.asks >= minRepairAttempts && stuck > limit) {
    let to = lane.head
    for (const seq of lane.entries.keys()) if (seq >= lane.next && seq < to) to = seq
    skipTo(core, lane, to)
    return deliver(core, lane)
  }

  const row = isOriginActive && lane.asks % 2 === 1 ? origin : Members.pickAlive(core.table, core.random)
  if (row < 0) return
  lane.asks++
  lane.askedAt = core.now
  Outgoing.send(core, Members.identity(core.table, row).address, [want(core, lane)])
}

const want = (core: Core.Core, lane: Log.Lane): Message.Want => {
  const have = new Uint8Array(Math.ceil(Math.min(window, lane.head - lane.next) / 8))
  for (const seq of lane.entries.keys()) {
    const bit = seq - lane.next
    if (bit >= 0 && bit < have.length * 8) have[bit >> 3] = (have[bit >> 3] ?? 0) | (1 << (bit & 7))
  }
  const { bootId, lane: number, origin } = lane
  return { _tag: "Want", from: core.self.id, origin, bootId, lane: number, low: lane.next, have }
}

const positionOf = (core: Core.Core, lane: Log.Lane): Message.Have => ({
  _tag: "Have",
  from: core.self.id,
  origin: lane.origin,
  bootId: lane.bootId,
  lane: lane.lane,
  low: lane.low,
  head: lane.seen,
  ...(isOver(core, lane) && { startedAt: lane.startedAt })
})

export const haveOf = (core: Core.Core, lane: Log.Lane): Message.Have => ({
  ...positionOf(core, lane),
  next: lane.next
})

/** Retransmits the requested broadcasts. Responds only to active members, at their advertised address. */
export const onWant = (core: Core.Core, message: Message.Want): void => {
  const row = Members.find(core.table, message.from)
  if (row < 0 || !Members.isActive(core.table, row)) return Core.reject(core, "want-from-stranger")
  const lane = Log.find(core.log, message)
  if (lane === undefined) return

  if (core.now >= core.repairs.refillAt) {
    core.repairs.answersLeft = maxResponses
    core.repairs.refillAt = core.now + core.params.gossipInterval
  }
  if (core.repairs.answersLeft <= 0) return
  core.repairs.answersLeft--

  const { have, low } = message
  const answer = retained(core, lane, low, Math.min(lane.head, low + have.length * 8), have)
  const messages = [...answer, haveOf(core, lane)]
  Outgoing.send(core, Members.identity(core.table, row).address, messages)
  Probe.checkPath(core, row, messages)
}

/** Returns as many of the broadcasts from `low` up to `until` as fit in one response, except those in the bit set
 * `have`. */
export const retained = (
  core: Core.Core,
  lane: Log.Lane,
  low: number,
  until: number,
  have?: Uint8Array
): ReadonlyArray<Message.Message> => {
  const answer: Array<Message.Message> = []
  let bytes = maxResponsePackets * (core.params.datagramBudget - core.overhead)
  for (let seq = low; seq < until && bytes > 0; seq++) {
    const bit = seq - low
    if (((have?.[bit >> 3] ?? 0) & (1 << (bit & 7))) !== 0 || !lane.entries.has(seq)) continue

    const stored = lane.entries.get(seq)
    const kept = stored === undefined
      ? skipFrom(lane, seq, until)
      : Age.raise(stored, core.now - (lane.publishedAt.get(seq) ?? core.now))
    answer.push(kept)
    bytes -= core.sizeOf(kept)
    if (kept._tag === "Skip") seq = kept.until - 1
  }
  return answer
}

/** Builds one `Skip` for the consecutive superseded broadcasts starting at `seq`. */
const skipFrom = (lane: Log.Lane, seq: number, limit: number): Message.Skip => {
  let until = seq + 1
  while (until < limit && lane.entries.has(until) && lane.entries.get(until) === undefined) until++
  return { _tag: "Skip", origin: lane.origin, bootId: lane.bootId, lane: lane.lane, seq, until }
}

export const onSkip = (core: Core.Core, message: Message.Skip): void => {
  const lane = Log.find(core.log, message)
  if (lane === undefined || message.until > message.seq + window) return
  for (let seq = Math.max(message.seq, lane.next); seq < Math.min(message.until, lane.head); seq++) {
    if (!lane.entries.has(seq)) Log.skip(core.log, lane, seq, core.now)
  }
  deliver(core, lane)
}

/** Handles a peer's report of which broadcasts it has. If the report comes from the original sender, skips any
 * broadcasts that the sender has already evicted. */
export const onHave = (core: Core.Core, message: Message.Have): void => {
  if (message.origin === core.self.id) return
  const lane = laneOf(core, message, message.head)
  if (lane === undefined) return
  lane.askedAt = -1

  // A peer's report is not enough evidence for a jump this large. See `trySkipAhead`.
  if (message.head > lane.next + maxAhead) return Core.reject(core, "broadcast-too-far-ahead")

  if (message.head > 0) Log.advanceHead(core.log, lane, message.head - 1, core.now)
  if (message.from === message.origin) {
    lane.head = Math.max(message.head, lane.seen, lane.next)
    if (message.low > lane.next) skipTo(core, lane, Math.min(message.low, lane.head))
  }
  deliver(core, lane)
}

/** Whether to keep reporting a lane if its sender is gone. Only members that received its broadcasts do so, and only for
 * a while. Otherwise members would keep recreating expired lanes from each other's reports. */
const isRemembered = (core: Core.Core, lane: Log.Lane): boolean => core.now - lane.storedAt < memory(core)

const nothing: ReadonlyArray<Message.Have> = []

/** Returns `Have` messages for a few recently active lanes, to send along with an ack. */
export const heads = (core: Core.Core): ReadonlyArray<Message.Have> => {
  const { recent } = core.log
  if (recent.length === 0) return nothing

  const messages: Array<Message.Have> = []
  const start = recent.length <= headsPerAck ? 0 : Prng.below(core.random, recent.length)
  for (let i = 0; i < Math.min(headsPerAck, recent.length); i++) {
    const lane = recent[(start + i) % recent.length]
    if (lane === undefined) continue
    const isNews = core.now - lane.newsAt < core.params.broadcastAge / 2
    if (isNews || (isRemembered(core, lane) && isOver(core, lane))) messages.push(haveOf(core, lane))
  }
  return messages
}

/** Lists the head of every lane for a state exchange. A new member starts delivery at these positions, and other
 * members use them to detect missed broadcasts. */
export const positions = (core: Core.Core): ReadonlyArray<Message.Have> => {
  const messages: Array<Message.Have> = []
  for (const lane of core.log.lanes.values()) {
    if (lane.seen > 0 && (isRemembered(core, lane) || !isOver(core, lane))) messages.push(positionOf(core, lane))
  }
  return messages
}

/** Removes expired broadcasts. Keeps the delivery position for a failed sender, which may return when a partition
 * heals. */
export const reap = (core: Core.Core): void =>
  Log.reap(core.log, core.now, (lane) => isOver(core, lane) && !mayReturn(core, lane))

const mayReturn = ({ table }: Core.Core, lane: Log.Lane): boolean => {
  const row = Members.find(table, lane.origin)
  return row >= 0 && Members.status(table, row) === "dead" && Members.identity(table, row).bootId === lane.bootId
}

/** Whether a lane's sender has failed, left or restarted. */
const isOver = (core: Core.Core, lane: Log.Lane): boolean => {
  if (lane.origin === core.self.id) return lane.bootId !== core.self.bootId
  return Members.findActive(core.table, { id: lane.origin, bootId: lane.bootId }) < 0
}
