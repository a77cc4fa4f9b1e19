/** The cluster manager's bounded queue, which is drained in batches.
 *
 * When the queue is full, requests fail with `Busy`. Local events wait for space instead, because nothing would resend
 * them if they were dropped. Timer events are never lost. */
import type * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Queue from "effect/Queue"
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

export type Mail =
  | { readonly _tag: "Input"; readonly input: Unstamped }
  | { readonly _tag: "Read"; readonly read: (state: ClusterState) => void; readonly refuse: () => void }

export const capacity = 8192

const timer: Mail = { _tag: "Input", input: { _tag: "TimerFired" } }
const busy = Effect.andThen(
  Metric.update(Metric.withAttributes(Metrics.rejected, { reason: "mailbox full" }), 1),
  Effect.fail(new Busy())
)

export class Mailbox {
  private readonly queue: Queue.Queue<Mail, Cause.Done>
  private readonly asks = new Map<number, Deferred.Deferred<Answer, Busy>>()
  /** The last ticket issued and the last one dequeued. Requests are dequeued in ticket order. */
  private lastIssued = 0
  private lastDequeued = 0
  private turn: ReadonlyArray<Mail> = []
  private at = 0
  /** Set if the timer fired while the queue was full. */
  private timerPending = false
  /** The latest heartbeat that only repeated the previous one. Such a heartbeat does not wake the actor. It is
   * processed at the start of the next batch. */
  private beat: Beat | undefined

  private constructor(queue: Queue.Queue<Mail, Cause.Done>) {
    this.queue = queue
  }

  static readonly make: Effect.Effect<Mailbox> = Effect.map(
    Queue.bounded<Mail, Cause.Done>(capacity),
    (queue) => new Mailbox(queue)
  )

  post(input: LocalEvent): Effect.Effect<void> {
    return Effect.asVoid(Queue.offer(this.queue, { _tag: "Input", input }))
  }

  tell(input: Notification): Effect.Effect<void, Busy> {
    return Effect.suspend(() => Queue.offerUnsafe(this.queue, { _tag: "Input", input }) ? Effect.void : busy)
  }

  ask(question: Request): Effect.Effect<Answer, Busy> {
    return Effect.suspend(() => {
      const ticket = ++this.lastIssued
      const deferred = Deferred.makeUnsafe<Answer, Busy>()
      const input = { ...question, ask: ticket } as Unstamped
      if (!Queue.offerUnsafe(this.queue, { _tag: "Input", input })) return busy
      this.asks.set(ticket, deferred)
      return Effect.onInterrupt(Deferred.await(deferred), () => Effect.sync(() => this.asks.delete(ticket)))
    })
  }

  read<A>(f: (state: ClusterState) => A): Effect.Effect<A, Busy> {
    return Effect.suspend(() => {
      const deferred = Deferred.makeUnsafe<A, Busy>()
      const mail: Mail = {
        _tag: "Read",
        read: (state) => Deferred.doneUnsafe(deferred, Effect.succeed(f(state))),
        refuse: () => Deferred.doneUnsafe(deferred, Effect.fail(new Busy()))
      }
      return Queue.offerUnsafe(this.queue, mail) ? Deferred.await(deferred) : busy
    })
  }

  repeated(beat: Beat): void {
    this.beat = beat
  }

  ring(): void {
    if (!Queue.offerUnsafe(this.queue, timer)) this.timerPending = true
  }

  get size(): number {
    return Queue.sizeUnsafe(this.queue) + this.turn.length - this.at
  }

  /** Waits for the next batch. If a defect interrupted the previous batch, the rest of that batch comes first. */
  readonly awaitBatch: Effect.Effect<void, Cause.Done> = Effect.suspend(() =>
    this.at < this.turn.length ? Effect.void : Effect.map(Queue.takeAll(this.queue), (mails) => {
      this.turn = mails
      this.at = 0
    })
  )

  /** Takes the next message in the batch. A message is never redelivered. */
  next(): Mail | undefined {
    const { beat } = this
    if (beat !== undefined) {
      this.beat = undefined
      return { _tag: "Input", input: beat }
    }
    const mail = this.turn[this.at]
    if (mail === undefined) {
      this.turn = []
      this.at = 0
      if (!this.timerPending) return undefined
      this.timerPending = false
      return timer
    }
    this.at++
    if (mail._tag === "Input" && "ask" in mail.input) this.lastDequeued = mail.input.ask
    return mail
  }

  answer(ticket: number, answer: Answer): Effect.Effect<void> {
    const deferred = this.asks.get(ticket)
    this.asks.delete(ticket)
    return deferred === undefined ? Effect.void : Effect.asVoid(Deferred.succeed(deferred, answer))
  }

  /** Recovers from a defect by putting `first` at the front of the queue and failing the requests that were in
   * progress. */
  resume(first: LocalEvent): void {
    const last = this.turn[this.at - 1]
    if (last?._tag === "Read") last.refuse()
    this.turn = [{ _tag: "Input", input: first }, ...this.turn.slice(this.at)]
    this.at = 0
    for (const [ticket, deferred] of this.asks) {
      if (ticket > this.lastDequeued) continue
      this.asks.delete(ticket)
      Deferred.doneUnsafe(deferred, Effect.fail(new Busy()))
    }
  }

  readonly close: Effect.Effect<unknown> = Effect.suspend(() => Queue.shutdown(this.queue))
}
