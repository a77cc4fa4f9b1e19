/** Delivers user messages to readers, and acknowledgments to senders.
 *
 * Delivery runs inside the core's step, so it must never block. If a reader's buffer overflows, its stream fails.
 * Messages that have no reader are counted and skipped. Invariants: M5 (queues and tables are bounded). */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import type { MemberId, Run } from "../swim/Member.ts"
import type * as Swim from "../swim/Swim.ts"
import * as Compression from "../wire/Compression.ts"
import * as Broadcast from "./Broadcast.ts"
import type { Counters } from "./Metrics.ts"

interface Delivery {
  readonly kind: string
  readonly origin: MemberId
  readonly payload: Uint8Array
  readonly direct: boolean
}

type Reader = Queue.Queue<Delivery, Broadcast.SlowReader | Cause.Done>

/** Runs inside the actor's turn, so it must be quick. */
export type Listener = (from: Run, payload: Uint8Array) => void

/** Takes undefined once the recipient has acknowledged a message, or the reason for the failure. */
export type OnOutcome = (failure: string | undefined) => void

export class Messages {
  /** By kind. A direct message with a listener goes to no reader. */
  readonly listeners = new Map<string, Listener>()
  private readonly readers = new Map<string, Set<Reader>>()
  private readonly outcomes = new Map<number, OnOutcome>()
  private readonly counters: Counters
  private readonly compression: Compression.Compression | undefined
  private tokens = 0
  private final: Cause.Cause<Cause.Done> | undefined = undefined

  constructor(counters: Counters, compression?: Compression.Compression) {
    this.compression = compression
    this.counters = counters
  }

  publish(event: Swim.Event): void {
    if (event._tag === "Delivered") {
      const { kind, origin, payload } = event.broadcast
      this.deliver({ kind, origin, payload, direct: false })
    } else if (event._tag === "Received") {
      const { bootId, from, kind, once, payload } = event.message
      const listener = this.listeners.get(kind)
      if (listener !== undefined) listener({ id: from, bootId }, payload)
      else if (once !== true) this.deliver({ kind, origin: from, payload, direct: true })
    } else if (event._tag === "Sent") this.settle(event.token, event.error)
  }

  private settle(token: number, failure: string | undefined): void {
    const onOutcome = this.outcomes.get(token)
    this.outcomes.delete(token)
    onOutcome?.(failure)
  }

  private deliver(delivery: Delivery): void {
    if (this.readers.has(delivery.kind) || this.readers.has("")) this.counters.messagesDelivered++
    else this.counters.messagesSkipped++
    this.offer(delivery.kind, delivery)
    if (delivery.kind !== "") this.offer("", delivery)
  }

  private offer(kind: string, delivery: Delivery): void {
    for (const queue of this.readers.get(kind) ?? []) {
      if (Queue.offerUnsafe(queue, delivery)) continue
      const waiting = Queue.sizeUnsafe(queue)
      Queue.failCauseUnsafe(queue, Cause.fail(new Broadcast.SlowReader({ name: kind, waiting })))
      this.remove(kind, queue)
    }
  }

  /** Waits for the result of a direct message: undefined on success, or the failure reason. */
  readonly outcome = <E>(
    post: (token: number) => Effect.Effect<void, E>
  ): Effect.Effect<string | undefined, E> =>
    Effect.suspend(() => {
      if (this.final !== undefined) return Effect.succeed("stopped")
      const token = ++this.tokens
      const outcome = Deferred.makeUnsafe<string | undefined>()
      this.outcomes.set(token, (failure) => Deferred.doneUnsafe(outcome, Effect.succeed(failure)))
      return Effect.ensuring(
        Effect.andThen(post(token), Deferred.await(outcome)),
        Effect.sync(() => this.outcomes.delete(token))
      )
    })

  /** Like `outcome`, for a callback. `offer` returns whether it has queued the message. */
  track(offer: (token: number) => boolean, onOutcome: OnOutcome): void {
    const token = ++this.tokens
    this.outcomes.set(token, onOutcome)
    if (this.final !== undefined) this.settle(token, "stopped")
    else if (!offer(token)) this.settle(token, "queue-full")
  }

  /** Subscribes to future messages of one type, or of every type if the definition's name is empty. */
  read<A>(definition: Broadcast.Broadcast<A>): Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader> {
    const subscribe = Effect.gen({ self: this }, function*() {
      const capacity = yield* Broadcast.ReaderCapacity
      const queue = yield* Queue.dropping<Delivery, Broadcast.SlowReader | Cause.Done>(capacity)
      if (this.final !== undefined) Queue.failCauseUnsafe(queue, this.final)
      yield* Effect.acquireRelease(
        Effect.sync(() => this.add(definition.name, queue)),
        () => Effect.sync(() => this.remove(definition.name, queue))
      )
      return Stream.fromQueue(queue)
    })
    return Stream.filterMap(Stream.unwrap(subscribe), ({ direct, kind, origin, payload }) => {
      const decoded = definition.decode(Compression.unpack(this.compression, payload), kind)
      if (Result.isSuccess(decoded)) return Result.succeed({ value: decoded.success, origin, direct })
      this.counters.reject("malformed-user-message")
      return Result.failVoid
    })
  }

  private add(kind: string, queue: Reader): void {
    const readers = this.readers.get(kind) ?? new Set()
    readers.add(queue)
    this.readers.set(kind, readers)
  }

  private remove(kind: string, queue: Reader): void {
    const readers = this.readers.get(kind)
    readers?.delete(queue)
    if (readers?.size === 0) this.readers.delete(kind)
  }

  /** Ends all streams with `cause` and fails pending sends. */
  end(cause: Cause.Cause<Cause.Done>): void {
    if (this.final !== undefined) return
    this.final = cause
    for (const readers of this.readers.values()) for (const queue of readers) Queue.failCauseUnsafe(queue, cause)
    for (const token of this.outcomes.keys()) this.settle(token, "stopped")
  }
}
