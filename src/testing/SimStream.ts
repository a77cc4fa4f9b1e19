/** A simulated TCP connection: ordered and reliable, with backpressure. Packet loss delays data, and a partition
 * holds it until the network heals. */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Effect from "effect/Effect"
import * as Socket from "effect/socket/Socket"
import type { World } from "./World.ts"

interface Host {
  readonly ip: string
  readonly streams: Set<Pipe>
}

/** The parts of `SimNet` that connections depend on. */
interface Network {
  readonly world: World
  readonly conditions: { readonly loss: number; readonly bandwidth?: number }
  readonly counters: { segments: number; bytes: number }
  readonly onSend?: ((from: string, to: string, bytes: Uint8Array, kind: "segment") => void) | undefined
  latency(): number
  isCut(from: string, to: string): boolean
  at(host: Host, run: () => void): void
}

export type OpenFailure = "Refused" | "Timeout"

/** Writers block once this many bytes are in flight or unread. */
const windowBytes = 256 * 1024
const retransmitMs = 200

/** One end of a connection. */
export class Pipe {
  readonly net: Network
  readonly host: Host
  peer: Pipe | undefined = undefined
  /** Received data that has not been read yet. */
  readonly inbox: Array<Uint8Array> = []
  /** The error that reads fail with once the inbox is drained. */
  ended: Socket.SocketError | undefined = undefined
  /** Bytes sent that the peer has not read yet. */
  unread = 0
  private readonly outgoing: Array<
    { readonly at: number; readonly arrive: (peer: Pipe) => void; readonly urgent: boolean }
  > = []
  /** When the last byte written so far leaves this end. */
  private sentAt = 0
  private pumping = false
  private waiter: (() => void) | undefined = undefined
  private readonly writers: Array<() => void> = []

  constructor(net: Network, host: Host) {
    this.net = net
    this.host = host
    host.streams.add(this)
  }

  get closed(): boolean {
    return this.ended !== undefined
  }

  send(bytes: Uint8Array): void {
    this.unread += bytes.length
    if (this.peer !== undefined) this.net.onSend?.(this.host.ip, this.peer.host.ip, bytes, "segment")
    this.net.counters.segments++
    this.net.counters.bytes += bytes.length
    const { conditions: { bandwidth = Infinity }, world } = this.net
    this.sentAt = Math.max(this.sentAt, world.now) + 1000 * bytes.length / bandwidth
    this.carry((peer) => {
      peer.inbox.push(bytes)
      peer.wake()
    })
  }

  /** Closes gracefully. The peer receives any data in flight, then the close code. */
  close(code: number): void {
    if (this.closed) return
    this.carry((peer) => peer.end(closeError(code)))
    this.end(closeError(code))
  }

  /** Aborts the connection. The peer is notified unless the link is cut. */
  reset(reason: string): void {
    if (this.closed) return
    this.inbox.length = 0
    this.carry((peer) => {
      peer.inbox.length = 0
      peer.end(readError(reason))
    }, true)
    this.end(readError(reason))
  }

  readonly pull: Effect.Effect<NonEmptyReadonlyArray<Uint8Array>, Socket.SocketError> = Effect.callback((resume) => {
    const take = () => {
      const [first, ...rest] = this.inbox
      if (first !== undefined) {
        this.inbox.length = 0
        let bytes = first.length
        for (const chunk of rest) bytes += chunk.length
        this.acknowledge(bytes)
        resume(Effect.succeed([first, ...rest]))
        return true
      }
      if (this.ended === undefined) return false
      resume(Effect.fail(this.ended))
      return true
    }
    if (take()) return
    const wait = () => {
      this.waiter = undefined // clear first, since the reader may pull again before `take` returns
      if (!take()) this.waiter = wait
    }
    this.waiter = wait
    return Effect.sync(() => {
      if (this.waiter === wait) this.waiter = undefined
    })
  })

  write(chunk: Uint8Array | string | Socket.CloseEvent): Effect.Effect<void, Socket.SocketError> {
    return Effect.suspend(() => {
      if (Socket.isCloseEvent(chunk)) {
        this.close(chunk.code)
        return Effect.void
      }
      if (this.ended !== undefined) return Effect.fail(this.ended)
      this.send(typeof chunk === "string" ? new TextEncoder().encode(chunk) : chunk.slice())
      if (this.unread <= windowBytes) return Effect.void
      return Effect.callback<void, Socket.SocketError>((resume) => {
        this.writers.push(() => resume(this.ended === undefined ? Effect.void : Effect.fail(this.ended)))
      })
    })
  }

  private acknowledge(bytes: number): void {
    const peer = this.peer
    if (peer === undefined) return
    peer.unread -= bytes
    if (peer.unread <= windowBytes) peer.releaseWriters()
  }

  private releaseWriters(): void {
    for (const release of this.writers.splice(0)) release()
  }

  private end(error: Socket.SocketError): void {
    if (this.closed) return
    this.ended = error
    this.host.streams.delete(this)
    this.wake()
    this.releaseWriters()
  }

  private wake(): void {
    this.waiter?.()
  }

  /** Schedules `arrive` to run at the peer, in order and after the network latency. */
  private carry(arrive: (peer: Pipe) => void, urgent = false): void {
    if (this.peer === undefined) return
    if (urgent) this.outgoing.length = 0
    const { net } = this
    const lost = net.conditions.loss > 0 && net.world.random() < net.conditions.loss
    this.outgoing.push({
      at: Math.max(this.sentAt, net.world.now) + net.latency() + (lost ? retransmitMs : 0),
      arrive,
      urgent
    })
    if (!this.pumping) this.pump(0)
  }

  /** Delivers the next segment when it is due, retrying while the link is cut. */
  private pump(delay: number): void {
    const { net, peer } = this
    const head = this.outgoing[0]
    this.pumping = head !== undefined
    if (head === undefined || peer === undefined) return
    net.world.after(Math.max(delay, head.at - net.world.now), () => {
      if (this.outgoing[0] !== head) return this.pump(0) // discarded by a reset
      if (net.isCut(this.host.ip, peer.host.ip) && !head.urgent) return this.pump(retransmitMs)
      this.outgoing.shift()
      if (!net.isCut(this.host.ip, peer.host.ip)) {
        net.at(peer.host, () => {
          if (!peer.closed) head.arrive(peer)
        })
      }
      this.pump(0)
    })
  }
}

export const pair = (net: Network, near: Host, far: Host): readonly [Pipe, Pipe] => {
  const a = new Pipe(net, near)
  const b = new Pipe(net, far)
  a.peer = b
  b.peer = a
  return [a, b]
}

const closeError = (code: number) => new Socket.SocketError({ reason: new Socket.SocketCloseError({ code }) })

const readError = (reason: string) =>
  new Socket.SocketError({ reason: new Socket.SocketReadError({ cause: new Error(reason) }) })

const openError = (failure: OpenFailure) =>
  new Socket.SocketError({
    reason: new Socket.SocketOpenError({
      kind: failure === "Timeout" ? "Timeout" : "Unknown",
      cause: failure === "Timeout"
        ? new Error("connection timed out")
        : Object.assign(new Error("connection refused"), { code: "ECONNREFUSED" })
    })
  })

const noUpgrade = () =>
  Effect.fail(
    new Socket.SocketError({
      reason: new Socket.SocketUpgradeError({ cause: new Error("simulated streams do not support TLS") })
    })
  )

/** Wraps an accepted connection as a `Socket`. */
export const accepted = (pipe: Pipe): Socket.Socket =>
  Socket.make({
    reader: Effect.acquireRelease(
      Effect.succeed({ pull: pipe.pull, upgrade: noUpgrade }),
      () => Effect.sync(() => pipe.close(1000))
    ),
    writer: Effect.succeed({
      write: (chunk) => pipe.write(chunk),
      writeAll: (chunks) => Effect.forEach(chunks, (chunk) => pipe.write(chunk), { discard: true })
    })
  })

/** Creates a `Socket` that connects each time its reader is acquired. */
export const dialed = (
  open: (resolve: (result: Pipe | OpenFailure) => void) => () => void
): Socket.Socket => {
  let current: Pipe | undefined
  const waiters: Array<() => void> = []
  const connected = Effect.callback<Pipe>((resume) => {
    if (current !== undefined) return resume(Effect.succeed(current))
    const wait = () => resume(current === undefined ? connected : Effect.succeed(current))
    waiters.push(wait)
    return Effect.sync(() => {
      const i = waiters.indexOf(wait)
      if (i >= 0) waiters.splice(i, 1)
    })
  })
  const opening = Effect.callback<Pipe, Socket.SocketError>((resume) => {
    const cancel = open((result) =>
      resume(typeof result === "string" ? Effect.fail(openError(result)) : Effect.succeed(result))
    )
    return Effect.sync(cancel)
  })
  return Socket.make({
    reader: Effect.acquireRelease(opening, (pipe) =>
      Effect.sync(() => {
        pipe.close(1000)
        if (current === pipe) current = undefined
      }), { interruptible: true }).pipe(
        Effect.map((pipe) => {
          current = pipe
          for (const wake of waiters.splice(0)) wake()
          return { pull: pipe.pull, upgrade: noUpgrade }
        })
      ),
    writer: Effect.succeed({
      write: (chunk) => Effect.flatMap(connected, (pipe) => pipe.write(chunk)),
      writeAll: (chunks) =>
        Effect.flatMap(connected, (pipe) => Effect.forEach(chunks, (chunk) => pipe.write(chunk), { discard: true }))
    })
  })
}
