/** Maps the cluster manager's messages onto its `Mailbox`.
 *
 * When the mailbox is full, requests fail with `Busy`. Local events wait for space instead, because nothing would
 * resend them if they were dropped. Timer events are never lost. */
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import * as Mailbox from "../actor/Mailbox.ts"
import { Busy } from "./ClusterError.ts"
import * as Metrics from "./Metrics.ts"
import type { Answer, Input, Unstamped } from "./state/ClusterMessage.ts"
import type { ClusterState } from "./state/ClusterState.ts"

/** What happens to a message while the mailbox is full. */
type Policy = "waits" | "refused" | "remembered"

const policy = {
  TimerFired: "remembered",
  // Local events
  Members: "waits",
  MemberChanged: "waits",
  MemberForgotten: "waits",
  Contacted: "waits",
  EpochSeen: "waits",
  ReignHeard: "waits",
  Persisted: "waits",
  OwnChanged: "waits",
  PartsClosed: "waits",
  PartsLoaded: "waits",
  Retiring: "waits",
  // Subscriptions and responses
  BeatReceived: "waits",
  WatchEnded: "waits",
  SnapshotReceived: "waits",
  DeltaReceived: "waits",
  FollowEnded: "waits",
  SupportAnswered: "waits",
  RegisterAnswered: "waits",
  HandoverLost: "waits",
  // Notifications from peers, which are either resent or safe to drop
  VerdictReceived: "refused",
  Reregister: "refused",
  HandoverReceived: "refused",
  LeaseEnded: "refused",
  // Local and remote requests
  Contested: "refused",
  SupportAsked: "refused",
  RegisterReceived: "refused",
  SubscribeAsked: "refused",
  Locate: "refused",
  Query: "refused",
  LeaseAsked: "refused",
  LeaseRenewed: "refused",
  WriteAsked: "refused",
  HandoverAsked: "refused"
} as const satisfies Record<Input["_tag"], Policy>

type TagsWithPolicy<P extends Policy> = {
  [Tag in Input["_tag"]]: (typeof policy)[Tag] extends P ? Tag : never
}[Input["_tag"]]
type TicketedInput = Extract<Unstamped, { readonly ask: number }>

/** A message whose sender waits if the mailbox is full. */
export type LocalEvent = Extract<Unstamped, { readonly _tag: TagsWithPolicy<"waits"> }>
export type Beat = Extract<LocalEvent, { readonly _tag: "BeatReceived" }>
/** A one-way message that is rejected if the mailbox is full. */
export type Notification = Exclude<Extract<Unstamped, { readonly _tag: TagsWithPolicy<"refused"> }>, TicketedInput>
/** A request before it is assigned a ticket. The ticket is the number that matches a request to its reply. */
export type Request = TicketedInput extends infer A ? A extends TicketedInput ? Omit<A, "ask"> : never : never

type Read = { readonly _tag: "Read"; readonly read: (state: ClusterState) => void }
type Mail = Unstamped | Read | {
  readonly _tag: "Ask"
  readonly request: Request
  readonly reply: Mailbox.Reply<Answer>
}

export const capacity = 8192

const timer: Unstamped = { _tag: "TimerFired" }
const full = Metric.withAttributes(Metrics.rejected, { reason: "mailbox full" })

const orBusy = <A>(sending: Effect.Effect<A, Mailbox.MailboxError>): Effect.Effect<A, Busy> =>
  Effect.catch(
    sending,
    ({ reason }) => Effect.andThen(reason === "full" ? Metric.update(full, 1) : Effect.void, Effect.fail(new Busy()))
  )

export class ClusterMailbox {
  readonly inbox: Mailbox.Inbox<Mail>
  /** The requests that the state machine has received but not answered, by ticket. */
  private readonly replies = new Map<number, Mailbox.Reply<Answer>>()
  private lastTicket = 0
  /** Set if the timer fired while the mailbox was full. */
  private timerPending = false
  /** The latest heartbeat that only repeated the previous one. Such a heartbeat does not wake the actor. It is
   * processed at the start of the next batch. */
  private beat: Beat | undefined
  /** The message that restores the state after a defect. */
  private first: LocalEvent | undefined

  private constructor(inbox: Mailbox.Inbox<Mail>) {
    this.inbox = inbox
  }

  static readonly make: Effect.Effect<ClusterMailbox, never, Scope.Scope> = Effect.map(
    Mailbox.Inbox.make<Mail>({ capacity, overflow: "reject" }),
    (inbox) => new ClusterMailbox(inbox)
  )

  /** Events that arrive after shutdown have no consumer, so they are dropped. */
  post(input: LocalEvent): Effect.Effect<void> {
    return Effect.ignore(this.inbox.tell(input, "wait"))
  }

  tell(input: Notification): Effect.Effect<void, Busy> {
    return orBusy(this.inbox.tell(input))
  }

  ask(request: Request): Effect.Effect<Answer, Busy> {
    return orBusy(this.inbox.ask<Answer>((reply) => ({ _tag: "Ask", request, reply })))
  }

  read<A>(f: (state: ClusterState) => A): Effect.Effect<A, Busy> {
    return orBusy(this.inbox.ask<A>((reply) => ({ _tag: "Read", read: (state) => reply(Effect.succeed(f(state))) })))
  }

  repeated(beat: Beat): void {
    this.beat = beat
  }

  ring(): void {
    if (!this.inbox.tellUnsafe(timer)) this.timerPending = true
  }

  /** Takes the next message in the batch. */
  next(): Unstamped | Read | undefined {
    const pending = this.first ?? this.beat
    if (pending === this.first) this.first = undefined
    else this.beat = undefined
    if (pending !== undefined) return pending
    const mail = this.inbox.next()
    if (mail === Mailbox.empty) {
      if (!this.timerPending) return undefined
      this.timerPending = false
      return timer
    }
    if (mail._tag !== "Ask") return mail
    this.replies.set(++this.lastTicket, mail.reply)
    return { ...mail.request, ask: this.lastTicket } as Unstamped
  }

  answer(ticket: number, answer: Answer): void {
    const reply = this.replies.get(ticket)
    this.replies.delete(ticket)
    reply?.(Effect.succeed(answer))
  }

  /** Recovers from a defect by delivering `first` before the queued messages. */
  resume(first: LocalEvent): void {
    this.first = first
    this.replies.clear()
    this.ring()
  }
}
