/** Manages the connections used for state exchange. Passes received messages to the SWIM core, and writes the
 * messages that the core sends.
 *
 * There can be `maxStreams` incoming and `maxStreams` outgoing connections, each limited by `maxBytes` and
 * `timeoutMs`. A malformed frame closes only the connection that it arrived on. Incoming streams have odd IDs and
 * outgoing streams have even IDs. Invariants: M5 (queues and tables are bounded). */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Socket from "effect/socket/Socket"
import { Countdown } from "../actor/Countdown.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import type { Address } from "../swim/Member.ts"
import type { Message } from "../swim/Message.ts"
import type { StreamFrame } from "../wire/StreamFrame.ts"
import type { Counters } from "./Metrics.ts"
import { isRefusal } from "./Refusal.ts"
import { HandshakeFailed, type ResolvedAddress, type Transport } from "./Transport.ts"

export type StreamInput =
  | { readonly _tag: "StreamOpened"; readonly stream: number; readonly remote: Address; readonly initiator: boolean }
  | { readonly _tag: "StreamReceived"; readonly stream: number; readonly messages: ReadonlyArray<Message> }
  | {
    readonly _tag: "StreamClosed"
    readonly stream: number
    readonly error?: string
    readonly refused?: boolean
    readonly resolved?: ReadonlyArray<ResolvedAddress>
  }

interface Connection {
  readonly id: number
  /** The deadline, in monotonic milliseconds. */
  readonly lifetime: Countdown
  /** The reader fiber. Interrupting it closes the connection. */
  readonly fiber: Fiber.Fiber<unknown, unknown>
  /** Frames waiting to be written. */
  outgoing: Array<Uint8Array>
  /** The total bytes queued since the connection opened. */
  queued: number
  /** Undefined until the connection is open. */
  writer: Socket.Writer | undefined
  writing: boolean
  /** True once the peer has said that it supports our compression algorithm. */
  compress: boolean
  /** True once this side has finished queuing frames. */
  ended: boolean
  /** True once the peer has finished sending. */
  remoteEnded: boolean
  /** Why this side aborted the connection, if it did. */
  broken: string | undefined
  /** True once the core knows that the stream is closed. */
  done: boolean
}

export interface Options {
  readonly transport: Pick<Transport["Service"], "dial">
  /** The name of the compression algorithm that `framing` supports. */
  readonly compression?: string | undefined
  readonly framing: StreamFrame
  /** The bytes that both sides send first on every stream. */
  readonly greeting: Uint8Array
  readonly counters: Counters
  /** Runs an effect in the background, within the member's scope. */
  readonly fork: (effect: Effect.Effect<void>) => unknown
  readonly clock: Clock.Clock
  readonly maxStreams: number
  /** The name of the codec, for diagnosing a mismatch. */
  readonly codec?: string | undefined
  readonly maxBytes: number
  readonly timeoutMs: number
  readonly openTimeoutMs: number
  /** Logs that a connection sent invalid data. */
  readonly complain: (reason: string, remote: Address) => Effect.Effect<void>
  /** Sends an input to the actor, waiting while its mailbox is full. */
  readonly post: (input: StreamInput) => Effect.Effect<void>
}

/** The close code that drops a connection without flushing it. */
const goingAway = 1001
/** If a stream opens with an unreadable message and no readable one follows within this many milliseconds, the peer
 * uses another codec. */
const foreignMs = 500

export class Streams {
  private readonly connections = new Map<number, Connection>()
  private readonly options: Options
  private accepted = 0
  private dialed = 0
  private nextId = 1
  private watched = false

  constructor(options: Options) {
    this.options = options
  }

  /** The number of open connections. */
  get open(): number {
    return this.connections.size
  }

  /** Serves one accepted connection until it ends. */
  readonly accept = (socket: Socket.Socket, remote: Address): Effect.Effect<void> =>
    Effect.suspend(() => {
      const { counters, maxStreams } = this.options
      if (this.accepted >= maxStreams) {
        counters.reject("too-many-streams")
        return Effect.scoped(Effect.ignore(socket.reader)) // releasing the reader closes the connection
      }
      this.accepted++
      counters.streamsAccepted++
      const id = this.nextId
      this.nextId += 2
      return Effect.ensuring(
        this.serve(id, false, remote, Effect.succeed(socket)),
        Effect.sync(() => {
          this.accepted--
        })
      )
    })

  /** Opens a connection for the core, and reports the result through the mailbox. With `isSeedName`, it reports the
   * name's addresses instead, if the transport can list them. */
  dial(id: number, to: Address, isSeedName = false): void {
    const { counters, fork, maxStreams, openTimeoutMs, post, transport } = this.options
    if (this.dialed >= maxStreams) {
      counters.reject("too-many-streams")
      fork(post({ _tag: "StreamClosed", stream: id, error: "too many streams" }))
      return
    }
    this.dialed++
    counters.streamsDialed++
    const released = Effect.sync(() => {
      this.dialed--
    })
    const connect = this.serve(id, true, to, transport.dial(to, { openTimeoutMs }))
    fork(Effect.ensuring(isSeedName ? this.resolve(id, to, connect) : connect, released))
  }

  /** If the lookup finds nothing, `connect` dials the name and reports why. */
  private resolve(stream: number, seed: Address, connect: Effect.Effect<void>): Effect.Effect<void> {
    const { post, timeoutMs, transport } = this.options
    const { resolve } = transport.dial
    if (resolve === undefined) return connect

    return Effect.flatMap(PeerTimeout.option(resolve(seed), timeoutMs), (found) => {
      if (found._tag === "None") return post({ _tag: "StreamClosed", stream, error: "open-timeout" })
      return found.value.length === 0 ? connect : post({ _tag: "StreamClosed", stream, resolved: found.value })
    })
  }

  /** Queues messages. `end` marks the last batch, and the connection closes once both sides have sent their last
   * batch. */
  send(id: number, messages: ReadonlyArray<Message>, end: boolean): void {
    const connection = this.connections.get(id)
    if (connection === undefined || connection.ended) return // already closed; `finish` notifies the core
    const { compression, framing } = this.options
    const [first] = messages
    const batch = compression !== undefined && isOpening(first) ? messages.with(0, { ...first, compression }) : messages
    if (batch.length > 0) this.queue(connection, framing.encode(batch, connection.compress))
    if (end) {
      this.queue(connection, framing.end)
      connection.ended = true
    }
    this.flush(connection)
  }

  private queue(connection: Connection, frame: Uint8Array): void {
    connection.queued += frame.length
    if (connection.queued <= this.options.maxBytes) connection.outgoing.push(frame)
    else if (connection.broken === undefined) {
      this.options.counters.reject("stream-too-large")
      this.abort(connection, "stream-too-large")
    }
  }

  /** Flushes and closes a connection. */
  close(id: number): void {
    const connection = this.connections.get(id)
    if (connection === undefined) return
    connection.done = true
    connection.ended = true
    this.flush(connection)
  }

  /** Writes queued frames, and closes the connection once both sides have finished. */
  private flush(connection: Connection): void {
    const { outgoing, writer } = connection
    if (writer === undefined || connection.writing) return
    if (Arr.isReadonlyArrayNonEmpty(outgoing)) {
      connection.outgoing = []
      connection.writing = true
      this.options.fork(Effect.matchCause(writer.writeAll(outgoing), {
        onSuccess: () => {
          connection.writing = false
          this.flush(connection)
        },
        onFailure: (cause) => this.abort(connection, reasonOf(cause) ?? "closed")
      }))
    } else if (connection.ended && (connection.remoteEnded || connection.done)) connection.fiber.interruptUnsafe()
  }

  /** Closes a connection immediately, so that a peer cannot hold it open by not reading. */
  private abort(connection: Connection, reason: string): void {
    connection.broken ??= reason
    connection.ended = true
    connection.fiber.interruptUnsafe()
  }

  /** Enforces connection deadlines. The timer runs only while connections are open. */
  private watch(): void {
    if (this.watched) return
    this.watched = true
    const { clock, fork, timeoutMs } = this.options
    fork(Effect.gen({ self: this }, function*() {
      while (this.connections.size > 0) {
        const now = monotonicMillis(clock)
        // A connection that opens in the meantime needs its first step no sooner than this.
        let next = new Countdown({ ms: timeoutMs, now }).wakeAt
        for (const connection of this.connections.values()) {
          if (connection.lifetime.advance(now)) this.abort(connection, "timeout")
          else next = Math.min(next, connection.lifetime.wakeAt)
        }
        yield* Effect.sleep(Math.ceil(next - now))
      }
      this.watched = false
    }))
  }

  /** Runs a connection until both sides finish or an error occurs. */
  private serve(
    id: number,
    initiator: boolean,
    remote: Address,
    dialed: Effect.Effect<Socket.Socket>
  ): Effect.Effect<void> {
    return Effect.withFiber((fiber) => {
      const { clock, greeting, post, timeoutMs } = this.options
      const connection: Connection = {
        id,
        lifetime: new Countdown({ ms: timeoutMs, now: monotonicMillis(clock) }),
        fiber,
        outgoing: greeting.length > 0 ? [greeting] : [],
        queued: 0,
        writer: undefined,
        writing: false,
        compress: false,
        ended: false,
        remoteEnded: false,
        broken: undefined,
        done: false
      }
      this.connections.set(id, connection)
      this.watch()
      const run = Effect.gen({ self: this }, function*() {
        const socket = yield* dialed
        const pull = yield* Socket.readerBytes(socket)
        const writer = yield* socket.writer
        connection.writer = writer
        yield* post({ _tag: "StreamOpened", stream: id, remote, initiator })
        // The initiator holds back its greeting to send it together with the first message.
        if (!initiator || connection.ended) this.flush(connection)
        yield* Effect.onExit(
          this.receive(connection, pull, remote),
          () =>
            connection.broken === undefined
              ? Effect.void
              : Effect.ignore(writer.write(new Socket.CloseEvent(goingAway)))
        )
      })
      const ended = Effect.onExit(Effect.scoped(run), (exit) => {
        this.connections.delete(id)
        return this.finish(connection, Exit.isSuccess(exit) ? undefined : exit.cause)
      })
      return Effect.ignore(ended)
    })
  }

  /** Decodes incoming messages and posts them to the actor. Queued frames are still written after the peer closes. */
  private readonly receive = Effect.fnUntraced(function*(
    this: Streams,
    connection: Connection,
    pull: Effect.Effect<ReadonlyArray<Uint8Array>, Socket.SocketError>,
    remote: Address
  ): Effect.fn.Return<void> {
    const { complain, counters, framing, maxBytes, post } = this.options
    let unreadable = 0
    let readable = 0
    const decoder = framing.decoder((reason) => {
      if (reason === "malformed-message") unreadable++
      counters.reject(reason)
    })
    let received = 0
    while (true) {
      const isForeign = () => readable === 0 && unreadable > 0
      const pulled = yield* Effect.exit(
        isForeign() ? Effect.timeoutOrElse(pull, { duration: foreignMs, orElse: () => Effect.succeed([]) }) : pull
      )
      if (Exit.isFailure(pulled)) {
        yield* this.finish(connection, pulled.cause)
        if (connection.outgoing.length === 0 && !connection.writing) return
        return yield* Effect.never
      }
      const messages: Array<Message> = []
      let broken: string | undefined
      for (const chunk of pulled.value) {
        received += chunk.length
        broken ??= received > maxBytes ? "stream-too-large" : decoder.push(chunk, messages)
      }
      const [first] = messages
      if (isOpening(first)) connection.compress = first.compression === this.options.compression
      if (messages.length > 0) yield* post({ _tag: "StreamReceived", stream: connection.id, messages })
      readable += messages.length
      if (broken !== undefined) counters.reject(broken)
      else if (isForeign() && (decoder.ended || pulled.value.length === 0)) {
        // Respond, so that the peer notices the mismatch too.
        this.send(connection.id, [{ _tag: "Who" }], true)
        broken = `codec mismatch: this member uses the ${this.options.codec ?? "binary"} codec, and the peer does not`
      }
      if (broken !== undefined) {
        connection.broken = broken
        yield* complain(broken, remote)
        return this.flush(connection) // send our greeting so the peer can diagnose the mismatch
      }
      if (!decoder.ended || connection.remoteEnded) continue
      connection.remoteEnded = true
      this.flush(connection)
    }
  })

  /** Notifies the core that the stream has closed, unless the core already knows. */
  private finish(connection: Connection, cause: Cause.Cause<Socket.SocketError> | undefined): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (connection.done) return Effect.void
      connection.done = true
      const reason = connection.broken ?? (cause && reasonOf(cause))
      const error = cause && Cause.squash(cause)
      if (reason !== undefined) this.options.counters.streamsFailed++
      return this.options.post({
        _tag: "StreamClosed",
        stream: connection.id,
        ...(reason === undefined ? {} : { error: reason, refused: Socket.isSocketError(error) && isRefusal(error) })
      })
    })
  }
}

/** Whether this is a side's first message in an exchange. That message names the compression it supports. */
const isOpening = (message: Message | undefined): message is Extract<Message, { _tag: "SyncDigest" | "SyncBuckets" }> =>
  message?._tag === "SyncDigest" || message?._tag === "SyncBuckets"

const isHandshake = Schema.is(HandshakeFailed)

/** Maps the OS error code of a failed connection attempt to a reason. */
const dialFailureReason = (cause: unknown): string => {
  switch (typeof cause === "object" && cause !== null && "code" in cause ? cause.code : undefined) {
    case "ENOTFOUND":
    case "EAI_AGAIN":
    case "EAI_NODATA":
    case "EAI_NONAME":
      return "unknown host name"
    case "ENOTIP":
      return "a datagram-only transport needs an IP address"
    case "EHOSTUNREACH":
    case "ENETUNREACH":
      return "unreachable"
    default:
      return "refused"
  }
}

/** Returns a short, constant reason for a failure, or undefined for a clean close. */
const reasonOf = (cause: Cause.Cause<Socket.SocketError>): string | undefined => {
  if (Cause.hasInterruptsOnly(cause)) return undefined // closed locally
  const error = Cause.squash(cause)
  if (!Socket.isSocketError(error)) return "defect"
  const { reason } = error
  switch (reason._tag) {
    case "SocketCloseError":
      return reason.code === 1000 ? undefined : "closed"
    case "SocketOpenError":
      if (isHandshake(reason.cause)) return reason.cause.reason === "closed" ? "closed" : "no common cluster key"
      return reason.kind === "Timeout" ? "open-timeout" : dialFailureReason(reason.cause)
    case "SocketReadError":
      return "reset"
    default:
      return "write-failed"
  }
}
