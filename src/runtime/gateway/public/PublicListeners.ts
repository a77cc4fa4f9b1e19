/** Opens the internet-facing listeners, `--public` and `--public-tls`. Loaded only if one of them is configured.
 *
 * The gateway's main HTTP server handles their HTTP/1.1 connections, so all listeners use the same fast path,
 * connection limit and drain logic. Each connection is tagged with a `PublicRouter`, which restricts the routes that
 * the connection can reach.
 *
 * Invariants: F3 (a graceful shutdown drops no call), M5 (queues, tables and timers are bounded). */
import * as Net from "node:net"
import { CertificateStore } from "../certificates/CertificateStore.ts"
import type { Admission } from "../http/Admission.ts"
import { Connection } from "../http/Connection.ts"
import type { ConnectionLimit } from "../http/ConnectionLimit.ts"
import * as HttpServer from "../http/HttpServer.ts"
import * as Listeners from "../http/Listeners.ts"
import * as TrustedProxies from "../http/TrustedProxies.ts"
import type { Log } from "../Log.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import type { Router } from "../Router.ts"
import type { Unsealer } from "../Unsealer.ts"
import { Http2Connection } from "./Http2Connection.ts"
import { PublicRouter } from "./PublicRouter.ts"
import * as TlsServer from "./TlsServer.ts"

export interface Settings extends Listeners.Public {
  readonly adminDomain?: string | undefined
  /** True if the node being replaced still serves the inherited sockets. This node starts accepting on them when `take`
   * is called. */
  readonly isStandby?: boolean | undefined
}

export interface Options extends Settings {
  readonly router: Router
  readonly unsealer: Unsealer
  readonly connectionLimit: ConnectionLimit
  readonly metrics: GatewayMetrics
  readonly dispatcher: { readonly draining: boolean; readonly admission: Pick<Admission, "accepted"> }
  readonly bootId: number
  readonly trustProxy: ReadonlyArray<string> | undefined
  readonly log: Log
  readonly isReady: () => boolean
  readonly handshakeMs: number
  /** How long to hold connections at startup while the node waits for its domains and certificates. */
  readonly holdMs: number
}

const readyPollMs = 20
const flags = { public: "public", publicTls: "public-tls" } as const

type Name = keyof typeof flags

const ignore = (): void => {}

export class PublicListeners implements Listeners.Group {
  readonly bound: { -readonly [N in Name]?: Listeners.Listener | undefined } = {}
  readonly #options: Options
  readonly #servers = new Map<Name, Net.Server>()
  readonly #holdTimer: NodeJS.Timeout
  /** Connections that arrived before the node was ready. The connection limit bounds their number. */
  #held: Map<Net.Socket, (socket: Net.Socket) => void> | undefined = new Map()

  constructor(options: Options) {
    this.#options = options
    const { adminDomain, bootId, connectionLimit, dispatcher, metrics, router, unsealer } = options
    const certificates = new CertificateStore(router.values, unsealer)
    const trust = TrustedProxies.trustPublic(options.trustProxy, options.log)
    const routing = { ...options, certificates, trust, tlsPort: () => this.bound.publicTls?.port }
    const serveHttp1 = (socket: Net.Socket, ingress: PublicRouter): void => {
      router.server.emit("connection", socket)
      const connection = Connection.of(socket)
      if (connection === undefined) return void socket.destroy()
      connection.ingress = ingress
      socket.resume()
    }
    if (options.public !== undefined) {
      const plain = new PublicRouter("http", routing)
      this.#addServer("public", true, (socket) => serveHttp1(socket, plain))
    }
    if (options.publicTls !== undefined) {
      const https = new PublicRouter("https", routing)
      const ingress = new PublicRouter("h2", routing)
      const newCallId = HttpServer.callIds(`${bootId.toString(36)}-h2-`)
      const http2 = { connectionLimit, ingress, metrics, newCallId, requests: router.requests, state: dispatcher }
      const tls = TlsServer.make({
        ...options,
        certificates,
        // The admin API is built on `node:http`, so the admin domain must use HTTP/1.1.
        allowsHttp2: (host) => adminDomain === undefined || (host !== adminDomain && host !== ""),
        onHttp1: (socket) => serveHttp1(socket, https),
        onHttp2: (socket) => void new Http2Connection(socket, http2)
      })
      this.#addServer("publicTls", false, tls)
    }
    const until = performance.now() + options.holdMs
    this.#holdTimer = setInterval(() => {
      if (options.isReady() || dispatcher.draining || performance.now() > until) this.#release()
    }, readyPollMs)
  }

  /** Rejects with `ListenError`. The caller must then call `close`. */
  async open(): Promise<Listeners.Public> {
    for (const name of this.#servers.keys()) {
      const listener = this.bound[name] = this.#options[name]
      if (this.#options.isStandby !== true || listener?.descriptor === undefined) await this.#listen(name)
    }
    return this.bound
  }

  async take(): Promise<void> {
    for (const [name, server] of this.#servers) if (!server.listening) await this.#listen(name)
  }

  stop(): void {
    for (const server of this.#servers.values()) if (server.listening) server.close()
    this.#servers.clear()
    this.#release()
  }

  close(): void {
    for (const socket of this.#held?.keys() ?? []) socket.destroy()
    this.stop()
  }

  #addServer(name: Name, allowHalfOpen: boolean, serve: (socket: Net.Socket) => void): void {
    const server = Net.createServer({ ...HttpServer.socketOptions, allowHalfOpen, pauseOnConnect: true }, (socket) => {
      this.#options.dispatcher.admission.accepted()
      if (this.#held === undefined) serve(socket)
      else this.#held.set(socket.on("error", ignore), serve)
    })
    this.#options.connectionLimit.admit(server)
    this.#servers.set(name, server)
  }

  async #listen(name: Name): Promise<void> {
    const server = this.#servers.get(name)
    const listener = this.#options[name]
    if (server === undefined || listener === undefined) return
    this.bound[name] = await Listeners.listen(server, flags[name], listener)
  }

  #release(): void {
    const held = this.#held ?? []
    this.#held = undefined
    clearInterval(this.#holdTimer)
    for (const [socket, serve] of held) if (!socket.destroyed) serve(socket)
  }
}
