/** How many clients the gateway has at a time, so that the node keeps what it needs to work.
 *
 * Every connection and file takes one of the descriptors that the system allows the process. Some are kept back: for
 * members, functions and disks. When clients have taken the rest, the connections that have been idle for the longest are
 * closed for new ones; where all are in use, a few more are taken to be answered with 503, and others are closed at once.
 * Boundary: what other connections and files there are is only counted.
 * Invariants: F2, M5 (at most `most` clients). */
import type * as Net from "node:net"
import * as OpenFiles from "../../os/OpenFiles.ts"
import type { Log } from "../Gateway.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import { Connection } from "./Connection.ts"
import { keepAliveMs } from "./HttpServer.ts"

/** However many files the process may have open. */
export const most = 20_000
/** However few. */
export const least = 4
/** A connection may be closed when it was idle for so long, milliseconds: its client may just be about to ask again. */
const idleMs = 1000
const everyMs = 1000
/** Between two looks for idle ones when there were none. */
const pauseMs = 50
/** So long after the last client that was closed or refused all is well again. */
const calmMs = 60_000
/** What a node has open while it works; an idle one has less, and needs the rest for its next calls. */
const usual = 48

/** Descriptors that clients leave free. */
export const reserve = (limit: number): number => Math.max(12, Math.min(256, Math.floor(limit / 8)))

/** Clients at a time; `others` is what is open beside them. */
export const places = ({ limit, others }: { readonly limit: number; readonly others: number }): number =>
  Math.max(least, Math.min(most, limit - Math.max(usual, others) - reserve(limit)))

/** Instances of functions at a time: each has a connection, and some have a process of their own. */
export const instances = (limit: number): number => Math.max(2, Math.min(64, Math.floor((limit - usual - 8) / 3)))

export interface Options {
  readonly server: Net.Server
  readonly metrics: GatewayMetrics
  readonly now: () => number
  readonly log: Log
  /** How long an idle connection is kept, milliseconds; default: that of `Clients`. */
  readonly keepAliveMs?: number | undefined
  /** Of the process; for tests. */
  readonly openFiles?: Pick<typeof OpenFiles, "limit" | "count">
}

type State = "free" | "crowded" | "full"

export class ConnectionLimit {
  readonly #options: Options
  readonly #files: Pick<typeof OpenFiles, "limit" | "count">
  readonly #limit: number
  readonly #clients = new Set<Connection>()
  readonly #servers: Array<Net.Server>
  #places: number
  /** Those beyond its places hear that there is none, as long as they are few. */
  #most = Infinity
  #state: State = "free"
  #troubledAt = 0
  #countedAt = -Infinity
  #nextLookAt = 0

  constructor(options: Options) {
    this.#options = options
    this.#files = options.openFiles ?? OpenFiles
    this.#limit = this.#files.limit()
    const { server } = options
    this.#servers = [server]
    this.#places = this.#become(usual)
    server.on("connection", (socket: Net.Socket) => this.#accept(socket))
    server.on("drop", () => this.#refused())
  }

  /** Bounds a further listener, whose connections go to the same server. */
  admit(listener: Net.Server): void {
    this.#servers.push(listener)
    listener.maxConnections = this.#most
    listener.on("drop", () => this.#refused())
  }

  get clients(): number {
    return this.#clients.size
  }

  /** Closes the connections that have been seen idle for `forMs`. How many are left. */
  closeIdle(forMs: number): number {
    const now = this.#options.now()
    for (const client of this.#clients) {
      if (now - client.idleSince(now) < forMs) continue
      this.#clients.delete(client)
      client.close()
    }
    return this.clients
  }

  closeAll(): void {
    for (const client of this.#clients) client.close()
  }

  /** To be called often. */
  sweep(now: number): void {
    if (now - this.#countedAt < everyMs) return
    this.#countedAt = now
    void this.#count()
    this.closeIdle(this.#options.keepAliveMs ?? keepAliveMs)
    if (this.#state === "free" || now - this.#troubledAt < calmMs) return
    this.#state = "free"
    this.#options.log({ level: "info", message: "accepting all clients again", fields: { clients: this.clients } })
  }

  async #count(): Promise<void> {
    if (this.#limit === Infinity) return
    const all = await this.#files.count()
    if (all !== undefined) this.#places = this.#become(all - this.clients)
    if (this.clients > this.#places) this.#relieve()
  }

  #become(others: number): number {
    const found = places({ limit: this.#limit, others })
    this.#most = found + Math.floor(reserve(this.#limit) / 4)
    for (const server of this.#servers) server.maxConnections = this.#most
    return found
  }

  #accept(socket: Net.Socket): void {
    const client = Connection.of(socket)
    if (client === undefined) return
    this.#clients.add(client)
    socket.once("close", () => this.#clients.delete(client))
    if (this.clients > this.#places) this.#relieve()
    if (this.clients <= this.#places) return
    this.#refused()
    // Each listener counts its own.
    if (this.clients > this.#most) client.close()
    else client.surplus = true
  }

  /** Closes those that were idle for the longest, a few more than needed: looking at all of them takes a while. */
  #relieve(): void {
    const now = this.#options.now()
    if (now < this.#nextLookAt) return
    const idle: Array<readonly [since: number, client: Connection]> = []
    for (const client of this.#clients) {
      const since = client.idleSince(now)
      if (now - since >= idleMs) idle.push([since, client])
    }
    if (idle.length === 0) {
      this.#nextLookAt = now + pauseMs
      return
    }
    idle.sort(([a], [b]) => a - b)
    const wanted = this.clients - this.#places + Math.floor(this.#places / 16)
    for (const [, client] of idle.slice(0, wanted)) {
      this.#options.metrics.clientsClosed++
      this.#clients.delete(client)
      client.close()
    }
    this.#trouble("crowded")
  }

  #refused(): void {
    this.#options.metrics.clientsRefused++
    this.#trouble("full")
  }

  #trouble(state: "crowded" | "full"): void {
    const { log, now } = this.#options
    this.#troubledAt = now()
    if (this.#state === "full" || this.#state === state) return
    this.#state = state
    const message = state === "full"
      ? "too many clients; refusing new ones"
      : "too many clients; closing idle connections"
    const byFiles = this.#places < most
    log({
      level: "warn",
      message,
      fields: {
        clients: this.#places,
        cause: byFiles ? `the limit on open files is ${this.#limit}` : `a node serves ${most} clients`,
        remedy: byFiles ? "raise it (ulimit -n, or LimitNOFILE= of the systemd unit)" : "add a node"
      }
    })
  }
}
