/** Reliable messages to and from single members. Only `Direct` writes this state. PURE. */
import type * as Member from "../Member.ts"
import type * as Message from "../Message.ts"

export interface DirectState {
  readonly outboxes: Map<Member.MemberId, Outbox>
  readonly inboxes: Map<Member.MemberId, Inbox>
  /** The first sequence number of a new outbox. Invariant: no outbox has a higher `next`. */
  nextSeq: number
  /** Whether the next retransmission has a timer. Invariant: true while any message is unacknowledged. */
  isScheduled: boolean
}

/** Unacknowledged messages to one process. */
export interface Outbox {
  readonly bootId: number
  /** The next message's sequence number. */
  next: number
  /** By sequence number, in ascending order. */
  readonly waiting: Map<number, PendingMessage>
}

export interface PendingMessage {
  readonly message: Message.Direct
  /** Identifies the message in the `Sent` event. */
  readonly token: number
  /** When it was first sent, and last. */
  readonly since: number
  sentAt: number
}

/** Reorders the messages received from one process. */
export interface Inbox {
  readonly bootId: number
  /** The next sequence number to deliver. */
  next: number
  /** The messages that arrived early, by sequence number. Invariant: `next` is not among them. */
  readonly held: Map<number, Message.Direct>
}

export const make = (): DirectState => ({ outboxes: new Map(), inboxes: new Map(), nextSeq: 0, isScheduled: false })
