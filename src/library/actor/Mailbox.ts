/** A bounded mailbox with typed requests and replies, an overflow policy and a supervised consumer.
 *
 * Messages are handled one at a time, in the order in which they were accepted. A message is never redelivered, and
 * every request ends with its reply or with a `MailboxError`. Invariants: M5 (queues and tables are bounded). */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { DrainTimeout } from "./DrainTimeout.ts"
import * as Grace from "./Grace.ts"
import { empty, Inbox, type MailboxError, type Options, type Overflow, type Reply } from "./Inbox.ts"

export { MailboxError, type Options, type Overflow, type Reply } from "./Inbox.ts"

const slowAskMs = 5 * 60_000

/** Sends messages of type `M` to a consumer. Passing `overflow` overrides the mailbox's policy for one message. */
export interface Mailbox<in M> {
  /** Succeeds once the message is queued. */
  readonly tell: (message: M, overflow?: Overflow) => Effect.Effect<void, MailboxError>
  /** Sends the message that `request` builds, and waits until the consumer calls its `reply` or `askTimeout` passes. */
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
 * runs again in a new scope. The delay grows from 10 ms to 5 s, and resets after a success or 5 s without a failure.
 * Queued messages are kept.
 *
 * Closing the layer rejects new messages and handles the queued ones for up to `drainTimeout`. It then logs the number
 * that it dropped, and fails all unanswered requests.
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
      const named = Effect.annotateLogs("mailbox", key.key)
      const drained = Latch.makeUnsafe()
      let state: "starting" | "waiting" | "handling" = "starting"
      const consume = Effect.scoped(Effect.gen(function*() {
        const handle = yield* start
        state = "waiting"
        for (let next = yield* inbox.take; next !== empty; next = yield* inbox.take) {
          state = "handling"
          if (options.replies !== "concurrent" && inbox.isReplying()) yield* named(inbox.awaitReplies)
          yield* handle(next)
          state = "waiting"
          inbox.resetBackoff()
        }
        yield* drained.open
      }))
      yield* inbox.supervise(consume, (cause) => {
        state = "starting"
        return named(Effect.logError("mailbox consumer failed and is restarting", cause))
      })
      const drainTimeout = options.drainTimeout ?? (yield* DrainTimeout)
      yield* Effect.addFinalizer(Effect.fnUntraced(function*() {
        yield* inbox.end
        if (state !== "starting" || inbox.sizeUnsafe() > 0) {
          yield* Effect.interruptible(Effect.raceFirst(drained.await, Grace.sleep(drainTimeout)))
        }
        const lost = { dropped: inbox.sizeUnsafe(), interrupted: Number(state === "handling") }
        yield* inbox.close
        if (lost.dropped + lost.interrupted === 0) return
        yield* named(Effect.annotateLogs(Effect.logWarning("mailbox closed before it handled every message"), lost))
      }))
      const warn = Effect.delay(named(Effect.logWarning("mailbox request is still waiting for its reply")), slowAskMs)
      const ask: Mailbox<M>["ask"] = (request, overflow) =>
        Effect.raceFirst(inbox.ask(request, overflow), Effect.andThen(warn, Effect.never))
      return { ask: options.askTimeout === undefined ? ask : inbox.ask, size: inbox.size, tell: inbox.tell }
    })
  )
