/** The bounded queue and request tracking behind `Mailbox.layer`. The protocol's actor uses it directly, because it
 * does some of its work once per batch. Invariants: M5 (queues and tables are bounded), A1 (no call ends while another
 * is starting). */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Grace from "./Grace.ts"

/** A message was not handled, or a request got no reply.
 *
 * `full`: the message was rejected or dropped, so it is safe to retry. `crashed`: the consumer received the request
 * but did not reply, so it may have taken effect. `closed`: the mailbox has shut down. */
export class MailboxError extends Schema.TaggedError<MailboxError>()("MailboxError", {
  reason: Schema.Literals(["full", "crashed", "closed"]),
  /** Set if the request exceeded `askTimeout`. */
  timedOut: Schema.optionalKey(Schema.Boolean)
}) {
  override get message(): string {
    if (this.timedOut === true) {
      const step = this.reason === "full" ? "receive" : "answer"
      return `the mailbox's consumer did not ${step} the request in time; check that it is not stuck, or raise askTimeout`
    }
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

/** Completes a request. The consumer may keep it and reply later. Only the first call has an effect.
 *
 * Pass a finished result, such as `Effect.succeed(value)` or an `Exit`. Any other effect runs in the sender's fiber, and
 * the `replies` option decides whether it delays the next message. */
export type Reply<A, E = never> = (result: Effect.Effect<A, E>) => void

/** Options for a mailbox. */
export interface Options {
  /** The maximum number of queued messages, excluding the one being handled. Default: 1,024. */
  readonly capacity?: number | undefined
  /** Default: `wait`. */
  readonly overflow?: Overflow | undefined
  /** How long `ask` waits for its reply, including the time in the queue. By default, it logs a warning after 5
   * minutes and keeps waiting. */
  readonly askTimeout?: Duration.Input | undefined
  /** How long the layer keeps handling queued messages once it starts to close. Default: 5 seconds, or 0 inside a
   * leader's work. */
  readonly drainTimeout?: Duration.Input | undefined
  /** The behavior while an effect that was passed to `reply` is running. `sequential` delays the next message until it
   * completes, for up to 5 seconds. `concurrent` continues at once, which suits a reply that waits for a lock or for a
   * later message. Default: `sequential`. */
  readonly replies?: "sequential" | "concurrent" | undefined
}

/** Returned by `Inbox.next` at the end of a batch. */
export const empty: unique symbol = Symbol("empty")

/** A queued message whose sender waits for a reply. */
class Request<M> {
  readonly message: M
  readonly fail: (reason: MailboxError["reason"]) => void
  isReceived = false
  /** Set once the sender has timed out. `take` skips such a request, which makes it safe to retry. */
  isExpired = false

  constructor(message: M, fail: Request<M>["fail"]) {
    this.message = message
    this.fail = fail
  }
}

const minRestartMs = 10
const maxRestartMs = 5000
const maxReplyMs = 5000
const slowReplyMs = 250
const replyRemedy = "Set the mailbox option `replies: \"concurrent\"`, or pass `reply` a finished result."

const refuse = (reason: MailboxError["reason"]): Effect.Effect<never, MailboxError> =>
  Effect.failSync(() => new MailboxError({ reason }))

/** Both ends of a mailbox. */
export class Inbox<M> {
  private readonly queue: Queue.Queue<M | Request<M>, Cause.Done>
  private readonly overflow: Overflow
  private readonly askTimeout: Duration.Input | undefined
  private readonly unanswered = new Set<Request<M>>()
  /** The requests whose reply is an effect that is still running. `replied` opens when there are none, or when they
   * have taken too long. */
  private readonly replying = new Set<Request<M>>()
  private readonly replied = Latch.makeUnsafe(true)
  private batch: ReadonlyArray<M | Request<M>> = []
  private at = 0
  private isClosed = false
  /** The number of times that the consumer has failed in a row. */
  private failures = 0
  /** Cleared by the first warning, or by choosing how replies run. */
  private warnsOfDelay: boolean
  /** The number of calls to `offerWithoutWaiting` on the stack. */
  private enqueuing = 0

  private constructor(queue: Inbox<M>["queue"], { askTimeout, overflow = "wait", replies }: Options) {
    this.queue = queue
    this.overflow = overflow
    this.askTimeout = askTimeout
    this.warnsOfDelay = replies === undefined
  }

  static make<M>({ capacity = 1024, ...options }: Options): Effect.Effect<Inbox<M>, never, Scope.Scope> {
    return Effect.acquireRelease(
      Effect.map(Queue.bounded<M | Request<M>, Cause.Done>(capacity), (queue) => new Inbox(queue, options)),
      (inbox) => inbox.close
    )
  }

  readonly tell = (message: M, overflow?: Overflow): Effect.Effect<void, MailboxError> => this.offer(message, overflow)

  readonly ask = <A, E = never>(
    build: (reply: Reply<A, E>) => M,
    overflow?: Overflow
  ): Effect.Effect<A, E | MailboxError> =>
    Effect.suspend(() => {
      const result = Deferred.makeUnsafe<A, E | MailboxError>()
      const reply: Reply<A, E | MailboxError> = (outcome) => {
        if (this.unanswered.delete(request) && !Exit.isExit(outcome)) {
          if (this.replying.size === 0) this.replied.closeUnsafe()
          this.replying.add(request)
        }
        Deferred.doneUnsafe(result, outcome)
      }
      const request: Request<M> = new Request(build(reply), (reason) => reply(Exit.fail(new MailboxError({ reason }))))
      this.unanswered.add(request)
      const answer = Effect.ensuring(
        Effect.andThen(this.offer(request, overflow), Deferred.await(result)),
        Effect.suspend(() => {
          this.unanswered.delete(request)
          if (this.replying.delete(request) && this.replying.size === 0) this.replied.openUnsafe()
          return this.leaveOtherCall
        })
      )
      return this.askTimeout === undefined ? answer : Effect.timeoutOrElse(answer, {
        duration: this.askTimeout,
        orElse: () => {
          request.isExpired = true
          return Effect.fail(new MailboxError({ reason: request.isReceived ? "crashed" : "full", timedOut: true }))
        }
      })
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
      if (this.offerWithoutWaiting(item, overflow)) return Effect.void
      if (overflow === "reject") return refuse("full")

      const waitForSpace = Effect.tap(Queue.offer(this.queue, item), this.leaveOtherCall)
      return Effect.flatMap(waitForSpace, (isQueued) => isQueued ? Effect.void : refuse("closed"))
    })
  }

  /** Queues a message if that needs no wait. This can resume other senders: the one whose request is dropped, one that
   * waits for space, or one that the consumer replies to, since a mailbox without capacity runs it at once. */
  private offerWithoutWaiting(item: M | Request<M>, overflow: Overflow): boolean {
    this.enqueuing++
    try {
      if (Queue.offerUnsafe(this.queue, item)) return true
      if (overflow !== "drop-oldest") return false

      const oldest = Queue.takeUnsafe(this.queue)
      if (oldest?._tag === "Success" && oldest.value instanceof Request) oldest.value.fail("full")
      return Queue.offerUnsafe(this.queue, item)
    } finally {
      this.enqueuing--
    }
  }

  /** Lets a sender that was resumed inside another's call continue in a turn of its own. */
  private readonly leaveOtherCall = Effect.suspend(() => this.enqueuing > 0 ? Effect.yieldNow : Effect.void)

  /** Receives one message, or `empty` once the mailbox is closed. Unlike a batch, this leaves the other messages in the
   * queue, where they count toward its capacity. */
  readonly take: Effect.Effect<M | typeof empty> = Effect.suspend(() =>
    Effect.matchEffect(Queue.take(this.queue), {
      onFailure: () => Effect.succeed(empty),
      onSuccess: (item) => item instanceof Request && item.isExpired ? this.take : Effect.succeed(Inbox.receive(item))
    })
  )

  isReplying(): boolean {
    return this.replying.size > 0
  }

  /** Waits for the effects that were passed to `reply`. They run in their senders' fibers. */
  readonly awaitReplies: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const [waited, isStuck] = yield* Effect.timed(
      Effect.raceFirst(Effect.as(this.replied.await, false), Effect.as(Grace.sleep(maxReplyMs), true))
    )
    if (isStuck) {
      yield* this.replied.open
      yield* Effect.logWarning("mailbox stopped waiting for a slow reply")
    } else if (this.warnsOfDelay && Duration.toMillis(waited) >= slowReplyMs) {
      this.warnsOfDelay = false
      yield* Effect.logWarning("mailbox delayed a message for a slow reply")
    }
  }).pipe(Effect.annotateLogs("remedy", replyRemedy))

  resetBackoff(): void {
    this.failures = 0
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
    let restartedAt = -Infinity
    const restart = Effect.fnUntraced(function*(inbox: Inbox<M>, cause: Cause.Cause<E>) {
      if ((yield* Clock.currentTimeMillis) - restartedAt > maxRestartMs) inbox.resetBackoff()
      for (const request of inbox.unanswered) if (request.isReceived) request.fail("crashed")
      yield* recover(cause)
      yield* Effect.sleep(Math.min(maxRestartMs, minRestartMs * 2 ** inbox.failures++))
      restartedAt = yield* Clock.currentTimeMillis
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
