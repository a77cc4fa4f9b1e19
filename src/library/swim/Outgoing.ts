/** Packs outgoing messages into datagrams, and fills the remaining space with gossip. PURE.
 *
 * Invariants: M6 (no datagram exceeds its budget; all but the pings of `DatagramSize` are assembled here). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as DatagramSize from "./DatagramSize.ts"
import * as Gossip from "./Gossip.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Params from "./Params.ts"

/** How many times to send each update. Large clusters lower this limit under packet loss, to offset the extra relay
 * traffic. */
export const transmitLimit = (core: Core.Core): number => {
  const { retransmit, tunedGossip } = core.params
  const size = Core.clusterSize(core)
  const isLowered = tunedGossip && retransmit > 3 && size > 300 && Awareness.isLossy(core.awareness)
  return Math.max(1, Params.transmitLimit(isLowered ? { ...core.params, retransmit: 3 } : core.params, size))
}

/** Fills the rest of a packet with gossip, reserving `broadcastShare` for broadcasts. Membership updates go first
 * because receivers reject broadcasts from unknown members. */
const piggyback = (core: Core.Core, messages: Array<Message.Message>, room: number, below: number): void => {
  // If no gossip tick is scheduled, there is nothing to send.
  if (!core.spread.isTickScheduled) return

  const limit = transmitLimit(core)
  const fill = { limit, below, now: core.now, into: messages }
  const share = Math.min(Math.floor(room * core.params.broadcastShare), core.broadcasts.bytes + core.urgent.bytes)
  const left = room - Gossip.fill(core.updates, { ...fill, room: room - share })
  if (share > 0) fillBroadcasts(core, { ...fill, room: left })
}

/** Above this queue size, each broadcast is gossiped fewer times. Members that miss a broadcast as a result request a
 * retransmission. */
const congestedBytes = 64 * 1024
const congestedLimit = 4

/** Adds user broadcasts to a packet, urgent ones first. */
const fillBroadcasts = (core: Core.Core, fill: Gossip.Fill): number => {
  const used = Gossip.fill(core.urgent, fill)
  const limit = core.broadcasts.bytes > congestedBytes ? Math.min(congestedLimit, fill.limit) : fill.limit
  return used + Gossip.fill(core.broadcasts, { ...fill, limit, room: fill.room - used })
}

export const broadcastsQueued = (core: Core.Core): number => Gossip.length(core.broadcasts) + Gossip.length(core.urgent)

const room = (core: Core.Core): number => DatagramSize.current(core) - core.overhead

/** A message cannot be split, so it may use the whole budget even after the size of datagrams has been lowered. */
const maxRoom = (core: Core.Core): number => core.params.datagramBudget - core.overhead

/** Packs messages into datagrams and sends all but the last, which is returned so that the caller can add to it. */
const pack = (core: Core.Core, to: Member.Address, messages: ReadonlyArray<Message.Message>) => {
  let packet: Array<Message.Message> = []
  let left = room(core)
  for (const message of messages) {
    const size = core.sizeOf(message)
    if (size > maxRoom(core)) {
      Core.reject(core, "oversized-message")
      continue
    }

    if (size > left && packet.length > 0) {
      core.out.push({ _tag: "Send", to, messages: packet })
      packet = []
      left = room(core)
    }

    packet.push(message)
    left -= size
  }
  return { packet, left }
}

/** Sends messages in as few datagrams as the budget allows and fills the last one with gossip. The gossip stays within
 * the safe size, so that it cannot cause the loss of a ping, an ack or a repair request. */
export const send = (core: Core.Core, to: Member.Address, messages: ReadonlyArray<Message.Message>): void => {
  const { left, packet } = pack(core, to, messages)
  const safeRoom = left - (DatagramSize.current(core) - DatagramSize.safe)
  if (safeRoom > 0) piggyback(core, packet, safeRoom, Infinity)
  if (packet.length > 0) core.out.push({ _tag: "Send", to, messages: packet })
}

/** Like `send`, but without piggybacked gossip. */
export const sendOnly = (core: Core.Core, to: Member.Address, messages: ReadonlyArray<Message.Message>): void => {
  const { packet } = pack(core, to, messages)
  if (packet.length > 0) core.out.push({ _tag: "Send", to, messages: packet })
}

/** Clusters up to this size send important updates directly to every member, since gossip occasionally misses a
 * member. */
export const smallCluster = 64

/** Sends a message to all members of a small cluster. */
export const sendToAll = (core: Core.Core, message: Message.Message): void => {
  if (!core.params.tellAll || core.table.active > smallCluster) return
  Members.forEach(core.table, (row) => {
    if (!Members.isActive(core.table, row)) return
    core.out.push({ _tag: "Send", to: Members.identity(core.table, row).address, messages: [message] })
  })
}

/** Sends a gossip-only packet. Returns false if there was nothing to send. */
export const sendGossip = (core: Core.Core, to: Member.Address, below: number): boolean => {
  const packet: Array<Message.Message> = []
  piggyback(core, packet, room(core), below)
  // An entry that exceeds the lowered size would otherwise never be sent.
  if (packet.length === 0 && room(core) < maxRoom(core)) piggyback(core, packet, maxRoom(core), below)
  if (packet.length === 0) return false

  core.out.push({ _tag: "Send", to, messages: packet })
  return true
}

/** Adds a message to the reply for the packet being processed. */
export const reply = (core: Core.Core, message: Message.Message): void => {
  core.outgoing.reply.push(message)
}

export const flushReply = (core: Core.Core, to: Member.Address): void => {
  if (core.outgoing.reply.length === 0) return

  send(core, to, core.outgoing.reply)
  discardReply(core)
}

export const discardReply = (core: Core.Core): void => {
  core.outgoing.reply.length = 0
}

const maxAnswered = 4096

/** Limits responses to one per second per address, to bound the traffic that unknown or dead peers can trigger. */
export const mayRespond = ({ now, outgoing: { answeredAt } }: Core.Core, to: Member.Address): boolean => {
  const key = `${to.host}:${to.port}`
  if (now - (answeredAt.get(key) ?? -Infinity) < 1000) return false

  // Reinsert the address, so that the first entry is always the oldest.
  answeredAt.delete(key)
  answeredAt.set(key, now)
  if (answeredAt.size > maxAnswered) answeredAt.delete(answeredAt.keys().next().value ?? key)
  return true
}
