/** Implements `Datagrams` with `node:dgram` and a bounded receive queue. This is a hot path, so avoid allocating per
 * datagram. */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Dgram from "node:dgram"
import * as Dns from "node:dns"
import * as Net from "node:net"
import * as SystemError from "../../os/SystemError.ts"
import { type Datagrams, formatAddress, type Incoming, NotSent, TransportError } from "../membership/Transport.ts"
import type { Address } from "../swim/Member.ts"

/** The requested receive buffer size. Linux caps it at `net.core.rmem_max`. */
const kernelBytes = 4 * 1024 * 1024
/** The capacity of the receive queue. When the queue is full, the oldest datagrams are dropped and counted. */
const capacity = 4096

const bindErrors: Readonly<Record<string, TransportError["reason"]>> = {
  EADDRINUSE: "AddressInUse",
  EADDRNOTAVAIL: "AddressNotAvailable",
  EACCES: "PermissionDenied",
  EPERM: "PermissionDenied"
}

const sendErrors: Readonly<Record<string, NotSent["reason"]>> = {
  EMSGSIZE: "too-large",
  EHOSTUNREACH: "unreachable",
  ENETUNREACH: "unreachable",
  EHOSTDOWN: "unreachable",
  ENETDOWN: "unreachable",
  ECONNREFUSED: "refused",
  EADDRNOTAVAIL: "no-address",
  EACCES: "forbidden",
  EPERM: "forbidden",
  ERR_SOCKET_DGRAM_NOT_RUNNING: "closed"
}

/** The error for a destination that is not an IP address. Host names are not resolved when sending. */
const notAnIpAddress = { code: "EADDRNOTAVAIL" }

type Pulled = Effect.Effect<Arr.NonEmptyReadonlyArray<Incoming>, TransportError>

class Udp implements Datagrams {
  readonly address: Address
  private readonly socket: Dgram.Socket
  private waiting: Array<Incoming> = []
  private reader: ((pulled: Pulled) => void) | undefined = undefined
  private failure: Pulled | undefined = undefined
  private lost = 0

  constructor(socket: Dgram.Socket) {
    const { address: host, port } = socket.address()
    this.address = { host, port }
    this.socket = socket
    socket.on(
      "message",
      (payload, { address, port }) => this.receive({ payload, from: { host: stripZone(address), port } })
    )
    socket.once("close", () => this.end())
  }

  readonly pull: Pulled = Effect.callback((resume) => {
    const { waiting } = this
    if (Arr.isReadonlyArrayNonEmpty(waiting)) {
      this.waiting = []
      return resume(Effect.succeed(waiting))
    }
    if (this.failure !== undefined) return resume(this.failure)
    this.reader = resume
    return Effect.sync(() => {
      if (this.reader === resume) this.reader = undefined
    })
  })

  private receive(datagram: Incoming): void {
    const { reader, waiting } = this
    if (reader !== undefined) {
      this.reader = undefined
      return reader(Effect.succeed([datagram]))
    }
    if (waiting.length >= capacity) {
      waiting.shift()
      this.lost++
    }
    waiting.push(datagram)
  }

  readonly sendAll: Datagrams["sendAll"] = (datagrams) =>
    Effect.callback<void, NotSent>((resume) => {
      let left = datagrams.length
      let count = 0
      let reason: NotSent["reason"] | undefined
      const done = (error: unknown) => {
        if (error !== null && error !== undefined) {
          reason ??= sendErrors[SystemError.codeOf(error) ?? ""] ?? "unknown"
          count++
        }
        if (--left === 0) resume(reason === undefined ? Effect.void : new NotSent({ reason, count }))
      }
      for (const { payload, to } of datagrams) {
        try {
          if (Net.isIP(to.host) === 0) done(notAnIpAddress)
          else this.socket.send(payload, to.port, to.host, done)
        } catch (error) {
          done(error)
        }
      }
    })

  readonly dropped = (): number => this.lost

  private end(): void {
    if (this.failure !== undefined) return
    const cause = new Error("the socket was closed")
    this.failure = Effect.fail(new TransportError({ reason: "Closed", address: formatAddress(this.address), cause }))
    this.reader?.(this.failure)
  }

  close(): void {
    if (this.failure !== undefined) return
    this.end()
    this.socket.close()
  }
}

/** Strips the zone ID from a link-local address. */
const stripZone = (host: string): string => {
  const end = host.indexOf("%")
  return end < 0 ? host : host.slice(0, end)
}

/** Skips DNS, because every destination is already an IP address. */
const skipLookup = (
  host: string,
  family: unknown,
  callback: (error: NodeJS.ErrnoException | null, address: string, family: number) => void
) => callback(null, host, family === 6 ? 6 : 4)

const lookup = (host: string, next: (error: Error | null, ip: string) => void): void => {
  if (Net.isIP(host) !== 0) return next(null, host)
  Dns.lookup(host, { order: "ipv4first" }, next)
}

const ignore = () => {}

/** Binds a socket, and closes it when the scope closes. */
export const open = (bind: Address): Effect.Effect<Datagrams, TransportError, Scope.Scope> => {
  const opening = Effect.callback<Udp, TransportError>((resume) => {
    const refuse = (cause: unknown, reason = bindErrors[SystemError.codeOf(cause) ?? ""] ?? "Unknown") =>
      resume(new TransportError({ reason, address: formatAddress(bind), cause }))
    lookup(bind.host, (error, ip) => {
      if (error !== null) return refuse(error, "AddressNotAvailable")
      const socket = Dgram.createSocket({
        type: Net.isIPv6(ip) ? "udp6" : "udp4",
        lookup: skipLookup,
        recvBufferSize: kernelBytes
      })
      const failed = (cause: Error) => {
        socket.close()
        refuse(cause)
      }
      socket.once("error", failed)
      socket.bind(bind.port, ip, () => {
        socket.off("error", failed)
        socket.on("error", ignore) // send errors are reported through their callbacks
        resume(Effect.succeed(new Udp(socket)))
      })
    })
  })
  return Effect.acquireRelease(opening, (udp) => Effect.sync(() => udp.close()))
}
