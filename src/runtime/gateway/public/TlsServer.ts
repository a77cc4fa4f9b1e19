/** Performs TLS handshakes, choosing the certificate by SNI and the protocol by ALPN. There is no default certificate,
 * so a handshake for an unknown name fails before any signature is computed.
 *
 * Invariants: M5 (a handshake has a deadline and counts toward the connection limit). */
import type * as Net from "node:net"
import { PassThrough } from "node:stream"
import * as Tls from "node:tls"
import type { CertificateStore } from "../certificates/CertificateStore.ts"
import type { Client, ConnectionLimit } from "../http/ConnectionLimit.ts"
import { hostName } from "../ingress/RouteTable.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"

export interface Options {
  readonly certificates: Pick<CertificateStore, "contextFor">
  readonly connectionLimit: ConnectionLimit
  readonly metrics: GatewayMetrics
  /** The time limit for the whole handshake. Unlike an idle timeout, it cannot be extended by trickling bytes. */
  readonly handshakeMs: number
  /** The host is empty when a TLS 1.2 session is resumed, because OpenSSL does not report it then. */
  readonly allowsHttp2: (host: string) => boolean
  readonly onHttp1: (socket: Tls.TLSSocket) => void
  readonly onHttp2: (socket: Tls.TLSSocket) => void
}

/** TLS 1.2 is limited to AEAD ciphers with forward secrecy, as HTTP/2 requires. */
const ciphers = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:ECDHE+AESGCM:ECDHE+CHACHA20"

/** Identifies a connection both before and after it is wrapped in a `TLSSocket`. */
const keyOf = ({ localAddress, remoteAddress, remotePort }: Net.Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress}`

/** After a HelloRetryRequest, OpenSSL takes the ALPN callback from the certificate's context rather than the server's.
 * Node.js installs that callback on a context only when it creates a socket from it. */
const enableAlpn = (secureContext: Tls.SecureContext): void => {
  if (withAlpn.has(secureContext)) return
  withAlpn.add(secureContext)
  new Tls.TLSSocket(new PassThrough(), { isServer: true, secureContext, ALPNCallback: () => undefined }).destroy()
}
const withAlpn = new WeakSet<Tls.SecureContext>()

/** Returns a function that accepts TCP connections. */
export const make = (options: Options): (socket: Net.Socket) => void => {
  const { allowsHttp2, certificates, connectionLimit, handshakeMs, metrics } = options
  /** The cleanup function for each pending handshake. */
  const handshakes = new Map<string, () => void>()
  const server = Tls.createServer({
    minVersion: "TLSv1.2",
    ciphers,
    SNICallback: (name, done) =>
      void certificates.contextFor(name).then((context) => {
        if (context === undefined) metrics.reject("tls-unknown-name")
        else enableAlpn(context)
        done(null, context)
      }),
    ALPNCallback: ({ protocols, servername }) =>
      protocols.includes("h2") && allowsHttp2(hostName(servername || ""))
        ? "h2"
        : ["http/1.1", "http/1.0", ...servername ? [] : ["h2"]].find((protocol) => protocols.includes(protocol))
  }, (socket) => {
    handshakes.get(keyOf(socket))?.()
    metrics.tlsHandshakes++
    socket.disableRenegotiation()
    if (socket.alpnProtocol === "h2") return options.onHttp2(socket)
    socket.allowHalfOpen = true
    options.onHttp1(socket)
  })
  server.on("tlsClientError", (error: NodeJS.ErrnoException, socket) => {
    if (error.code?.startsWith("ERR_SSL_") === true) metrics.tlsHandshakesFailed++
    socket.destroy()
  })
  return (socket) => {
    const key = keyOf(socket)
    let since: number | undefined
    const client: Client = { surplus: false, idleSince: (now) => since ??= now, close: () => socket.destroy() }
    const timer = setTimeout(() => {
      metrics.reject("tls-timeout")
      socket.destroy()
    }, handshakeMs)
    const finish = () => {
      clearTimeout(timer)
      socket.off("close", finish)
      handshakes.delete(key)
      connectionLimit.remove(client)
    }
    handshakes.set(key, finish)
    socket.once("close", finish)
    connectionLimit.add(client)
    if (!socket.destroyed) server.emit("connection", socket)
  }
}
