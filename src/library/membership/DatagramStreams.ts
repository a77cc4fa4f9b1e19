/** Implements short-lived reliable streams on the gossip socket. They carry state exchanges when the transport is
 * datagram-only.
 *
 * Segments use the same envelope as gossip, and are retransmitted until acknowledged. An incoming stream is served
 * only after the peer echoes the stream's random ID. This proves that the peer's address is not spoofed before the
 * member list is sent to it. Invariants: M5 (queues and tables are bounded), M6 (no datagram exceeds its budget). */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Result from "effect/Result"
import * as Socket from "effect/socket/Socket"
import { Countdown } from "../actor/Countdown.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import { type Address, sameAddress } from "../swim/Member.ts"
import type { Params } from "../swim/Params.ts"
import * as Bytes from "../wire/Bytes.ts"
import * as Segment from "../wire/Segment.ts"
import type { Sealing } from "./Sealing.ts"
import type { Datagrams, Incoming, Transport } from "./Transport.ts"

interface Options {
  readonly socket: Datagrams
  readonly sealing: Sealing
  readonly clock: Clock.Clock
  /** Returns a random number from 0 to 1. */
  readonly random: () => number
  readonly params: () => Params
  readonly fork: (effect: Effect.Effect<void>) => unknown
  readonly accept: (socket: Socket.Socket, remote: Address) => Effect.Effect<void>
}

interface Connection {
  readonly id: number
  readonly remote: Address
  /** The ID that the peer uses for this stream, or 0 until the peer responds. */
  peer: number
  state: "dialing" | "unconfirmed" | "open" | "closed"
  readonly lifetime: Countdown
  readonly opened: Deferred.Deferred<void, Socket.SocketError>
  /** Unacknowledged segments, in sequence order. */
  readonly unacked: Map<number, { readonly kind: number; readonly data: Uint8Array; sentAt: number }>
  nextOut: number
  /** Segments that arrived ahead of `nextIn`. */
  readonly held: Map<number, Segment.Segment>
  nextIn: number
  readonly inbox: Queue.Queue<Uint8Array, Socket.SocketError>
}

/** This byte precedes the envelope, so that segments can be distinguished from gossip without decryption. */
const marker = Uint8Array.of(0x44)
/** The maximum number of segments in flight per stream. */
const windowSize = 32
const maxUnread = 256
const empty = new Uint8Array(0)

const openError = (kind: "Timeout" | "Unknown", code?: string): Socket.SocketError =>
  new Socket.SocketError({ reason: new Socket.SocketOpenError({ kind, cause: { code } }) })

const endInbox = ({ inbox }: Connection, code: number): void =>
  void Queue.failCauseUnsafe(
    inbox,
    Cause.fail(new Socket.SocketError({ reason: new Socket.SocketCloseError({ code }) }))
  )

export class DatagramStreams {
  private readonly connections = new Map<number, Connection>()
  private readonly options: Options
  private ticking = false

  constructor(options: Options) {
    this.options = options
  }

  /** Reads from the socket, handling segments and returning all other datagrams. */
  readonly pull: Datagrams["pull"] = Effect.gen({ self: this }, function*() {
    while (true) {
      const rest: Array<Incoming> = []
      for (const { from, payload } of yield* this.options.socket.pull) {
        if (payload[0] !== marker[0]) {
          rest.push({ from, payload })
          continue
        }
        const envelope = payload.subarray(marker.length)
        const opened = this.options.sealing.open(envelope)
        const segment = Result.isSuccess(opened) ? Segment.decode(opened.success) : undefined
        if (segment === undefined) rest.push({ from, payload: envelope }) // the actor counts and logs the rejection
        else if (segment.kind === Segment.Kind.open) yield* this.onOpen(segment, from)
        else if (segment.kind === Segment.Kind.ack) this.onAck(segment)
        else this.onData(segment, from)
      }
      if (Arr.isReadonlyArrayNonEmpty(rest)) return rest
    }
  })

  readonly dial: Transport["Service"]["dial"] = (to, { openTimeoutMs = 1000 } = {}) =>
    Effect.map(this.create(to, "dialing", 0), (connection) => {
      connection.unacked.set(0, { kind: Segment.Kind.open, data: empty, sentAt: -Infinity })
      this.flush(connection)
      const orElse = () => Effect.fail(openError("Timeout"))
      const opened = PeerTimeout.orElse(Deferred.await(connection.opened), { duration: openTimeoutMs, orElse })
      return this.toSocket(connection, opened)
    })

  private create(remote: Address, state: Connection["state"], peer: number): Effect.Effect<Connection> {
    return Effect.map(Queue.bounded<Uint8Array, Socket.SocketError>(maxUnread + windowSize), (inbox) => {
      const { clock, params, random } = this.options
      let id = 0
      while (id === 0 || this.connections.has(id)) id = Math.floor(random() * 2 ** 32)
      const connection: Connection = {
        id,
        remote,
        peer,
        state,
        lifetime: new Countdown({ ms: params().streamTimeout, now: monotonicMillis(clock) }),
        opened: Deferred.makeUnsafe(),
        unacked: new Map(),
        nextOut: 1,
        held: new Map(),
        nextIn: 1,
        inbox
      }
      this.connections.set(id, connection)
      this.startTimer()
      return connection
    })
  }

  private toSocket(connection: Connection, opened: Effect.Effect<void, Socket.SocketError>): Socket.Socket {
    const enqueue = (kind: number, data: Uint8Array) =>
      connection.unacked.set(connection.nextOut++, { kind, data, sentAt: -Infinity })
    const writeAll = (chunks: ReadonlyArray<unknown>) =>
      Effect.sync(() => {
        const { params, sealing } = this.options
        const bytes = Bytes.concat(chunks.filter((chunk) => chunk instanceof Uint8Array))
        const size = params().datagramBudget - marker.length - sealing.overhead - Segment.overhead
        for (let at = 0; at < bytes.length; at += size) enqueue(Segment.Kind.data, bytes.subarray(at, at + size))
        this.flush(connection)
      })
    const close = Effect.sync(() => {
      if (connection.state === "dialing") connection.unacked.clear()
      else enqueue(Segment.Kind.end, empty)
      connection.state = "closed"
      this.flush(connection)
    })
    const reader = { pull: Queue.takeAll(connection.inbox), upgrade: () => Effect.die("TLS needs a TCP stream") }
    return Socket.make({
      reader: Effect.addFinalizer(() => close).pipe(Effect.andThen(opened), Effect.as(reader)),
      writer: Effect.succeed({ write: (chunk) => writeAll([chunk]), writeAll })
    })
  }

  private readonly onOpen = Effect.fnUntraced(
    function*(this: DatagramStreams, segment: Segment.Segment, from: Address) {
      const all = [...this.connections.values()]
      const known = all.find(({ peer, remote }) => peer === segment.from && sameAddress(remote, from))
      if (known === undefined && all.length >= 4 * this.options.params().maxStreams) {
        const oldest = all.find(({ state }) => state === "unconfirmed")
        if (oldest === undefined) return
        this.connections.delete(oldest.id)
      }
      const { id } = known ?? (yield* this.create(from, "unconfirmed", segment.from))
      this.acknowledge({ ...segment, to: id }, from)
    }
  )

  private onAck({ from, seq, to }: Segment.Segment): void {
    const connection = this.connections.get(to)
    if (connection === undefined || !connection.unacked.delete(seq)) return
    if (connection.state === "dialing") {
      connection.state = "open"
      connection.peer = from
      Deferred.doneUnsafe(connection.opened, Effect.void)
    }
    this.flush(connection)
  }

  private onData(segment: Segment.Segment, from: Address): void {
    const connection = this.connections.get(segment.to)
    // Acknowledge segments of finished streams too, so that the peer stops retransmitting.
    if (connection?.peer !== segment.from || connection.state === "closed") return this.acknowledge(segment, from)
    const { held, inbox } = connection
    if (segment.seq >= connection.nextIn + windowSize || Queue.sizeUnsafe(inbox) >= maxUnread) return
    this.acknowledge(segment, from)
    if (segment.seq >= connection.nextIn) held.set(segment.seq, segment)
    for (let next = held.get(connection.nextIn); next !== undefined; next = held.get(connection.nextIn)) {
      held.delete(connection.nextIn++)
      if (next.kind === Segment.Kind.end) endInbox(connection, 1000)
      else Queue.offerUnsafe(inbox, next.data)
    }
    if (connection.state !== "unconfirmed") return
    connection.state = "open"
    this.options.fork(this.options.accept(this.toSocket(connection, Effect.void), connection.remote))
  }

  private acknowledge({ from, seq, to }: Segment.Segment, remote: Address): void {
    this.send([{ kind: Segment.Kind.ack, to: from, from: to, seq, data: empty }], remote)
  }

  /** Sends the segments in the window that are new or due for retransmission. Removes a closed stream once the peer
   * has acknowledged every segment. */
  private flush({ id, opened, peer, remote, state, unacked }: Connection): void {
    if (state === "closed" && unacked.size === 0) this.connections.delete(id)
    const now = monotonicMillis(this.options.clock)
    const due: Array<Segment.Segment> = []
    const [first = 0] = unacked.keys()
    for (const [seq, pending] of unacked) {
      if (seq >= first + windowSize) break
      if (now - pending.sentAt < this.options.params().probeTimeout / 4) continue
      pending.sentAt = now
      due.push({ kind: pending.kind, to: peer, from: id, seq, data: pending.data })
    }
    this.send(due, remote, () => Deferred.doneUnsafe(opened, Effect.fail(openError("Unknown", "ENOTIP"))))
  }

  private send(segments: ReadonlyArray<Segment.Segment>, to: Address, onBadAddress?: () => void): void {
    if (!Arr.isReadonlyArrayNonEmpty(segments)) return
    const { fork, sealing, socket } = this.options
    const batch = Arr.map(
      segments,
      (one) => ({ to, payload: Bytes.concat([marker, sealing.seal(Segment.encode(one))]) })
    )
    fork(Effect.catch(socket.sendAll(batch), ({ reason }) =>
      Effect.sync(() => {
        if (reason === "no-address") onBadAddress?.()
      })))
  }

  /** Retransmits segments and expires streams. The timer runs only while there are streams. */
  private startTimer(): void {
    if (this.ticking) return
    this.ticking = true
    const { clock, fork, params } = this.options
    fork(Effect.gen({ self: this }, function*() {
      while (this.connections.size > 0) {
        yield* Effect.sleep(Math.ceil(params().probeTimeout / 8))
        for (const connection of this.connections.values()) {
          if (!connection.lifetime.advance(monotonicMillis(clock))) this.flush(connection)
          else {
            this.connections.delete(connection.id)
            endInbox(connection, 1006)
          }
        }
      }
      this.ticking = false
    }))
  }
}
