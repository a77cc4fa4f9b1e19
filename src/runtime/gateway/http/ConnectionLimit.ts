/** Limits client connections so that file descriptors remain for peers, functions and storage.
 *
 * At the limit, the longest-idle connections are closed to make room. If none is idle, a few extra connections
 * receive a 503 and the rest are dropped.
 *
 * Invariants: F2 (a busy function has only a bounded effect on others), M5 (the number of clients is bounded). */
import type * as Net from "node:net"
import * as OpenFiles from "../../../os/process/OpenFiles.ts"
import type { Log } from "../Log.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import { Connection } from "./Connection.ts"
import { keepAliveMs } from "./HttpServer.ts"

/** Bounds on the connection limit, regardless of the open file limit. */
export const maxClients = 20_000
export const minClients = 4
/** Minimum idle time before eviction, since a recently used connection is likely to be reused. */
const idleMs = 1000
const everyMs = 1000
/** Delay before scanning again after finding no idle connection. */
const pauseMs = 50
/** Recovery is logged after this long without an eviction or rejection. */
const recoveryMs = 60_000
/** The typical number of non-client descriptors on a busy node. They are reserved even while the node is idle. */
const baseDescriptors = 48

/** Returns the number of descriptors to keep free. */
export const reserve = (limit: number): number => Math.max(12, Math.min(256, Math.floor(limit / 8)))

/** Computes the connection limit. `others` counts the descriptors used for anything other than client connections. */
export const computeLimit = ({ limit, others }: { readonly limit: number; readonly others: number }): number =>
  Math.max(minClients, Math.min(maxClients, limit - Math.max(baseDescriptors, others) - reserve(limit)))

export interface Options {
  readonly server: Net.Server
  readonly metrics: GatewayMetrics
  readonly now: () => number
  readonly log: Log
  /** Idle connection timeout. Defaults to `HttpServer.keepAliveMs`. */
  readonly keepAliveMs?: number | undefined
  /** Overridden in tests. */
  readonly openFiles?: Pick<typeof OpenFiles, "limit" | "count">
}

/** A connection, a TLS handshake in progress, or an HTTP/2 session. */
export interface Client {
  /** Set if the client was accepted beyond the limit, and its requests must be rejected. */
  surplus: boolean
  /** True if it arrived on the local listener, or has been adopted. */
  readonly isLocal?: boolean
  /** Returns when the client was first seen idle, or Infinity while it is busy. */
  idleSince(now: number): number
  close(): void
}

type State = "free" | "crowded" | "full"

export class ConnectionLimit {
  readonly #options: Options
  readonly #files: Pick<typeof OpenFiles, "limit" | "count">
  readonly #limit: number
  readonly #clients = new Set<Client>()
  readonly #servers: Array<Net.Server>
  #softLimit: number
  /** The hard limit, which includes the few extra connections that receive a 503. */
  #hardLimit = Infinity
  #state: State = "free"
  #pressureAt = 0
  #sweptAt = -Infinity
  #isCountDue = false
  #nextScanAt = 0

  constructor(options: Options) {
    this.#options = options
    this.#files = options.openFiles ?? OpenFiles
    this.#limit = this.#files.limit()
    const { server } = options
    this.#servers = [server]
    this.#softLimit = this.#updateLimit(baseDescriptors)
    server.on("connection", (socket: Net.Socket) => this.#accept(socket))
    server.on("drop", () => this.#refused())
  }

  /** Applies the limit to an additional listener. */
  admit(listener: Net.Server): void {
    this.#servers.push(listener)
    listener.once("close", () => this.#servers.splice(this.#servers.indexOf(listener), 1))
    listener.maxConnections = this.#hardLimit
    listener.on("drop", () => this.#refused())
  }

  get clients(): number {
    return this.#clients.size
  }

  list(): ReadonlyArray<Client> {
    return [...this.#clients]
  }

  /** Closes the connections that have been idle for `forMs`. */
  closeIdle(forMs: number, among: Iterable<Client> = this.#clients): void {
    const now = this.#options.now()
    for (const client of among) {
      if (now - client.idleSince(now) < forMs) continue
      this.#clients.delete(client)
      client.close()
    }
  }

  closeAll(): void {
    for (const client of this.#clients) client.close()
  }

  /** Closes expired connections and recounts descriptors, at most once per second. A few clients fit in the reserve, so
   * the count then waits for another to arrive. */
  sweep(now: number): void {
    if (now - this.#sweptAt < everyMs) return
    this.#sweptAt = now
    this.#isCountDue = true
    if (this.clients > reserve(this.#limit) / 4) void this.#count()
    this.closeIdle(this.#options.keepAliveMs ?? keepAliveMs)
    if (this.#state === "free" || now - this.#pressureAt < recoveryMs) return
    this.#state = "free"
    this.#options.log({
      level: "info",
      message: "client connections are back below the limit",
      fields: { clients: this.clients }
    })
  }

  async #count(): Promise<void> {
    this.#isCountDue = false
    if (this.#limit === Infinity) return
    const all = await this.#files.count()
    if (all !== undefined) this.#softLimit = this.#updateLimit(all - this.clients)
    if (this.clients > this.#softLimit) this.#evictIdle()
  }

  #updateLimit(others: number): number {
    const found = computeLimit({ limit: this.#limit, others })
    this.#hardLimit = found + Math.floor(reserve(this.#limit) / 4)
    for (const server of this.#servers) server.maxConnections = this.#hardLimit
    return found
  }

  #accept(socket: Net.Socket): void {
    const client = Connection.of(socket)
    if (client === undefined) return
    socket.once("close", () => this.remove(client))
    this.add(client)
  }

  remove(client: Client): void {
    this.#clients.delete(client)
  }

  /** Tracks a client until it is removed. At the limit, this may close the new client or evict an idle one. */
  add(client: Client): void {
    this.#clients.add(client)
    if (this.#isCountDue) void this.#count()
    if (this.clients > this.#softLimit) this.#evictIdle()
    if (this.clients <= this.#softLimit) return
    this.#refused()
    // `maxConnections` is per listener, so the total is enforced here.
    if (this.clients > this.#hardLimit) client.close()
    else client.surplus = true
  }

  /** Closes the connections that have been idle the longest. It closes a few more than necessary, so that scans are
   * less frequent. */
  #evictIdle(): void {
    const now = this.#options.now()
    if (now < this.#nextScanAt) return
    const idle: Array<readonly [since: number, client: Client]> = []
    for (const client of this.#clients) {
      const since = client.idleSince(now)
      if (now - since >= idleMs) idle.push([since, client])
    }
    if (idle.length === 0) {
      this.#nextScanAt = now + pauseMs
      return
    }
    idle.sort(([a], [b]) => a - b)
    const wanted = this.clients - this.#softLimit + Math.floor(this.#softLimit / 16)
    for (const [, client] of idle.slice(0, wanted)) {
      this.#options.metrics.clientsClosed++
      this.#clients.delete(client)
      client.close()
    }
    this.#reportPressure("crowded")
  }

  #refused(): void {
    this.#options.metrics.clientsRefused++
    this.#reportPressure("full")
  }

  #reportPressure(state: "crowded" | "full"): void {
    const { log, now } = this.#options
    this.#pressureAt = now()
    if (this.#state === "full" || this.#state === state) return
    this.#state = state
    const message = state === "full"
      ? "too many clients; refusing new ones"
      : "too many clients; closing idle connections"
    const byFiles = this.#softLimit < maxClients
    log({
      level: "warn",
      message,
      fields: {
        clients: this.#softLimit,
        cause: byFiles ? `the open file limit is ${this.#limit}` : `the limit is ${maxClients} clients per node`,
        remedy: byFiles ? "raise the open file limit (ulimit -n, or LimitNOFILE= in the systemd unit)" : "add a node"
      }
    })
  }
}
