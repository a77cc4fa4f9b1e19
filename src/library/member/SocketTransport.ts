/** Implements `Transport` with Node's UDP and TCP sockets, encrypted or not. */
import type * as NodeSocket from "@effect/platform-node/NodeSocket"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Socket from "effect/socket/Socket"
import type * as Net from "node:net"
import process from "node:process"
import * as Dns from "../../os/net/Dns.ts"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as Tcp from "../../os/net/Tcp.ts"
import * as SystemError from "../../os/SystemError.ts"
import { Countdown } from "../actor/Countdown.ts"
import { isLoopback } from "../membership/Loopback.ts"
import * as SeedResolver from "../membership/SeedResolver.ts"
import {
  type Compression,
  type Datagrams,
  type DialOptions,
  formatAddress,
  HandshakeFailed,
  type Listener,
  type ListenOptions,
  type ResolvedAddress,
  Transport,
  TransportError
} from "../membership/Transport.ts"
import type { Address } from "../swim/Member.ts"
import * as Installation from "./Installation.ts"
import * as Udp from "./Udp.ts"

const reasons: Readonly<Record<string, TransportError["reason"]>> = {
  EADDRINUSE: "AddressInUse",
  EADDRNOTAVAIL: "AddressNotAvailable",
  ENOTFOUND: "AddressNotAvailable",
  EACCES: "PermissionDenied"
}

const codes: Partial<Record<TransportError["reason"], string>> = {
  AddressInUse: "EADDRINUSE",
  AddressNotAvailable: "EADDRNOTAVAIL",
  PermissionDenied: "EACCES"
}

const withRemedy = (bind: Address) => ({ address, cause, reason }: TransportError): TransportError => {
  const detail = SystemError.explainListen(codes[reason] ?? SystemError.codeOf(cause), bind)
  return new TransportError({ address, cause, reason, ...(detail !== undefined && { detail }) })
}

export const datagrams = (bind: Address): ReturnType<Transport["Service"]["datagrams"]> =>
  Effect.map(
    Effect.mapError(Udp.open(bind), withRemedy(bind)),
    (opened) => opened.address.host === "::" ? toDualStack(opened) : opened
  )

const mapped = "::ffff:"

/** Translates between IPv4 addresses and the IPv4-mapped form that a dual-stack socket uses. */
const toDualStack = (socket: Datagrams): Datagrams => ({
  ...socket,
  pull: Effect.map(socket.pull, Arr.map(({ from, payload }) => ({ payload, from: unmapAddress(from) }))),
  sendAll: (datagrams) =>
    socket.sendAll(
      Arr.map(datagrams, (one) =>
        one.to.host.includes(":")
          ? one
          : { payload: one.payload, to: { host: mapped + one.to.host, port: one.to.port } })
    )
})

const unmapAddress = (address: Address): Address =>
  address.host.startsWith(mapped) && address.host.includes(".")
    ? { host: address.host.slice(mapped.length), port: address.port }
    : address

/** The maximum number of connections that can wait for `run` to be called. Further connections are closed. */
const maxWaiting = 256

/** Idle time before the kernel probes an accepted connection. A peer that gives up on a broken link cannot say so. */
const keepAliveMs = 60_000

const ignore = () => {}

/** Stops Node from closing the socket as soon as the peer disconnects; the reader closes it later. If the peer was the
 * master, closing its sockets right away would delay the election. */
const closeLater = (connection: Net.Socket): void => {
  connection.allowHalfOpen = true
}

const closeDelayMs = 100

/** Calls `onEnd` as soon as the connection ends. If `onEnd` returns true, the reader is notified after a delay. On an
 * error, the entire `destroy` call is delayed. Delaying only the close would leave a destroyed stream with an open
 * handle, and the process would crash if data then arrived. */
const endLater = (connection: Net.Socket, onEnd: () => boolean, takes?: DialOptions["takes"]): void => {
  const push = connection.push.bind(connection)
  connection.push = (chunk: Uint8Array | null, encoding) => {
    if (chunk !== null && takes?.(chunk) === true) return true
    if (chunk !== null || !onEnd()) return push(chunk, encoding)
    setTimeout(push, closeDelayMs, null)
    return false
  }
  const destroy = connection.destroy.bind(connection)
  connection.destroy = (error) => {
    if (error === undefined || !onEnd()) return destroy(error)
    setTimeout(destroy, closeDelayMs, error)
    return connection
  }
}

const always = () => true

const listen = (tcp: Tcp.Tcp) =>
  Effect.fnUntraced(function*(bind: Address, options?: ListenOptions): Effect.fn.Return<
    Listener,
    TransportError,
    Scope.Scope
  > {
    const waiting = new Set<Net.Socket>()
    let accept: ((connection: Net.Socket) => void) | undefined
    const server = tcp.createServer((connection) => {
      // A TLS handshake can finish after the close, which would then wait for a connection that nothing reads.
      if (!server.listening) return void connection.destroy()

      connection.pause() // until the reader is acquired
      connection.setKeepAlive(true, keepAliveMs)
      closeLater(connection)
      if (options?.unhurried === true) endLater(connection, always)
      connection.on("error", ignore)
      if (accept !== undefined) return accept(connection)
      if (waiting.size >= maxWaiting) return connection.destroy()
      waiting.add(connection)
      connection.once("close", () => waiting.delete(connection))
    })
    yield* Effect.addFinalizer(() =>
      Effect.callback<void>((resume) => {
        for (const connection of waiting) connection.destroy()
        server.close(() => resume(Effect.void))
      })
    )
    const address = yield* Effect.mapError(open(server, bind), withRemedy(bind))
    const run = <R>(handler: (socket: Socket.Socket, remote: Address) => Effect.Effect<void, never, R>) =>
      Effect.scoped(Effect.gen(function*() {
        const fork = yield* FiberSet.makeRuntime<R>()
        yield* Effect.addFinalizer(() => Effect.sync(() => accept = undefined))
        accept = (connection) => {
          const { remoteAddress: host = "", remotePort: port = 0 } = connection
          fork(serve(connection, (socket) => handler(socket, unmapAddress({ host, port }))))
        }
        for (const connection of waiting) {
          waiting.delete(connection)
          accept(connection)
        }
        return yield* Effect.never
      }))
    return { address, run }
  })

const open = (server: Net.Server, bind: Address): Effect.Effect<Address, TransportError> =>
  Effect.callback((resume) => {
    const refuse = (cause: Error) =>
      resume(Effect.fail(
        new TransportError({
          reason: reasons[SystemError.codeOf(cause) ?? ""] ?? "Unknown",
          address: formatAddress(bind),
          cause
        })
      ))
    server.once("error", refuse)
    server.listen({ host: bind.host, port: bind.port }, () => {
      server.off("error", refuse)
      server.on("error", ignore) // an accept error, such as EMFILE, affects only one connection
      const bound = server.address()
      const { address, port } = bound === null || typeof bound === "string"
        ? { address: bind.host, port: bind.port }
        : bound
      resume(Effect.succeed({ host: address, port }))
    })
  })

const fromDuplex: typeof NodeSocket.fromDuplex = (open, options) =>
  Effect.flatMap(Installation.nodeSocket, (loaded) => loaded.fromDuplex(open, options))

const serve = <R>(
  connection: Net.Socket,
  handler: (socket: Socket.Socket) => Effect.Effect<void, never, R>
): Effect.Effect<void, never, R> =>
  fromDuplex(Effect.suspend(() => connection.destroyed ? Effect.fail(closedError) : Effect.succeed(connection)))
    .pipe(
      Effect.flatMap(handler),
      Effect.ignoreCause({ log: "Error", message: "connection handler failed with an unexpected error" }),
      Effect.ensuring(Effect.sync(() => connection.destroySoon()))
    )

const startTimer = (ms: number, onTimeout: () => void): () => void => {
  const countdown = new Countdown({ ms, now: performance.now() })
  const step = () =>
    setTimeout(() => {
      if (countdown.advance(Math.max(countdown.wakeAt, performance.now()))) onTimeout()
      else timer = step()
    }, Math.max(1, countdown.wakeAt - performance.now()))
  let timer: NodeJS.Timeout = step()
  return () => clearTimeout(timer)
}

const closedError = new Socket.SocketError({ reason: new Socket.SocketCloseError({ code: 1000 }) })

/** The connection opens when its reader is acquired and closes when the reader is released. */
const dial = (tcp: Tcp.Tcp): Transport["Service"]["dial"] => (to, options) => {
  const opening = Effect.callback<Net.Socket, Socket.SocketError>((resume) => {
    const connection = tcp.connect(to, () => {
      cancelTimeout()
      closeLater(connection)
      if (options?.onEnd !== undefined) endLater(connection, options.onEnd, options.takes)
      connection.off("error", failed)
      connection.on("error", ignore)
      resume(Effect.succeed(connection))
    })
    const failed = (error: Error, kind: "Timeout" | "Unknown" = "Unknown") => {
      abandon()
      const cause = openFailure(error)
      resume(Effect.fail(new Socket.SocketError({ reason: new Socket.SocketOpenError({ kind, cause }) })))
    }
    const abandon = () => {
      cancelTimeout()
      connection.destroy()
    }
    const onTimeout = () => failed(new Error("Connection timed out"), "Timeout")
    let cancelTimeout = startTimer(options?.openTimeoutMs ?? 1000, onTimeout)
    connection.prependOnceListener("connect", () => {
      if (options?.handshake === undefined) return
      cancelTimeout()
      cancelTimeout = startTimer(options.handshake.timeoutMs, onTimeout)
      options.handshake.onStart?.()
    })
    connection.on("error", failed)
    return Effect.sync(abandon)
  })
  return fromDuplex(
    Effect.acquireRelease(
      opening,
      (connection) => Effect.sync(() => connection.destroySoon()),
      { interruptible: true }
    )
  )
}

/** A sandbox may forbid listing the interfaces. The address then counts as a peer's, which is the safe assumption. */
const isLocal = (host: string): boolean =>
  isLoopback(host) || Result.getOrElse(Result.try(() => Interfaces.has(host)), () => false)

const resolve = ({ host: name, port }: Address): Effect.Effect<ReadonlyArray<ResolvedAddress>> =>
  Effect.map(
    Effect.promise(() => Dns.addressesOf(name)),
    Arr.map((host) => ({ address: { host, port }, isLocal: isLocal(host) }))
  )

/** Classifies a connection error, so that callers can tell whether the peer is down or has the wrong key. */
export const openFailure = (error: NodeJS.ErrnoException): Error => {
  const { code = "" } = error
  // The pattern includes EPROTO, the error that a pending write gets when the handshake is rejected.
  if (Tcp.refusal.test(code)) {
    return new HandshakeFailed({ reason: "refused", detail: code })
  }
  return code === "ECONNRESET" ? new HandshakeFailed({ reason: "closed", detail: code }) : error
}

/** DEFLATE compression, which the built-in transports use. You can also pass it to a custom transport. */
export const compression: Compression = {
  name: "deflate",
  compress: (bytes) => process.getBuiltinModule("node:zlib").deflateRawSync(bytes, { level: 3 }),
  decompress: (bytes, maxOutputLength) => {
    try {
      return new Uint8Array(process.getBuiltinModule("node:zlib").inflateRawSync(bytes, { maxOutputLength }))
    } catch {
      return undefined
    }
  }
}

/** Creates a transport that makes its connections with `tcp`. */
export const make = (tcp: Tcp.Tcp): Transport["Service"] =>
  Transport.of({
    secured: tcp !== Tcp.plain,
    identity: tcp.identity,
    compression,
    datagrams,
    listen: listen(tcp),
    dial: SeedResolver.attach(dial(tcp), resolve)
  })
