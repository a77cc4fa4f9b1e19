/** Sends queries and their responses as direct messages, which are retransmitted until acknowledged.
 *
 * Every recipient replies, even if it has no handler, so queries rarely time out. If a handler is slow, the recipient
 * first sends an empty reply to tell the sender that the handler is running. Invariants: M5 (message sizes and the
 * number of running handlers are bounded). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import * as Broadcast from "../membership/Broadcast.ts"
import type { Membership } from "../membership/Membership.ts"
import type { MemberId } from "../swim/Member.ts"
import * as Feed from "./Feed.ts"

/** The reasons that a response can be missing. */
export const Reason = Schema.Literals([
  "no-handler",
  "failed",
  "invalid",
  "too-large",
  "busy",
  "timeout",
  "unsupported",
  "unreachable"
])

/** Why a member did not respond. The handler may have run unless the reason is `no-handler` or `busy`. */
export interface Problem {
  readonly reason: typeof Reason.Type
  readonly message: string
}

export interface Request {
  readonly name: string
  readonly payload: Schema.Json
  readonly timeoutMs: number
}

export type Handler = (request: Request, origin: MemberId) => Effect.Effect<Schema.Json, Problem>

export type Members = Pick<Membership["Service"], "self" | "send" | "messages">

export const maxResponseBytes = 8192
/** Responses are split into parts of this many bytes. Encoded as base64, a part still fits in the smallest allowed
 * datagram. */
const partBytes = 408
const maxRunning = 64
const announceMs = 100

const Requests = Broadcast.define({
  name: "shoal/query",
  schema: Schema.Struct({ id: Schema.String, name: Schema.String, payload: Schema.Json, timeoutMs: Schema.Finite })
})

const Reply = Schema.Struct({
  id: Schema.String,
  /** A part of the JSON-encoded response. */
  part: Schema.optionalKey(Schema.Uint8Array),
  /** The part's offset in the response. Parts may arrive in any order. */
  at: Schema.optionalKey(Schema.Natural),
  last: Schema.optionalKey(Schema.Boolean),
  problem: Schema.optionalKey(Schema.Struct({ reason: Reason, message: Schema.String }))
})
const Replies = Broadcast.define({ name: "shoal/reply", schema: Reply })
const json = Feed.named("response")

export const fail = (reason: Problem["reason"], message: string): Effect.Effect<never, Problem> =>
  Effect.fail({ reason, message: message.replace(/[\s\p{Cc}]+/gu, " ").slice(0, 180) })

export const noHandler = fail("no-handler", "no handler for this query")
const tooLarge = fail("too-large", `the response exceeds ${maxResponseBytes} bytes`)

const timeouts = {
  sent: fail("unreachable", "the member did not acknowledge the query"),
  delivered: fail("unsupported", "the member received the query, but does not answer queries"),
  running: fail("timeout", "the handler timed out")
}

const isQueueFull = (error: Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError): boolean =>
  error._tag === "Undelivered" && error.reason === "queue-full"

/** How long a reply waits for room in the queue of messages to its recipient. */
const retries = Schedule.upTo(Schedule.spaced("50 millis"), { duration: "5 seconds" })

interface Pending {
  readonly member: MemberId
  readonly response: Deferred.Deferred<Schema.Json, Problem>
  readonly bytes: Array<number>
  received: number
  /** The size of the response, once its last part has arrived. */
  size: number | undefined
  stage: keyof typeof timeouts
}

export class QueryChannel {
  readonly #members: Members
  readonly #pending = new Map<string, Pending>()
  readonly #handlers = new Set<{ readonly name: string; readonly handler: Handler; readonly scope: Scope.Scope }>()
  #lastId = 0
  #running = 0

  constructor(members: Members) {
    this.#members = members
  }

  /** Listens for queries and replies until the member stops. */
  start(): Effect.Effect<void> {
    const listen = <A>(type: Broadcast.Broadcast<A>, use: (value: A, origin: MemberId) => Effect.Effect<unknown>) =>
      Stream.runForEach(this.#members.messages(type), ({ origin, value }) => use(value, origin)).pipe(
        Effect.eventually,
        Effect.forkDetach({ startImmediately: true })
      )
    return Effect.all([
      listen(Requests, (request, origin) => Effect.forkChild(this.#respond(request, origin))),
      listen(Replies, (reply, origin) => this.#receive(reply, origin))
    ], { discard: true })
  }

  /** Handles queries until the scope closes. If a name has several handlers, the most recently registered handler is
   * used. A handler for `Feed.anyName` is the fallback. */
  serve(name: string, handler: Handler): Effect.Effect<void, never, Scope.Scope> {
    return Effect.flatMap(Effect.scope, (scope) => {
      const entry = { name, handler, scope }
      this.#handlers.add(entry)
      return Effect.addFinalizer(() => Effect.sync(() => this.#handlers.delete(entry)))
    })
  }

  ask(member: MemberId, request: Request): Effect.Effect<Schema.Json, Problem> {
    return Effect.flatMap(this.#members.self, ({ bootId }) => {
      // Without the colon, a member on 0.11.0 would send the parts of its response one at a time.
      const id = `${bootId.toString(36)}:${++this.#lastId}`
      const response = Deferred.makeUnsafe<Schema.Json, Problem>()
      const pending: Pending = { member, response, bytes: [], received: 0, size: undefined, stage: "sent" }
      this.#pending.set(id, pending)
      return this.#members.send(member, Requests, { ...request, id }).pipe(
        Effect.catch((error) =>
          fail(
            isQueueFull(error) ? "busy" : error._tag === "MessageTooLarge" ? "too-large" : "unreachable",
            error.message
          )
        ),
        Effect.flatMap(() => {
          if (pending.stage === "sent") pending.stage = "delivered"
          return Deferred.await(pending.response)
        }),
        (asking) =>
          PeerTimeout.orElse(asking, {
            duration: request.timeoutMs,
            // Accept a response that has arrived, even if the acknowledgment of the query was lost.
            orElse: () =>
              Deferred.isDoneUnsafe(pending.response) ? Deferred.await(pending.response) : timeouts[pending.stage]
          }),
        Effect.ensuring(Effect.sync(() => this.#pending.delete(id)))
      )
    })
  }

  #receive({ at = 0, id, last, part, problem }: typeof Reply.Type, origin: MemberId): Effect.Effect<unknown> {
    const pending = this.#pending.get(id)
    if (pending?.member !== origin) return Effect.void
    const { bytes, response } = pending
    pending.stage = "running"
    if (problem !== undefined) return Deferred.fail(response, problem)
    if (part === undefined) return Effect.void
    if (at + part.length > maxResponseBytes) return Deferred.complete(response, tooLarge)
    for (const [index, byte] of part.entries()) bytes[at + index] = byte
    pending.received += part.length
    if (last === true) pending.size = at + part.length
    if (pending.received !== pending.size) return Effect.void
    const decoded = json.decode(Uint8Array.from(bytes))
    return Result.isSuccess(decoded)
      ? Deferred.succeed(response, decoded.success)
      : Deferred.complete(response, fail("invalid", "the response is not JSON"))
  }

  #respond({ id, ...request }: Request & { readonly id: string }, origin: MemberId): Effect.Effect<unknown> {
    const reply = (fields: Omit<typeof Reply.Type, "id">) =>
      Effect.retry(this.#members.send(origin, Replies, { id, ...fields }), { while: isQueueFull, schedule: retries })
    const sendParts = (bytes: Uint8Array) =>
      Effect.forEach(
        Array.from({ length: Math.ceil(bytes.length / partBytes) }, (_, index) => index * partBytes),
        (at) => reply({ at, part: bytes.subarray(at, at + partBytes), last: at + partBytes >= bytes.length }),
        { concurrency: "unbounded", discard: true }
      )
    const finish = (response: Effect.Effect<Uint8Array, Problem>) =>
      Effect.ignore(Effect.matchEffect(response, { onFailure: (problem) => reply({ problem }), onSuccess: sendParts }))
    const find = (name: string) => [...this.#handlers].findLast((entry) => entry.name === name)
    const entry = find(request.name) ?? (Feed.isReserved(request.name) ? undefined : find(Feed.anyName))
    if (entry === undefined) return finish(noHandler)
    const announce = Effect.delay(Effect.ignore(reply({})), Math.min(announceMs, request.timeoutMs / 4))
    const run = Effect.suspend(() => entry.handler(request, origin)).pipe(
      Effect.flatMap((response) => Effect.orDie(json.encode(response))),
      Effect.catchDefect((defect) => fail("failed", String(defect))),
      Effect.filterOrElse((bytes) => bytes.length <= maxResponseBytes, () => tooLarge),
      Effect.raceFirst(Effect.andThen(announce, Effect.never)),
      Effect.timeoutOrElse({ duration: request.timeoutMs, orElse: () => timeouts.running })
    )
    const limited = Effect.acquireUseRelease(
      Effect.sync(() => ++this.#running),
      (running) => running > maxRunning ? fail("busy", `${maxRunning} queries are already running`) : run,
      () => Effect.sync(() => this.#running--)
    )
    return Effect.forkIn(finish(limited), entry.scope)
  }
}

/** A member must have only one channel, or it would reply to each query twice. The map is keyed by the `send` function,
 * which stays the same when the membership service is wrapped. */
const channels = new WeakMap<Members["send"], QueryChannel>()

/** Returns a member's channel, starting it on first use. */
export const of = (members: Members): Effect.Effect<QueryChannel> =>
  Effect.uninterruptible(Effect.suspend(() => {
    const known = channels.get(members.send)
    if (known !== undefined) return Effect.succeed(known)
    const channel = new QueryChannel(members)
    channels.set(members.send, channel)
    return Effect.as(channel.start(), channel)
  }))
