/** The inputs and outputs of the protocol state machine. PURE. */
import type * as Member from "./Member.ts"
import type * as Message from "./Message.ts"
import type * as Params from "./Params.ts"

/** A request from the application. A rejected command has no effect. The state machine reports the rejection with a
 * `Rejected` output or, for `Send`, with a `Sent` event that carries an error. */
export type Command =
  /** Contacts the seeds, retrying forever or for `limit` milliseconds. Rejected if the member would have more than 64
   * seeds. */
  | { readonly _tag: "Join"; readonly seeds: ReadonlyArray<Member.Address>; readonly limit?: number }
  | { readonly _tag: "Leave" }
  | { readonly _tag: "SetMeta"; readonly meta: Uint8Array }
  | { readonly _tag: "SetItem"; readonly key: string; readonly value: Uint8Array }
  /** Sends a message to all members. Rejected if it is too large or the queue is full. */
  | {
    readonly _tag: "Broadcast"
    readonly kind: string
    readonly key: string
    readonly payload: Uint8Array
    readonly urgent?: boolean | undefined
    readonly invalidates?: ReadonlyArray<string> | undefined
  }
  /** Sends one datagram to a process, which may lose it. A member on 0.11.0 would mistake it for a `Send`. */
  | { readonly _tag: "SendOnce"; readonly to: Member.Run; readonly kind: string; readonly payload: Uint8Array }
  /** Sends a message to one member. A `Sent` event with the same token reports the outcome. */
  | {
    readonly _tag: "Send"
    readonly to: Member.MemberId
    readonly token: number
    readonly kind: string
    readonly payload: Uint8Array
  }
  /** Marks a failed member as left, cluster-wide. Rejected if the member is alive, suspect or unknown. */
  | { readonly _tag: "Forget"; readonly id: Member.MemberId }
  /** Updates the settings. Those listed in `Params.fixed` must not change. */
  | { readonly _tag: "Configure"; readonly params: Params.Params }
  /** Applies member states from an outside source, and gossips the resulting changes if `gossip` is true. */
  | { readonly _tag: "Merge"; readonly members: ReadonlyArray<Member.Member>; readonly gossip: boolean }
  /** Restores members saved before a restart, skipping any that are already known. */
  | { readonly _tag: "Restore"; readonly states: ReadonlyArray<Message.State> }

/** One of the addresses of a host name. */
export interface ResolvedAddress {
  readonly address: Member.Address
  /** Whether the address belongs to this machine. */
  readonly isLocal: boolean
}

/** An input to `step`. `now` is monotonic time in milliseconds. */
export type Input =
  /** A datagram arrived. */
  | {
    readonly _tag: "Received"
    readonly now: number
    readonly from: Member.Address
    readonly messages: ReadonlyArray<Message.Message>
  }
  /** All received datagrams have been processed, so a missing ack can now be treated as a failure. Send this after
   * every `TimerFired`. */
  | { readonly _tag: "Drained"; readonly now: number }
  /** The deadline of the last `SetTimer` has passed. Also send this once after `make`, to start the state machine. */
  | { readonly _tag: "TimerFired"; readonly now: number }
  /** A stream opened. The caller assigns odd IDs to inbound streams; outbound streams have even IDs. */
  | {
    readonly _tag: "StreamOpened"
    readonly now: number
    readonly stream: number
    readonly remote: Member.Address
    readonly initiator: boolean
  }
  | {
    readonly _tag: "StreamReceived"
    readonly now: number
    readonly stream: number
    readonly messages: ReadonlyArray<Message.Message>
  }
  /** A stream closed in both directions, or failed to open. */
  | {
    readonly _tag: "StreamClosed"
    readonly now: number
    readonly stream: number
    readonly error?: string
    /** Whether the peer's machine refused the connection, which means that no process listens there. */
    readonly refused?: boolean
    /** A seed's addresses, if the caller resolved its host name instead of connecting. Each gets a stream in turn. */
    readonly resolved?: ReadonlyArray<ResolvedAddress>
  }
  | { readonly _tag: "Command"; readonly now: number; readonly command: Command }

/** The broadcasts that a leaving member could not hand over. */
export interface Unconfirmed {
  /** The largest number of broadcasts that any one peer may have missed. */
  readonly broadcasts: number
  /** The peers that did not confirm them. */
  readonly members: ReadonlyArray<Member.MemberId>
  /** The number of peers that confirmed every broadcast, and can pass them on. */
  readonly holders: number
  /** `not-joined`: no seed responded. `unreachable`: the peers did not respond. `timeout`: they were still catching
   * up. */
  readonly cause: "not-joined" | "unreachable" | "timeout"
}

/** A notification for the application. */
export type Event =
  /** A member joined, or returned after failing or leaving. */
  | { readonly _tag: "Joined"; readonly member: Member.Member }
  /** A member's metadata, address or start time changed. */
  | { readonly _tag: "Updated"; readonly member: Member.Member }
  /** A member did not respond to a probe. */
  | { readonly _tag: "Suspected"; readonly member: Member.Member }
  /** A suspect proved that it is alive. */
  | { readonly _tag: "Refuted"; readonly member: Member.Member }
  /** A member was declared dead. */
  | { readonly _tag: "Failed"; readonly member: Member.Member }
  | { readonly _tag: "Left"; readonly member: Member.Member }
  /** A failed or departed member was removed from the list after `tombstoneRetention`. */
  | { readonly _tag: "Forgotten"; readonly member: Member.Member }
  /** A new process took over a member's name, usually after a restart. */
  | { readonly _tag: "Replaced"; readonly member: Member.Member; readonly previous: Member.Member }
  | { readonly _tag: "ItemChanged"; readonly key: string; readonly value: Uint8Array }
  /** A broadcast arrived. Each sender's broadcasts are delivered in order. */
  | { readonly _tag: "Delivered"; readonly broadcast: Message.Broadcast }
  /** A direct message arrived. */
  | { readonly _tag: "Received"; readonly message: Message.Direct }
  /** The `Send` command with this token was acknowledged, or failed with `error`. */
  | { readonly _tag: "Sent"; readonly token: number; readonly error?: string }
  /** This member lost its name to another live member. */
  | { readonly _tag: "NameConflict"; readonly other: Member.Member }
  /** The leave is complete. `unconfirmed` is present if peers may have missed some of this member's broadcasts. */
  | { readonly _tag: "LeaveDone"; readonly acknowledged: number; readonly unconfirmed?: Unconfirmed }
  /** The initial join completed. `contacted` is 0 if there was no other member to contact. */
  | { readonly _tag: "JoinDone"; readonly contacted: number }
  /** The local clock (`own`) differs from the newest peer's start time (`cluster`) by more than a day. Both values
   * are in Unix milliseconds. The member continues to operate. */
  | { readonly _tag: "ClockDiffers"; readonly own: number; readonly cluster: number }
  /** Two clusters merged. A state exchange with the member at `through` revealed several long-running members that this
   * member had never heard of. */
  | { readonly _tag: "ClustersMet"; readonly members: number; readonly through: Member.Address }
  /** Several consecutive pings reached a peer only over a stream. Emitted again with `back` set to true once
   * datagrams get through. */
  | { readonly _tag: "DatagramsLost"; readonly member: Member.Member; readonly back: boolean }
  /** A seed did not answer and will be retried. */
  | { readonly _tag: "JoinRetry"; readonly seed: Member.Address; readonly error: string }

/** An action for the caller to perform. */
export type Output =
  /** Send the messages as one datagram, which is never larger than `datagramBudget` (M6). */
  | { readonly _tag: "Send"; readonly to: Member.Address; readonly messages: ReadonlyArray<Message.Message> }
  /** Deliver `TimerFired` at this time, replacing any previous timer. `Infinity` cancels the timer. */
  | { readonly _tag: "SetTimer"; readonly at: number }
  /** Open a stream, then deliver `StreamOpened` or `StreamClosed`. */
  | { readonly _tag: "OpenStream"; readonly stream: number; readonly to: Member.Address }
  | {
    readonly _tag: "StreamSend"
    readonly stream: number
    readonly messages: ReadonlyArray<Message.Message>
    readonly end: boolean
  }
  | { readonly _tag: "CloseStream"; readonly stream: number }
  | { readonly _tag: "Notify"; readonly event: Event }
  /** A command or a message was rejected. For a message, `from` is the sender's address. */
  | { readonly _tag: "Rejected"; readonly reason: string; readonly from?: Member.Address }
