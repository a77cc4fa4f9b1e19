/** Typed requests and notifications between two threads. It uses callbacks, because the gateway does not load Effect.
 *
 * A contract declares the methods of one end. A request receives any number of chunks, and then one response. Messages
 * arrive in the order they were sent, except that batched messages wait for the end of the event loop's turn. Payloads
 * must be plain data that `structuredClone` accepts. They may contain secrets, so they must never be logged.
 *
 * Invariants: M5 (pending requests, and the messages that wait for a handler, are bounded). */
import type { MessagePort } from "node:worker_threads"
import * as Clock from "./Clock.ts"

/** Declares a method that has no response. */
export interface Notification<Input = void> {
  readonly input: Input
}

/** Declares a method that has a response. `Reason` is what the caller may say when it cancels. */
export interface Request<Input, Result extends object | string | boolean, Chunk = never, Reason = never> {
  readonly input: Input
  readonly result: Result
  readonly chunk: Chunk
  readonly reason: Reason
}

export type Field<Method, Name extends string> = Method extends { readonly [_ in Name]: infer Value } ? Value : never
export type RequestName<Api> = { [Name in keyof Api]: "result" extends keyof Api[Name] ? Name : never }[keyof Api]

/** The handler's side of a request. */
export interface Reply<Method> {
  readonly isCanceled: boolean
  onCancel: ((reason: Field<Method, "reason"> | undefined) => void) | undefined
  /** Sends a chunk. `onRead` runs once the caller has acknowledged it or canceled, so waiting for it gives
   * backpressure. */
  readonly write: (chunk: Field<Method, "chunk">, onRead?: () => void) => void
  readonly end: (result: Field<Method, "result">) => void
}

export type Handlers<Api> = {
  readonly [Name in keyof Api]: "result" extends keyof Api[Name]
    ? (input: Field<Api[Name], "input">, reply: Reply<Api[Name]>) => void
    : (input: Field<Api[Name], "input">) => void
}

export interface Options<Method> {
  /** Cancels the request if neither a chunk nor the response arrives in time. By default, there is no timeout. */
  readonly timeoutMs?: number | undefined
  /** Sends the request and its response together with others, because a message costs more than a small job. */
  readonly isBatched?: boolean
  /** Counts toward no limit, because the caller bounds these requests, which may wait for hours. */
  readonly isUnlimited?: boolean
  /** Buffers in the input that may be moved instead of copied. The caller must not use them afterward. */
  readonly transfer?: Transfer
  /** Every chunk must be acknowledged, in order, or the handler may stall. */
  readonly onChunk?: (chunk: Field<Method, "chunk">, acknowledge: () => void) => void
}

/** The caller's side of a request. Both methods do nothing once the request has ended. */
export interface Call<Method> {
  /** Tells the handler to stop, and ignores any further chunks and the response. */
  readonly cancel: (reason?: Field<Method, "reason">) => void
  /** Tells the handler to stop, but still waits for its response. */
  readonly stop: () => void
}

export type Message =
  | readonly [kind: "notify", method: PropertyKey, input: unknown]
  | readonly [kind: "request", method: PropertyKey, input: unknown, id: number, isBatched: boolean]
  | readonly [kind: "chunk" | "response" | "cancel", id: number, value: unknown]
  | readonly [kind: "read", id: number]
  | readonly [kind: "batch", messages: ReadonlyArray<Message>]

/** One end of a direct connection between two threads. It must be listed in `transfer`. */
export type Port = MessagePort

type Transfer = Array<ArrayBuffer | Port> | undefined
type Post = (message: Message, transfer?: Transfer) => void
type Untyped = Record<"result" | "chunk" | "reason", unknown>

type Kind = keyof typeof limits

interface Pending {
  readonly done: (result: unknown) => void
  readonly onChunk: Options<Untyped>["onChunk"]
  readonly post: Post
  readonly kind: Kind
  cancelTimer: Clock.Cancel | undefined
}

interface Responder extends Reply<Untyped> {
  isCanceled: boolean
  /** The callbacks of unacknowledged chunks, oldest first. */
  readonly unread: Array<(() => void) | undefined>
}

export const maxPending = 8192
/** Batched requests have their own limit, so that a backlog of jobs cannot crowd out lookups and deploys. */
export const maxBatched = 32_768
export const maxHeld = 4096
const limits = { single: maxPending, batched: maxBatched, unlimited: Infinity }

export class Channel<Remote, Local> {
  readonly #post: Post
  readonly #clock: Clock.Clock
  readonly #handlers = new Map<PropertyKey, (input: unknown, reply?: Reply<Untyped>) => void>()
  readonly #pending = new Map<number, Pending>()
  readonly #replies = new Map<number, Responder>()
  readonly #held: Array<Message> = []
  readonly #batch: Array<Message> = []
  readonly #counts: Record<Kind, number> = { single: 0, batched: 0, unlimited: 0 }
  #lastId = 0
  #isClosed = false

  /** `post` must pass each message, in order, to the other end's `receive`. */
  constructor(post: Post, clock = Clock.system) {
    this.#clock = clock
    this.#post = post
  }

  /** Adds handlers, and runs them for the messages that arrived earlier. */
  handle(handlers: Partial<Handlers<Local>>): void {
    for (const [method, handler] of Object.entries(handlers)) this.#handlers.set(method, handler as () => void)
    for (const message of this.#held.splice(0)) this.receive(message)
  }

  notify<Name extends Exclude<keyof Remote, RequestName<Remote>>>(
    method: Name,
    input: Field<Remote[Name], "input">,
    transfer?: Transfer
  ): void {
    this.#post(["notify", method, input], transfer)
  }

  /** Unless the request is canceled, `done` runs exactly once. It receives undefined if the request times out, the
   * channel is closed, or too many requests are pending. */
  request<Name extends RequestName<Remote>>(
    method: Name,
    input: Field<Remote[Name], "input">,
    { isBatched = false, isUnlimited = false, onChunk, timeoutMs, transfer }: Options<Remote[Name]>,
    done: (result: Field<Remote[Name], "result"> | undefined) => void
  ): Call<Remote[Name]> {
    const id = ++this.#lastId
    const post = isBatched ? this.#postBatched : this.#post
    const call: Call<Remote[Name]> = {
      cancel: (reason) => this.#remove(id) && post(["cancel", id, reason]),
      stop: () => void (this.#pending.has(id) && post(["cancel", id, undefined]))
    }
    const limited = isBatched ? "batched" : "single"
    const kind = isUnlimited ? "unlimited" : limited
    if (this.#isClosed || this.#counts[kind] >= limits[kind]) done(undefined)
    else {
      this.#counts[kind]++
      // Timers run before I/O, so defer the timeout in case the response has arrived but has not been read yet.
      const cancelTimer = timeoutMs === undefined
        ? undefined
        : this.#clock.setTimer(timeoutMs, () => setImmediate(this.#expire, id))
      this.#pending.set(id, { done, onChunk, post, kind, cancelTimer } as Pending)
      post(["request", method, input, id, isBatched], transfer)
    }
    return call
  }

  /** Like `request`, but returns a promise. */
  ask<Name extends RequestName<Remote>>(
    method: Name,
    input: Field<Remote[Name], "input">,
    timeoutMs?: number
  ): Promise<Field<Remote[Name], "result"> | undefined> {
    return new Promise((done) => this.request(method, input, { timeoutMs }, done))
  }

  readonly receive = (message: Message): void => {
    switch (message[0]) {
      case "batch":
        return message[1].forEach(this.receive)
      case "notify":
      case "request": {
        const handler = this.#handlers.get(message[1])
        if (handler === undefined) return this.#hold(message)
        return handler(message[2], message[0] === "request" ? this.#makeReply(message[3], message[4]) : undefined)
      }
      case "response":
        return this.#remove(message[1])?.done(message[2])
      case "chunk":
        return this.#onChunk(message[1], message[2])
      case "read":
        return this.#replies.get(message[1])?.unread.shift()?.()
      case "cancel":
        if (this.#held.some((held) => held[3] === message[1])) return this.#hold(message)
        return this.#onCancel(message[1], message[2])
    }
  }

  /** Ends all pending and future requests without a response. */
  close(): void {
    this.#isClosed = true
    for (const id of this.#pending.keys()) this.#remove(id)?.done(undefined)
  }

  readonly #postBatched: Post = (message) => {
    if (this.#batch.push(message) === 1) setImmediate(() => this.#post(["batch", this.#batch.splice(0)]))
  }

  readonly #expire = (id: number): void => {
    const pending = this.#pending.get(id)
    if (pending?.cancelTimer === undefined) return
    this.#remove(id)
    pending.post(["cancel", id, undefined])
    pending.done(undefined)
  }

  #remove(id: number): Pending | undefined {
    const pending = this.#pending.get(id)
    this.#pending.delete(id)
    if (pending !== undefined) this.#counts[pending.kind]--
    pending?.cancelTimer?.()
    return pending
  }

  #hold(message: Message): void {
    if (this.#held.push(message) > maxHeld) this.#held.shift()
  }

  #onChunk(id: number, chunk: unknown): void {
    const pending = this.#pending.get(id)
    if (pending?.onChunk === undefined) return
    pending.cancelTimer?.()
    pending.cancelTimer = undefined
    pending.onChunk(chunk, () => void (this.#pending.has(id) && pending.post(["read", id])))
  }

  #onCancel(id: number, reason: unknown): void {
    const reply = this.#replies.get(id)
    if (reply === undefined) return
    this.#replies.delete(id)
    reply.isCanceled = true
    reply.onCancel?.(reason)
    for (const onRead of reply.unread.splice(0)) onRead?.()
  }

  #makeReply(id: number, isBatched: boolean): Responder {
    const post = isBatched ? this.#postBatched : this.#post
    const reply: Responder = {
      isCanceled: false,
      onCancel: undefined,
      unread: [],
      write: (chunk, onRead) => {
        if (reply.isCanceled) return onRead?.()
        reply.unread.push(onRead)
        post(["chunk", id, chunk])
      },
      end: (result) => {
        this.#replies.delete(id)
        post(["response", id, result])
      }
    }
    this.#replies.set(id, reply)
    return reply
  }
}

/** Creates both ends of a channel on one thread. Delivery is synchronous unless `schedule` defers it. */
export const pair = <A, B>(
  schedule = (deliver: () => void): void => deliver(),
  clock = Clock.system
): readonly [Channel<A, B>, Channel<B, A>] => {
  const first: Channel<A, B> = new Channel((message) => schedule(() => second.receive(message)), clock)
  const second: Channel<B, A> = new Channel((message) => schedule(() => first.receive(message)), clock)
  return [first, second]
}
