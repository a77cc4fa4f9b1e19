/** Maps the cluster manager's messages onto its `Mailbox`.
 *
 * When the mailbox is full, requests fail with `Busy`. Local events wait for space instead, because nothing would
 * resend them if they were dropped. Timer events are never lost. */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import * as Mailbox from "../actor/Mailbox.ts"
import { Busy } from "./ClusterError.ts"
import * as Metrics from "./Metrics.ts"
import type { Answer, Input, Unstamped } from "./state/ClusterMessage.ts"
import type { ClusterState } from "./state/ClusterState.ts"

/** The handling of a message while the mailbox is full. */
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

export interface Consumer {
  readonly handle: (message: Unstamped | Read) => Effect.Effect<void>
  /** Runs once the queued messages have been handled, for work that need not be done after each of them. */
  readonly settle: (queued: number) => Effect.Effect<void>
  /** Runs after a defect, before the next message. */
  readonly recover: Effect.Effect<void>
}

class Messages extends Context.Service<Messages, Mailbox.Mailbox<Mail>>()("shoal/cluster/Messages") {}

export const capacity = 8192
/** A consumer that never catches up settles after this many messages. */
const maxUnsettled = 256
const maxArrivals = 128

const timer: Unstamped = { _tag: "TimerFired" }
const full = Metric.withAttributes(Metrics.rejected, { reason: "mailbox full" })

const orBusy = <A>(sending: Effect.Effect<A, Mailbox.MailboxError>): Effect.Effect<A, Busy> =>
  Effect.catch(
    sending,
    ({ reason }) => Effect.andThen(reason === "full" ? Metric.update(full, 1) : Effect.void, Effect.fail(new Busy()))
  )

export interface ClusterMailbox {
  /** Events that arrive after shutdown have no consumer, so they are dropped. */
  readonly post: (input: LocalEvent) => Effect.Effect<void>
  readonly tell: (input: Notification) => Effect.Effect<void, Busy>
  readonly ask: (request: Request) => Effect.Effect<Answer, Busy>
  readonly read: <A>(f: (state: ClusterState) => A) => Effect.Effect<A, Busy>
  /** Records a heartbeat that only repeats the previous one. It does not wake the consumer, which receives it before
   * the next message. */
  readonly repeated: (beat: Beat, at: number) => void
  readonly ring: () => void
  readonly answer: (ticket: number, answer: Answer) => void
  /** Delivers messages to `consumer` until the scope closes. */
  readonly serve: (consumer: Consumer) => Effect.Effect<void, never, Scope.Scope>
}

export const make = Effect.gen(function*() {
  /** The requests that the state machine has received but not answered, by ticket. */
  const replies = new Map<number, Mailbox.Reply<Answer>>()
  const served = yield* Deferred.make<Consumer>()
  let lastTicket = 0
  let unsettled = 0
  let starts = 0
  let beat: Beat & { readonly arrivals: Array<number> } | undefined
  const open = (mail: Mail): Unstamped | Read => {
    if (mail._tag !== "Ask") return mail
    replies.set(++lastTicket, mail.reply)
    return { ...mail.request, ask: lastTicket } as Unstamped
  }
  const start = Effect.gen(function*() {
    const { handle, recover, settle } = yield* Deferred.await(served)
    replies.clear()
    if (starts++ > 0) yield* recover
    return Effect.fnUntraced(function*(mail: Mail) {
      const heard = beat
      beat = undefined
      if (heard !== undefined) yield* handle(heard)
      yield* handle(open(mail))
      const queued = yield* messages.size
      if (queued > 0 && ++unsettled < maxUnsettled) return
      unsettled = 0
      yield* settle(queued)
    })
  })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const layer = Mailbox.layer(Messages, start, { capacity, overflow: "reject" })
  const messages: Mailbox.Mailbox<Mail> = Context.get(yield* Layer.buildWithScope(layer, scope), Messages)
  const post = (mail: Mail) => Effect.ignore(messages.tell(mail, "wait"))
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  const mailbox: ClusterMailbox = {
    post,
    tell: (input) => orBusy(messages.tell(input)),
    ask: (request) => orBusy(messages.ask<Answer>((reply) => ({ _tag: "Ask", request, reply }))),
    read: (f) => orBusy(messages.ask((reply) => ({ _tag: "Read", read: (state) => reply(Exit.succeed(f(state))) }))),
    repeated: (latest, at) => {
      const arrivals = beat?.arrivals ?? []
      if (arrivals.push(at) > maxArrivals) arrivals.shift()
      beat = { ...latest, arrivals }
    },
    ring: () => void fork(post(timer)),
    answer: (ticket, answer) => {
      replies.get(ticket)?.(Exit.succeed(answer))
      replies.delete(ticket)
    },
    serve: (consumer) =>
      Effect.andThen(Deferred.succeed(served, consumer), Effect.addFinalizer(() => Scope.close(scope, Exit.void)))
  }
  return mailbox
})
