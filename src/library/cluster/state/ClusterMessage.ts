/** The inputs and outputs of `ClusterState`. PURE.
 *
 * `now` is monotonic time in milliseconds. `ask` is a ticket that matches a request to its `Reply`. A sender is
 * identified by a `Run`, which includes its boot ID. This distinguishes a restarted member from its previous
 * process. */
import type { Member, MemberId, Run } from "../../swim/Member.ts"
import type { Reign } from "../election/Reign.ts"
import type { Message, Need } from "../handover/HandoverMessage.ts"
import type { Collected, Entry } from "../routing/RoutingTable.ts"

/** A response to a claim to the master role. `hearing` means that the responder still considers the current master
 * alive. `refused` means that the claim's epoch is too low or that another candidate has priority. */
export type Support = "supported" | "hearing" | "refused" | "unreachable"

/** The result of a route lookup, or an instruction to ask the nodes in `to`, in order. */
export type Where =
  | { readonly _tag: "Known"; readonly nodes: ReadonlyArray<Run> }
  | { readonly _tag: "AskReplica"; readonly to: ReadonlyArray<Run>; readonly live: number }
  | { readonly _tag: "AskHome"; readonly to: ReadonlyArray<Run> }
  | { readonly _tag: "Granted" }
  | { readonly _tag: "Wait"; readonly holder: Run }

/** Why a handover was rejected or aborted. */
export interface Refused {
  readonly reason: "not-a-member" | "not-alive" | "not-eligible" | "already-master" | "busy" | "aborted"
  readonly detail: string
}

export type Answer =
  | { readonly _tag: "Supported"; readonly support: Support; readonly reign: Reign | undefined }
  | { readonly _tag: "Registered"; readonly live: number }
  | {
    readonly _tag: "Subscribed"
    readonly sequence: number
    readonly entries: ReadonlyArray<Entry>
    /** The garbage collection watermarks at the time of the snapshot. */
    readonly collected: ReadonlyArray<Collected>
  }
  | { readonly _tag: "Located"; readonly where: Where }
  | { readonly _tag: "Renewed"; readonly held: boolean }
  | { readonly _tag: "Acknowledged"; readonly reign: Reign | undefined }
  | { readonly _tag: "Writable"; readonly reign: Reign }
  | {
    readonly _tag: "HandoverEnded"
    /** The successor's reign, if the handover succeeded. */
    readonly reign: Reign | undefined
    /** How long writes were paused. */
    readonly closedMs: number
    readonly refused: Refused | undefined
  }
  | { readonly _tag: "NotMaster"; readonly reign: Reign | undefined }
  | { readonly _tag: "LowerReign"; readonly reign: Reign }

/** A numbered routing table update. An update without changes still carries the table's size and hash. */
export interface Delta {
  readonly reign: Reign
  readonly sequence: number
  readonly entries: ReadonlyArray<Entry>
  readonly erased: ReadonlyArray<Run>
  /** For each process, the counter up to which its withdrawn entries can be dropped. */
  readonly collected: ReadonlyArray<Collected>
  /** The size and hash describe the master's table after this update. */
  readonly size: number
  readonly hash: number
}

/** A vote for the node that is most likely to become master next. A witness sends it without being asked. */
export interface Vote {
  readonly run: Run
  readonly epoch: number
}

export type Input =
  | { readonly _tag: "TimerFired"; readonly now: number }
  | { readonly _tag: "Members"; readonly now: number; readonly members: ReadonlyArray<Member> }
  | { readonly _tag: "MemberChanged"; readonly now: number; readonly member: Member }
  | { readonly _tag: "MemberForgotten"; readonly now: number; readonly run: Run }
  | { readonly _tag: "Contacted"; readonly now: number }
  /** `written` means that the catalog contains this epoch. A master with a lower epoch must then start a new reign. */
  | { readonly _tag: "EpochSeen"; readonly now: number; readonly epoch: number; readonly written: boolean }
  /** `from` is set only if the reign came directly from a peer. For `isMember`, see `ClusterContest`. */
  | {
    readonly _tag: "ReignHeard"
    readonly now: number
    readonly reign: Reign
    readonly from: Run | undefined
    readonly isMember?: boolean | undefined
  }
  | {
    readonly _tag: "Contested"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly reign: Reign
  }
  | { readonly _tag: "Persisted"; readonly now: number; readonly epoch: number; readonly ok: boolean }
  | {
    readonly _tag: "BeatReceived"
    readonly now: number
    /** When this heartbeat and any identical ones before it arrived, oldest first. Default: `now`. */
    readonly arrivals?: ReadonlyArray<number>
    readonly from: Run
    readonly reign: Reign
    readonly witnesses: ReadonlyArray<MemberId>
  }
  | { readonly _tag: "WatchEnded"; readonly now: number; readonly target: Run; readonly refused: boolean }
  | {
    readonly _tag: "VerdictReceived"
    readonly now: number
    readonly from: Run
    readonly reign: Reign
    readonly lost: boolean
    /** If set, the sender votes for this node to become master in this epoch. */
    readonly vote: number | undefined
  }
  | {
    readonly _tag: "SupportAsked"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly claim: Reign
  }
  | {
    readonly _tag: "SupportAnswered"
    readonly now: number
    readonly from: Run
    readonly epoch: number
    readonly support: Support
    readonly reign: Reign | undefined
  }
  | { readonly _tag: "OwnChanged"; readonly now: number; readonly version: string; readonly live: boolean }
  | { readonly _tag: "Reregister"; readonly now: number; readonly from: Run; readonly reign: Reign }
  | {
    readonly _tag: "RegisterReceived"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly reign: Reign | undefined
    readonly entries: ReadonlyArray<Entry>
    /** Set if the entries are intended for the master that takes over after `reign`. */
    readonly next?: boolean | undefined
  }
  | {
    readonly _tag: "RegisterAnswered"
    readonly now: number
    /** The same array that was passed in `SendRegister`. Its identity is used to detect stale responses. */
    readonly entries: ReadonlyArray<Entry>
    /** How many live routes the master's routing table holds for this node. Undefined if the call failed. */
    readonly live: number | undefined
    /** Set if the master's process appears to have exited. */
    readonly gone?: boolean | undefined
  }
  | {
    readonly _tag: "SubscribeAsked"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly reign: Reign
  }
  | {
    readonly _tag: "SnapshotReceived"
    readonly now: number
    readonly from: Run
    readonly reign: Reign
    readonly sequence: number
    readonly entries: ReadonlyArray<Entry>
    readonly collected?: ReadonlyArray<Collected>
    /** Marks the snapshot's final chunk. */
    readonly last: boolean
  }
  | { readonly _tag: "DeltaReceived"; readonly now: number; readonly from: Run; readonly delta: Delta }
  | { readonly _tag: "FollowEnded"; readonly now: number; readonly target: Run }
  | { readonly _tag: "Locate"; readonly now: number; readonly ask: number; readonly version: string }
  | {
    readonly _tag: "Query"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly version: string
    /** The number of live routes that the caller has registered with the master. */
    readonly live: number
  }
  | {
    readonly _tag: "LeaseAsked"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly version: string
  }
  | {
    readonly _tag: "LeaseRenewed"
    readonly now: number
    readonly ask: number
    readonly from: Run
    readonly version: string
  }
  | { readonly _tag: "LeaseEnded"; readonly now: number; readonly from: Run; readonly version: string }
  /** Requests permission to write. The reply is deferred while a handover has paused writes. */
  | { readonly _tag: "WriteAsked"; readonly now: number; readonly ask: number }
  | { readonly _tag: "HandoverAsked"; readonly now: number; readonly ask: number; readonly to: MemberId }
  | { readonly _tag: "HandoverReceived"; readonly now: number; readonly from: Run; readonly message: Message }
  /** This node's peer in the handover is no longer listening at its address. */
  | { readonly _tag: "HandoverLost"; readonly now: number; readonly run: Run }
  /** Every handover part has finished its in-flight writes. */
  | { readonly _tag: "PartsClosed"; readonly now: number; readonly attempt: number; readonly marks: Need["marks"] }
  | {
    readonly _tag: "PartsLoaded"
    readonly now: number
    readonly attempt: number
    readonly sealed: boolean
    /** Undefined if all parts loaded. */
    readonly failure: string | undefined
  }
  /** This node is shutting down. */
  | { readonly _tag: "Retiring"; readonly now: number }

type Unstamp<I> = I extends { readonly now: number } ? Omit<I, "now"> : never
/** An input before the actor adds its timestamp. */
export type Unstamped = Unstamp<Input>

export type Output =
  /** Replaces the state machine's single timer. */
  | { readonly _tag: "SetTimer"; readonly at: number }
  | { readonly _tag: "ViewChanged" }
  | { readonly _tag: "Log"; readonly message: string; readonly fields: Readonly<Record<string, string | number>> }
  /** Saves the epoch and reign. If `claim` is set, the actor responds with `Persisted`. */
  | {
    readonly _tag: "Persist"
    readonly floor: number
    readonly reign: Reign | undefined
    readonly claim: number | undefined
    /** If set, the actor first waits briefly for in-flight writes to finish. */
    readonly whenIdle?: true
  }
  /** Publishes the reign through gossip. */
  | { readonly _tag: "SetItem"; readonly reign: Reign }
  | { readonly _tag: "Announce"; readonly to: ReadonlyArray<Run>; readonly reign: Reign }
  | { readonly _tag: "Contest"; readonly to: Run; readonly reign: Reign }
  /** Subscribes to the target's heartbeats, or unsubscribes if `target` is undefined. */
  | { readonly _tag: "Watch"; readonly target: Run | undefined; readonly reign: Reign | undefined }
  | { readonly _tag: "Beat"; readonly reign: Reign; readonly witnesses: ReadonlyArray<MemberId> }
  | {
    readonly _tag: "SendVerdict"
    readonly to: ReadonlyArray<Run>
    readonly reign: Reign
    readonly lost: boolean
    readonly vote: Vote | undefined
  }
  /** Warms up connections to these nodes for a fast failover. */
  | { readonly _tag: "Greet"; readonly to: ReadonlyArray<Run>; readonly reign: Reign }
  | { readonly _tag: "AskSupport"; readonly to: ReadonlyArray<Run>; readonly claim: Reign }
  | {
    readonly _tag: "SendRegister"
    readonly to: Run
    readonly reign: Reign
    readonly entries: ReadonlyArray<Entry>
    /** Set if `to` is the expected successor rather than the master. */
    readonly next?: true | undefined
  }
  | { readonly _tag: "SendReregister"; readonly to: Run; readonly reign: Reign }
  | { readonly _tag: "Publish"; readonly delta: Delta }
  /** Starts a new subscription to the target's routing table, or unsubscribes if `target` is undefined. */
  | { readonly _tag: "Follow"; readonly target: Run | undefined; readonly reign: Reign | undefined }
  | { readonly _tag: "SendHandover"; readonly to: Run; readonly message: Message }
  /** Waits for in-flight writes to finish, then collects a fingerprint of each handover part. */
  | { readonly _tag: "CloseParts"; readonly attempt: number }
  /** Loads the handover parts from the master. `marks` is empty until the master has paused writes. */
  | {
    readonly _tag: "LoadParts"
    readonly from: Run
    readonly attempt: number
    readonly sealed: boolean
    readonly marks: Need["marks"]
  }
  | { readonly _tag: "Reply"; readonly ask: number; readonly answer: Answer }
  /** Counts a rejected or ignored input. */
  | { readonly _tag: "Rejected"; readonly reason: string }

/** The inputs with the given tags. */
export type Of<Tag extends Input["_tag"]> = Extract<Input, { readonly _tag: Tag }>

export const reply = (out: Array<Output>, ask: number, answer: Answer): void => {
  out.push({ _tag: "Reply", ask, answer })
}
