/** A bounded mailbox with typed requests and replies, an overflow policy and a supervised consumer.
 *
 * Messages are handled one at a time, in the order in which they were accepted. A message is never redelivered, and
 * every request ends with its reply or with a `MailboxError`. Invariants: M5. */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"

/** A message was not handled, or a request got no reply.
 *
 * `full`: the message was rejected or dropped, so it is safe to retry. `crashed`: the consumer failed after it had
 * received the request, which may have taken effect. `closed`: the mailbox has shut down. */
export class MailboxError extends Schema.TaggedError<MailboxError>()("MailboxError", {
  reason: Schema.Literals(["full", "crashed", "closed"])
}) {
  override get message(): string {
    return {
      full: "the mailbox is full; try again later, or raise its capacity",
      crashed: "the mailbox's consumer failed before it replied; see the log for the cause",
      closed: "the mailbox is closed"
    }[this.reason]
  }
}

/** The policy for a message that is sent to a full mailbox. `wait` suspends the sender until there is space, `reject`
 * fails the sender, and `drop-oldest` discards the oldest queued message. */
export type Overflow = "wait" | "reject" | "drop-oldest"

/** Completes a request. The consumer may keep it and reply later. Only the first call has an effect. */
export type Reply<A, E = never> = (result: Effect.Effect<A, E>) => void

/** Options for a mailbox. */
export interface Options {
  /** The maximum number of queued messages. Default: 1,024. */
  readonly capacity?: number | undefined
  /** Default: `wait`. */
  readonly overflow?: Overflow | undefined
}

/** Sends messages of type `M` to a consumer. Passing `overflow` overrides the mailbox's policy for one message. */
export interface Mailbox<in M> {
  /** Succeeds once the message is queued. */
  readonly tell: (message: M, overflow?: Overflow) => Effect.Effect<void, MailboxError>
  /** Sends the message that `request` builds, and waits until the consumer calls its `reply`. */
  readonly ask: <A, E = never>(
    request: (reply: Reply<A, E>) => M,
    overflow?: Overflow
  ) => Effect.Effect<A, E | MailboxError>
  /** The number of messages that the consumer has not received yet. */
  readonly size: Effect.Effect<number>
}

/** Runs a mailbox as the service `key`. `start` creates the consumer's state and returns its message handler.
 *
 * If `start` or the handler fails, the cause is logged, the requests that the consumer had received fail, and `start`
 * runs again in a new scope. The delay grows from 10 ms to 5 s while failures continue. Queued messages are kept. Closing
 * the layer fails all unanswered requests.
 *
 * @example
 * class Counter extends Context.Service<Counter, Mailbox.Mailbox<Mailbox.Reply<number>>>()("Counter") {}
 * const counter = Mailbox.layer(Counter, Effect.sync(() => {
 *   let count = 0
 *   return (reply: Mailbox.Reply<number>) => Effect.sync(() => reply(Effect.succeed(++count)))
 * })) */
export const layer = <I, M, E, R, E2, R2>(
  key: Context.Key<I, Mailbox<M>>,
  start: Effect.Effect<(message: M) => Effect.Effect<unknown, E2, R2>, E, R>,
  options: Options = {}
): Layer.Layer<I, never, Exclude<R | R2, Scope.Scope>> =>
  Layer.effect(
    key,
    Effect.gen(function*() {
      const inbox = yield* Inbox.make<M>(options)
      const consume = Effect.scoped(Effect.gen(function*() {
        const handle = yield* start
        while (yield* inbox.wait) {
          for (let next = inbox.next(); next !== empty; next = inbox.next()) yield* handle(next)
        }
      }))
      yield* inbox.supervise(consume, (cause) =>
        Effect.annotateLogs(Effect.logError("mailbox consumer failed and is restarting", cause), { mailbox: key.key }))
      const { ask, size, tell } = inbox
      return { ask, size, tell }
    })
  )

/** Returned by `Inbox.next` at the end of a batch.
 * @deprecated Use `layer`. */
export const empty: unique symbol = Symbol("empty")

/** A queued message whose sender waits for a reply. */
class Request<M> {
  readonly message: M
  readonly fail: (reason: MailboxError["reason"]) => void
  isReceived = false

  constructor(message: M, fail: Request<M>["fail"]) {
    this.message = message
    this.fail = fail
  }
}

const minRestartMs = 10
const maxRestartMs = 5000

const refuse = (reason: MailboxError["reason"]): Effect.Effect<never, MailboxError> =>
  Effect.suspend(() => Effect.fail(new MailboxError({ reason })))

/** Both ends of a mailbox. Shoal's own actors use it directly, because they do some of their work once per batch.
 * @deprecated Use `layer`. */
export class Inbox<M> implements Mailbox<M> {
  private readonly queue: Queue.Queue<M | Request<M>, Cause.Done>
  private readonly overflow: Overflow
  private readonly unanswered = new Set<Request<M>>()
  private batch: ReadonlyArray<M | Request<M>> = []
  private at = 0
  private isClosed = false
  /** The number of times that the consumer has failed since it last finished a batch. */
  private failures = 0

  private constructor(queue: Inbox<M>["queue"], overflow: Overflow) {
    this.queue = queue
    this.overflow = overflow
  }

  static make<M>({ capacity = 1024, overflow = "wait" }: Options): Effect.Effect<Inbox<M>, never, Scope.Scope> {
    return Effect.acquireRelease(
      Effect.map(Queue.bounded<M | Request<M>, Cause.Done>(capacity), (queue) => new Inbox(queue, overflow)),
      (inbox) => inbox.close
    )
  }

  readonly tell: Mailbox<M>["tell"] = (message, overflow) => this.offer(message, overflow)

  readonly ask: Mailbox<M>["ask"] = <A, E>(build: (reply: Reply<A, E>) => M, overflow?: Overflow) =>
    Effect.suspend(() => {
      const result = Deferred.makeUnsafe<A, E | MailboxError>()
      const reply: Reply<A, E | MailboxError> = (outcome) => {
        this.unanswered.delete(request)
        Deferred.doneUnsafe(result, outcome)
      }
      const request: Request<M> = new Request(build(reply), (reason) => reply(refuse(reason)))
      this.unanswered.add(request)
      return Effect.onError(
        Effect.andThen(this.offer(request, overflow), Deferred.await(result)),
        () => Effect.sync(() => this.unanswered.delete(request))
      )
    })

  readonly size: Effect.Effect<number> = Effect.sync(() => this.sizeUnsafe())

  sizeUnsafe(): number {
    return Queue.sizeUnsafe(this.queue) + this.batch.length - this.at
  }

  /** Queues a message from a callback. Returns false if the mailbox is full or closed. */
  tellUnsafe(message: M): boolean {
    return Queue.offerUnsafe(this.queue, message)
  }

  private offer(item: M | Request<M>, overflow = this.overflow): Effect.Effect<void, MailboxError> {
    return Effect.suspend(() => {
      if (this.isClosed) return refuse("closed")
      if (Queue.offerUnsafe(this.queue, item)) return Effect.void
      if (overflow === "reject") return refuse("full")
      if (overflow === "drop-oldest") {
        const oldest = Queue.takeUnsafe(this.queue)
        if (oldest?._tag === "Success" && oldest.value instanceof Request) oldest.value.fail("full")
      }
      return Effect.flatMap(Queue.offer(this.queue, item), (isQueued) => isQueued ? Effect.void : refuse("closed"))
    })
  }

  /** Waits for the next batch, and returns false once the mailbox is closed. If the consumer failed in the middle of a
   * batch, the rest of that batch comes first. */
  readonly wait: Effect.Effect<boolean> = Effect.suspend(() =>
    this.at < this.batch.length ? Effect.succeed(true) : Effect.match(Queue.takeAll(this.queue), {
      onFailure: () => false,
      onSuccess: (items) => {
        this.batch = items
        this.at = 0
        return true
      }
    })
  )

  /** Receives the next message in the batch. */
  next(): M | typeof empty {
    if (this.at < this.batch.length) return Inbox.receive(this.batch[this.at++] as M | Request<M>)
    this.batch = []
    this.at = this.failures = 0
    return empty
  }

  /** Receives every queued message without waiting. */
  readonly clear: Effect.Effect<ReadonlyArray<M>> = Effect.suspend(() => {
    const rest = this.batch.slice(this.at)
    this.batch = []
    this.at = 0
    return Effect.map(Queue.clear(this.queue), (items) => rest.concat(items).map(Inbox.receive))
  })

  private static receive<M>(this: void, item: M | Request<M>): M {
    if (!(item instanceof Request)) return item
    item.isReceived = true
    return item.message
  }

  /** Runs `consume` in the background. After a failure, it runs `recover` and then `consume` again. */
  supervise<E, R>(
    consume: Effect.Effect<void, E, R>,
    recover: (cause: Cause.Cause<E>) => Effect.Effect<void>
  ): Effect.Effect<void, never, R | Scope.Scope> {
    const restart = Effect.fnUntraced(function*(inbox: Inbox<M>, cause: Cause.Cause<E>) {
      for (const request of inbox.unanswered) if (request.isReceived) request.fail("crashed")
      yield* recover(cause)
      yield* Effect.sleep(Math.min(maxRestartMs, minRestartMs * 2 ** inbox.failures++))
      return true
    })
    return Effect.as(consume, false).pipe(
      // Closing the mailbox interrupts a consumer that is waiting for messages.
      Effect.catchCause((cause) =>
        this.isClosed && Cause.hasInterruptsOnly(cause) ? Effect.succeed(false) : restart(this, cause)
      ),
      Effect.repeat({ while: (hasFailed) => hasFailed }),
      Effect.forkScoped,
      Effect.asVoid
    )
  }

  /** Rejects new messages. The consumer still receives the queued ones. */
  readonly end: Effect.Effect<void> = Effect.suspend(() => {
    this.isClosed = true
    return Effect.asVoid(Queue.end(this.queue))
  })

  /** Discards the queued messages and fails all unanswered requests. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.isClosed = true
    for (const request of this.unanswered) request.fail("closed")
    return Effect.asVoid(Queue.shutdown(this.queue))
  })
}
