/** UDP and TCP of this machine as the `Transport` service.
 *
 * Boundary: `Tcp` decides how connections are made and who may talk; datagrams are sealed by the membership itself. */
import type * as NodeSocket from "@effect/platform-node/NodeSocket"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Socket from "effect/socket/Socket"
import type * as Net from "node:net"
import {
  type Datagrams,
  type DialOptions,
  formatAddress,
  HandshakeFailed,
  type Listener,
  type ListenOptions,
  Transport,
  TransportError
} from "../membership/Transport.ts"
import * as SystemError from "../os/SystemError.ts"
import * as Tcp from "../os/Tcp.ts"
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
  const detail = SystemError.ofListener(codes[reason] ?? SystemError.codeOf(cause), bind)
  return new TransportError({ address, cause, reason, ...(detail !== undefined && { detail }) })
}

const datagrams = (bind: Address): ReturnType<Transport["Service"]["datagrams"]> =>
  Effect.map(
    Effect.mapError(Udp.open(bind), withRemedy(bind)),
    (opened) => opened.address.host === "::" ? forBoth(opened) : opened
  )

const mapped = "::ffff:"

/** A socket on every address of the machine also reaches IPv4, under addresses that the others do not know. */
const forBoth = (socket: Datagrams): Datagrams => ({
  ...socket,
  pull: Effect.map(socket.pull, Arr.map(({ from, payload }) => ({ payload, from: plain(from) }))),
  sendAll: (datagrams) =>
    socket.sendAll(
      Arr.map(datagrams, (one) =>
        one.to.host.includes(":")
          ? one
          : { payload: one.payload, to: { host: mapped + one.to.host, port: one.to.port } })
    )
})

const plain = (address: Address): Address =>
  address.host.startsWith(mapped) && address.host.includes(".")
    ? { host: address.host.slice(mapped.length), port: address.port }
    : address

/** Connections that wait for `run`; more are closed. */
const maxWaiting = 256

const ignore = () => {}

/** Whoever reads a connection hears of its end and closes it in its own time: when a process dies, that is work for all others at
 * the moment in which they need a new master. */
const closeLater = (connection: Net.Socket): void => {
  connection.allowHalfOpen = true
}

/** What the end of a connection sets off can wait that long, milliseconds. */
const unhurriedMs = 100

/** Tells `onEnd` of the end at once, and the reader later if that lets it. A stream learns its end by `push(null)`, and that it is
 * broken by `destroy`. It must not count as destroyed while its handle is open: bytes that arrive then end the process. */
const endLater = (connection: Net.Socket, onEnd: () => boolean, takes?: DialOptions["takes"]): void => {
  const push = connection.push.bind(connection)
  connection.push = (chunk: Uint8Array | null, encoding) => {
    if (chunk !== null && takes?.(chunk) === true) return true
    if (chunk !== null || !onEnd()) return push(chunk, encoding)
    setTimeout(push, unhurriedMs, null)
    return false
  }
  const destroy = connection.destroy.bind(connection)
  connection.destroy = (error) => {
    if (error === undefined || !onEnd()) return destroy(error)
    setTimeout(destroy, unhurriedMs, error)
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
      connection.pause() // nothing is read before somebody acquires the reader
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
          fork(serve(connection, (socket) => handler(socket, plain({ host, port }))))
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
      server.on("error", ignore) // such as too many open files: the connection is lost, the listener stays
      const bound = server.address()
      const { address, port } = bound === null || typeof bound === "string"
        ? { address: bind.host, port: bind.port }
        : bound
      resume(Effect.succeed({ host: address, port }))
    })
  })

const fromDuplex: typeof NodeSocket.fromDuplex = (open, options) =>
  Effect.flatMap(Installation.nodeSocket, (loaded) => loaded.fromDuplex(open, options))

/** One accepted connection; it is gone when its handler has ended. */
const serve = <R>(
  connection: Net.Socket,
  handler: (socket: Socket.Socket) => Effect.Effect<void, never, R>
): Effect.Effect<void, never, R> =>
  fromDuplex(Effect.suspend(() => connection.destroyed ? Effect.fail(gone) : Effect.succeed(connection)))
    .pipe(
      Effect.flatMap(handler),
      Effect.ignoreCause({ log: "Error", message: "connection handler failed with a defect" }),
      Effect.ensuring(Effect.sync(() => connection.destroySoon()))
    )

/** Runs `late` after a time, unless the result is called before. */
const after = (millis: number, late: () => void): () => void => {
  const timer = setTimeout(late, millis)
  return () => clearTimeout(timer)
}

const gone = new Socket.SocketError({ reason: new Socket.SocketCloseError({ code: 1000 }) })

/** A connection that is opened with its reader and closed with it. */
const dial = (tcp: Tcp.Tcp): Transport["Service"]["dial"] => (to, options) => {
  const opening = Effect.callback<Net.Socket, Socket.SocketError>((resume) => {
    const connection = tcp.connect(to, () => {
      inTime()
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
      inTime()
      connection.destroy()
    }
    const late = () => failed(new Error("Connection timed out"), "Timeout")
    const inTime = after(options?.openTimeoutMs ?? 1000, late)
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

/** @internal Why a connection could not be opened: distinguishes a dead process from one outside the cluster. */
export const openFailure = (error: NodeJS.ErrnoException): Error => {
  const { code = "" } = error
  // EPROTO: what was written before the handshake had ended fails with the alert that ended it.
  if (Tcp.refusal.test(code)) {
    return new HandshakeFailed({ reason: "refused", detail: code })
  }
  return code === "ECONNRESET" ? new HandshakeFailed({ reason: "closed", detail: code }) : error
}

/** @internal The transport on these connections. */
export const make = (tcp: Tcp.Tcp): Transport["Service"] =>
  Transport.of({ secured: tcp !== Tcp.plain, identity: tcp.identity, datagrams, listen: listen(tcp), dial: dial(tcp) })

/** UDP and TCP of this machine, without encryption, for `Membership.layer`. */
export const layer: Layer.Layer<Transport> = Layer.succeed(Transport, make(Tcp.plain))
