/** The network abstraction: datagrams for gossip, and streams for state exchange and RPC.
 *
 * Real nodes use UDP and TCP, and the simulator uses a virtual network. It carries raw bytes, leaving framing and
 * member identity to higher layers. */
import type { NonEmptyReadonlyArray } from "effect/Array"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as NetAddress from "effect/net/NetAddress"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as DatagramSocket from "effect/socket/DatagramSocket"
import * as Socket from "effect/socket/Socket"
import type { Address } from "../swim/Member.ts"
import type { ResolvedAddress } from "../swim/Signal.ts"
import type { Compression } from "../wire/Compression.ts"

export type { ResolvedAddress } from "../swim/Signal.ts"
export type { Compression } from "../wire/Compression.ts"

/** A local socket could not be opened or failed permanently, so it is not listening. Fix the OS error in `cause`
 * before retrying. */
export class TransportError extends Schema.TaggedError<TransportError>()("TransportError", {
  reason: Schema.Literals(["AddressInUse", "AddressNotAvailable", "PermissionDenied", "Closed", "Unknown"]),
  address: Schema.String,
  cause: Schema.Defect(),
  /** A more specific message that suggests a fix, if one is known. */
  detail: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    return this.detail ?? `${messages[this.reason]}: ${this.address}`
  }
}

const messages = {
  AddressInUse: "the address is already in use",
  AddressNotAvailable: "the address is not assigned to this machine",
  PermissionDenied: "no permission to listen on the address",
  Closed: "the socket was closed",
  Unknown: "the socket failed"
} as const

/** The peer was reachable but the handshake failed, so no data was sent. `refused` means that the two sides have no
 * cluster key in common, so retries fail until the keys are fixed. `closed` means that the peer disconnected, and it is
 * safe to retry immediately. */
export class HandshakeFailed extends Schema.TaggedError<HandshakeFailed>()("HandshakeFailed", {
  reason: Schema.Literals(["refused", "closed"]),
  detail: Schema.String
}) {
  override get message(): string {
    return this.reason === "closed"
      ? "the peer closed the connection during the handshake"
      : `this member and the peer have no common cluster key (${this.detail})`
  }
}

/** The OS failed to send some of the datagrams in a batch. The others were sent. There is no need to retry, because
 * the protocol tolerates loss. */
export class NotSent extends Schema.TaggedError<NotSent>()("NotSent", {
  reason: Schema.Literals(["too-large", "unreachable", "refused", "forbidden", "no-address", "closed", "unknown"]),
  /** A lower bound on the number of datagrams lost. */
  count: Schema.Finite
}) {
  override get message(): string {
    return `could not send ${this.count} datagrams: ${this.reason}`
  }
}

const notSent = {
  MessageTooLarge: "too-large",
  Unreachable: "unreachable",
  ConnectionRefused: "refused",
  PermissionDenied: "forbidden",
  Unknown: "unknown"
} as const

/** A received datagram and the address of its sender. */
export interface Incoming {
  readonly payload: Uint8Array
  readonly from: Address
}

/** A datagram to send. The payload is copied or handed to the kernel before the effect completes. */
export interface Outgoing {
  readonly payload: Uint8Array
  readonly to: Address
}

/** A bound datagram socket; it is closed with the scope it was opened in. */
export interface Datagrams {
  readonly address: Address
  /** Waits for at least one datagram and returns all that have arrived. */
  readonly pull: Effect.Effect<NonEmptyReadonlyArray<Incoming>, TransportError>
  /** Attempts to send every datagram, even if some fail. */
  readonly sendAll: (datagrams: NonEmptyReadonlyArray<Outgoing>) => Effect.Effect<void, NotSent>
  /** How many datagrams were lost because the receive buffer was full. */
  readonly dropped: () => number
}

/** A listening stream socket. `run` accepts connections until it is interrupted, and serves each connection in its
 * own fiber. */
export interface Listener {
  readonly address: Address
  readonly run: <R>(
    handler: (socket: Socket.Socket, remote: Address) => Effect.Effect<void, never, R>
  ) => Effect.Effect<never, TransportError, R>
}

/** Opens streams. */
export interface Dial {
  (to: Address, options?: DialOptions): Effect.Effect<Socket.Socket>
  /** Lists the addresses of a seed's host name, in the order to try them. Without this function, or if it finds none, the
   * member dials the name, and takes the one address that it reaches for the whole seed.
   *
   * A wrapper of `dial` therefore receives the name, unless it copies this property. */
  readonly resolve?: ((seed: Address) => Effect.Effect<ReadonlyArray<ResolvedAddress>>) | undefined
}

/** A node's network access. `NodeTransport.layer` provides real UDP and TCP, and `SimNet` in `shoal/testing`
 * provides a simulation. */
export class Transport extends Context.Service<Transport, {
  /** Whether streams are encrypted and authenticated with a cluster key. Default: false. */
  readonly secured?: boolean
  /** Whether the transport lacks streams, so that state exchanges must use datagrams. Default: false. */
  readonly datagramOnly?: boolean
  /** The algorithm for compressing state exchanges and large messages. Default: none. */
  readonly compression?: Compression | undefined
  /** Identifies the current cluster key. When the key changes, existing streams keep working, but callers should
   * open new streams. */
  readonly identity?: () => string
  /** Binds a datagram socket; port 0 selects a free port. */
  readonly datagrams: (bind: Address) => Effect.Effect<Datagrams, TransportError, Scope.Scope>
  /** Listens for streams; port 0 selects a free port. */
  readonly listen: (bind: Address, options?: ListenOptions) => Effect.Effect<Listener, TransportError, Scope.Scope>
  /** Creates a stream that connects when its reader is acquired. Host names are resolved on every attempt. */
  readonly dial: Dial
}>()("shoal/membership/Transport") {}

/** Creates a transport without streams. It supports every `Membership` feature, but not RPC. If one member of a
 * cluster uses a datagram-only transport, all members must do the same. */
export const datagramOnly = (
  { compression, datagrams }: Pick<Transport["Service"], "compression" | "datagrams">
): Transport["Service"] => {
  const detail = "this transport is datagram-only, but RPC needs streams; use a transport with TCP"
  const cause = new Error(detail)
  const fail = Effect.fail(new Socket.SocketError({ reason: new Socket.SocketOpenError({ kind: "Unknown", cause }) }))
  const writer = Effect.succeed({ write: () => fail, writeAll: () => fail })
  return {
    datagramOnly: true,
    compression,
    datagrams,
    listen: (bind) =>
      Effect.fail(new TransportError({ reason: "Unknown", address: formatAddress(bind), cause, detail })),
    dial: () => Effect.succeed(Socket.make({ reader: fail, writer }))
  }
}

/** Options for `Transport.listen`. */
export interface ListenOptions {
  /** Lets the transport wait up to 100 ms before it tells a reader that its stream has ended. Default: false. */
  readonly unhurried?: boolean
}

/** Options for `Transport.dial`. */
export interface DialOptions {
  /** The connection timeout in milliseconds. Default: 1,000. */
  readonly openTimeoutMs?: number
  /** Gives the transport's own handshake a separate timeout, which starts once the peer's machine has accepted the
   * connection. By default, `openTimeoutMs` covers both. Transports may ignore this option. */
  readonly handshake?: { readonly timeoutMs: number; readonly onStart?: () => void }
  /** Called as soon as the peer disconnects. Return true to let the transport wait up to 100 ms before it tells the
   * reader. */
  readonly onEnd?: () => boolean
  /** Called with each incoming chunk. Return true if you handled the chunk, and the reader will not see it. Transports
   * may ignore this option. */
  readonly takes?: (bytes: Uint8Array) => boolean
}

/** Formats an address as `host:port`, with IPv6 hosts in brackets. */
export const formatAddress = (address: Address): string =>
  address.host.includes(":") ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`

/** Caches parsed addresses, so that the socket sees the same object for each peer. Cleared when full. */
const inetCache = new Map<string, NetAddress.InetAddress>()
const inetCacheLimit = 8192

const toInet = (address: Address): NetAddress.InetAddress | undefined => {
  const key = formatAddress(address)
  const known = inetCache.get(key)
  if (known !== undefined) return known
  if (inetCache.size >= inetCacheLimit) inetCache.clear()
  try {
    const inet = NetAddress.inetAddressFromIpStringUnsafe(address.host, address.port)
    inetCache.set(key, inet)
    return inet
  } catch {
    return undefined // members advertise only IP addresses, so names are not resolved
  }
}

const addressCache = new Map<string, Address>()

/** Converts an Effect `InetAddress` to an `Address`. */
export const fromInet = (inet: NetAddress.InetAddress): Address => {
  const key = NetAddress.formatInet(inet)
  const known = addressCache.get(key)
  if (known !== undefined) return known
  if (addressCache.size >= inetCacheLimit) addressCache.clear()
  const address = { host: NetAddress.formatIp(inet.address), port: inet.port }
  addressCache.set(key, address)
  return address
}

/** Adapts an Effect `DatagramSocket` for use in a custom transport. */
export const fromDatagramSocket = (
  socket: DatagramSocket.DatagramSocket,
  bind: Address
): Effect.Effect<Datagrams, TransportError, Scope.Scope> =>
  Effect.gen(function*(): Effect.fn.Return<Datagrams, TransportError, Scope.Scope> {
    const refuse = (error: DatagramSocket.DatagramSocketError) =>
      new TransportError({
        reason: error.reason._tag === "DatagramSocketOpenError" ? error.reason.kind : "Closed",
        address: formatAddress(bind),
        cause: error
      })
    const reader = yield* Effect.mapError(socket.reader, refuse)
    const writer = yield* socket.writer
    return {
      address: fromInet(reader.address),
      pull: reader.pull.pipe(
        Effect.map((batch) => {
          const out: Array<Incoming> = []
          for (const datagram of batch) out.push({ payload: datagram.payload, from: fromInet(datagram.address) })
          return out as [Incoming, ...Array<Incoming>]
        }),
        Effect.mapError(refuse)
      ),
      sendAll: (datagrams) => {
        const out: Array<DatagramSocket.OutgoingDatagram> = []
        for (const { payload, to } of datagrams) {
          const address = toInet(to)
          if (address !== undefined) out.push({ payload, address })
        }
        const sent = isNonEmpty(out) ? Effect.mapError(writer.writeAll(out), toNotSent) : Effect.void
        const nowhere = datagrams.length - out.length
        return nowhere === 0 ? sent : Effect.andThen(sent, new NotSent({ reason: "no-address", count: nowhere }))
      },
      dropped: reader.dropped
    }
  })

/** The socket reports only the first failure in a batch, so the count is always 1. */
const toNotSent = ({ reason }: DatagramSocket.DatagramSocketError): NotSent =>
  new NotSent({
    reason: reason._tag === "DatagramSocketWriteError"
      ? notSent[reason.kind]
      : reason._tag === "DatagramSocketClosedError"
      ? "closed"
      : "unknown",
    count: 1
  })

const isNonEmpty = <A>(items: ReadonlyArray<A>): items is NonEmptyReadonlyArray<A> => items.length > 0
