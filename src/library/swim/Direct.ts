/** Reliable, ordered messages to a single member. A message is retransmitted until it is acked. The send fails if the
 * recipient fails, leaves or restarts, or if `broadcastAge` elapses first. The sender is notified of the outcome.
 * Retransmissions also travel through another member, in case only the direct link is down. PURE.
 *
 * Invariants: M5 (the number of peers and of in-flight messages per peer are bounded). */
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import * as Runs from "./Runs.ts"
import * as Spread from "./Spread.ts"
import type { Inbox, Outbox } from "./state/DirectState.ts"

const maxWaiting = 256
const maxPeers = 4096

/** The message kind used to check whether a peer supports our compression algorithm. If it does not, the send fails
 * with "oversized". */
export const compressionProbe = "shoal/compression"

export interface SendOptions {
  readonly to: Member.MemberId
  /** Echoed in the `Sent` event. */
  readonly token: number
  readonly kind: string
  readonly payload: Uint8Array
}

export type Failure = "left" | "unknown-member" | "queue-full" | "oversized" | "member-gone" | "expired"

const complete = (core: Core.Core, token: number, error?: Failure): void =>
  Core.notify(core, error === undefined ? { _tag: "Sent", token } : { _tag: "Sent", token, error })

const target = (core: Core.Core, id: Member.MemberId): number => {
  const row = Members.find(core.table, id)
  return row >= 0 && Members.isActive(core.table, row) ? row : -1
}

export const send = (core: Core.Core, options: SendOptions): void => {
  const { kind, payload, to, token } = options
  if (core.status === "left") return complete(core, token, "left")
  if (to === core.self.id) {
    const message = create(core, to, { bootId: core.self.bootId, seq: 0, base: 0, kind, payload })
    Core.notify(core, { _tag: "Received", message })
    return complete(core, token)
  }

  const row = target(core, to)
  if (row < 0) return complete(core, token, "unknown-member")
  const { bootId } = Members.identity(core.table, row)

  const known = core.direct.outboxes.get(to)
  const current = known?.bootId === bootId ? known : undefined
  const seq = current?.next ?? core.direct.nextSeq
  const base = current === undefined ? seq : lowest(current)
  const message = create(core, to, { bootId, seq, base, kind, payload })
  if (!Spread.isSendable(core, message)) return complete(core, token, "oversized")

  const outbox = current ?? outboxFor(core, to, bootId)
  if (outbox === undefined || outbox.waiting.size >= maxWaiting) return complete(core, token, "queue-full")

  outbox.next++
  core.direct.nextSeq = Math.max(core.direct.nextSeq, outbox.next)
  outbox.waiting.set(message.seq, { message, token, since: core.now, sentAt: core.now })

  Outgoing.send(core, Members.identity(core.table, row).address, [message])
  if (core.routes.get(to)?.relayed === true) sendThroughRelay(core, row, [message])
  scheduleRetransmit(core)
}

/** Costs one datagram and no timer, for a sender that notices a loss by itself. */
export const sendOnce = (core: Core.Core, to: Member.Run, kind: string, payload: Uint8Array): void => {
  const row = Members.findActive(core.table, to)
  if (core.status === "left" || row < 0) return

  const message = { ...create(core, to.id, { bootId: to.bootId, seq: 0, base: 0, kind, payload }), once: true }
  Outgoing.sendOnly(core, Members.identity(core.table, row).address, [message])
}

const sendThroughRelay = (core: Core.Core, recipient: number, messages: ReadonlyArray<Message.Direct>): void => {
  const { routes, table } = core
  const accept = (row: number): boolean =>
    row !== recipient && Members.status(table, row) === "alive" && !routes.has(Members.identity(table, row).id)

  for (const row of Members.sample(table, core.random, Math.min(1, core.params.relays), accept)) {
    const relayed = messages.map((message) => ({ ...message, relay: true }))
    Outgoing.sendOnly(core, Members.identity(table, row).address, relayed)
  }
}

/** Forwards a message or an acknowledgment from one live member to another. */
const forward = (core: Core.Core, row: number, message: Message.Direct | Message.DirectAck): void => {
  if (row < 0 || !Members.isActive(core.table, row) || target(core, message.from) < 0) return
  Outgoing.sendOnly(core, Members.identity(core.table, row).address, [message])
}

/** Whether a message to the given member would fit in a datagram, even with the largest possible sequence number. */
export const fits = (core: Core.Core, to: Member.Run, kind: string, payload: Uint8Array): boolean =>
  Spread.isSendable(core, create(core, to.id, { bootId: to.bootId, seq: 2 ** 48, base: 2 ** 48, kind, payload }))

const create = (
  core: Core.Core,
  to: Member.MemberId,
  options: Pick<Message.Direct, "seq" | "base" | "kind" | "payload"> & { readonly bootId: number }
): Message.Direct => {
  const { base, bootId, kind, payload, seq } = options
  return { _tag: "Direct", from: core.self.id, bootId: core.self.bootId, to, toBoot: bootId, seq, base, kind, payload }
}

/** The lowest unacknowledged sequence number. Relies on the map's insertion order. */
const lowest = (outbox: Outbox): number => {
  for (const seq of outbox.waiting.keys()) return seq
  return outbox.next
}

/** Creates an outbox for a member. If the member has restarted, messages still addressed to its old process fail. */
const outboxFor = (core: Core.Core, to: Member.MemberId, bootId: number): Outbox | undefined => {
  const known = core.direct.outboxes.get(to)
  if (known !== undefined) abandon(core, known, "member-gone")
  else if (core.direct.outboxes.size >= maxPeers) return undefined

  // Start above any sequence number the recipient may have seen from us.
  const outbox: Outbox = { bootId, next: core.direct.nextSeq, waiting: new Map() }
  core.direct.outboxes.set(to, outbox)
  return outbox
}

const abandon = (core: Core.Core, outbox: Outbox, error: Failure): void => {
  for (const { token } of outbox.waiting.values()) complete(core, token, error)
  outbox.waiting.clear()
}

const scheduleRetransmit = (core: Core.Core): void => {
  if (core.direct.isScheduled) return
  core.direct.isScheduled = true
  Core.timer(core, core.params.probeTimeout / 4, Core.Kind.direct)
}

/** Retransmits unacknowledged messages. */
export const onTimer = (core: Core.Core): void => {
  core.direct.isScheduled = false
  let open = false
  for (const [to, outbox] of core.direct.outboxes) {
    if (outbox.waiting.size === 0) continue

    const row = Members.findActive(core.table, { id: to, bootId: outbox.bootId })
    if (row < 0) {
      abandon(core, outbox, "member-gone")
      continue
    }
    retransmit(core, outbox, row)
    if (outbox.waiting.size > 0) open = true
  }
  if (open) scheduleRetransmit(core)
}

const retransmit = (core: Core.Core, outbox: Outbox, row: number): void => {
  for (const [seq, waiting] of outbox.waiting) {
    if (core.now - waiting.since > core.params.broadcastAge) {
      outbox.waiting.delete(seq)
      complete(core, waiting.token, "expired")
    }
  }

  const again: Array<Message.Direct> = []
  const base = lowest(outbox)
  for (const waiting of outbox.waiting.values()) {
    if (core.now - waiting.sentAt < core.params.probeTimeout / 2) continue
    waiting.sentAt = core.now
    again.push(waiting.message.base === base ? waiting.message : { ...waiting.message, base })
  }

  if (again.length === 0) return
  Outgoing.send(core, Members.identity(core.table, row).address, again)
  sendThroughRelay(core, row, again)
  Probe.checkPath(core, row, again)
}

export const onAck = (core: Core.Core, message: Message.DirectAck): void => {
  if (message.bootId !== core.self.bootId) {
    // The recipient of a message that we forwarded acknowledges it to us.
    if (message.relayed !== true) {
      forward(core, Runs.find(core.table.identities.runs, message.bootId), { ...message, relayed: true })
    }
    return
  }

  const outbox = core.direct.outboxes.get(message.from)
  const waiting = outbox?.waiting.get(message.seq)
  if (outbox === undefined || waiting === undefined) return

  outbox.waiting.delete(message.seq)
  const isUnsupported = waiting.message.kind === compressionProbe && message.compression !== core.compression
  complete(core, waiting.token, isUnsupported ? "oversized" : undefined)
}

export const receive = (core: Core.Core, message: Message.Direct, from: Member.Address): void => {
  if (message.relay === true && message.to !== core.self.id) {
    return forward(core, Members.find(core.table, message.to), { ...message, relay: false })
  }
  if (message.to !== core.self.id || message.toBoot !== core.self.bootId) {
    return Core.reject(core, "message-for-another", from)
  }
  if (message.once === true) return Core.notify(core, { _tag: "Received", message })

  let inbox = core.direct.inboxes.get(message.from)
  if (inbox === undefined || inbox.bootId !== message.bootId) {
    if (inbox === undefined && core.direct.inboxes.size >= maxPeers && !forgetOne(core)) {
      return Core.reject(core, "too-many-senders", from)
    }
    inbox = { bootId: message.bootId, next: message.base, held: new Map() }
    core.direct.inboxes.set(message.from, inbox)
  }
  if (message.seq >= Math.max(inbox.next, message.base) + maxWaiting) {
    return Core.reject(core, "message-too-far-ahead", from)
  }

  const { compression } = core
  const ack = { _tag: "DirectAck", from: core.self.id, bootId: message.bootId, seq: message.seq } as const
  Outgoing.reply(core, message.kind === compressionProbe && compression !== undefined ? { ...ack, compression } : ack)

  if (message.seq >= inbox.next) inbox.held.set(message.seq, message)
  deliver(core, inbox, message.base)
}

/** Delivers messages in order, skipping gaps below `base`. A peer could send a huge `base`, so this iterates over
 * the buffered messages instead of over sequence numbers. */
const deliver = (core: Core.Core, inbox: Inbox, base: number): void => {
  if (inbox.next < base) {
    const below = [...inbox.held.keys()].filter((seq) => seq < base)
    for (const seq of below.toSorted((a, b) => a - b)) take(core, inbox, seq)
    inbox.next = base
  }
  while (inbox.held.has(inbox.next)) take(core, inbox, inbox.next++)
}

const take = (core: Core.Core, inbox: Inbox, seq: number): void => {
  const message = inbox.held.get(seq)
  inbox.held.delete(seq)
  if (message !== undefined) Core.notify(core, { _tag: "Received", message })
}

/** Evicts the inbox of one inactive member. */
const forgetOne = (core: Core.Core): boolean => {
  for (const id of core.direct.inboxes.keys()) {
    if (target(core, id) >= 0) continue
    core.direct.inboxes.delete(id)
    return true
  }
  return false
}

/** Removes the inboxes and empty outboxes of inactive members. */
export const reap = (core: Core.Core): void => {
  for (const [id, outbox] of core.direct.outboxes) {
    if (outbox.waiting.size === 0 && target(core, id) < 0) core.direct.outboxes.delete(id)
  }
  for (const id of core.direct.inboxes.keys()) if (target(core, id) < 0) core.direct.inboxes.delete(id)
}
