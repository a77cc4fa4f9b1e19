/** Manages the gateway's own listening socket and, after an upgrade, the socket inherited from the previous process.
 *
 * During an upgrade, both processes share one accept queue, so no connections are lost in the handover.
 *
 * The local listener serves the same routes to the node's own instances, which know it as `SHOAL_SERVER`. It closes only
 * with the gateway. */
import * as Net from "node:net"
import * as Copy from "../../../contract/protocol/Copy.ts"
import { isLoopback } from "../../../library/membership/Loopback.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { Connection } from "./Connection.ts"
import * as HttpServer from "./HttpServer.ts"
import * as LocalHost from "./LocalHost.ts"

/** A listener failed to open, usually because of its port, address or permissions. Nothing is left open, so fix the
 * cause and retry. */
export class ListenError extends Error {
  readonly reason: "port-in-use" | "not-permitted" | "no-such-address" | "failed"
  readonly listener: "http" | "data" | "public" | "public-tls"
  readonly port: number

  constructor(failure: Pick<ListenError, "reason" | "listener" | "port" | "message">) {
    super(failure.message)
    this.reason = failure.reason
    this.listener = failure.listener
    this.port = failure.port
  }
}

export interface Address {
  readonly host: string
  /** Use 0 for any free port. */
  readonly port: number
}

/** An address to bind, or the descriptor of a socket that is already listening. */
export interface Listener extends Address {
  readonly descriptor?: number | undefined
}

/** The internet-facing listeners. */
export interface Public {
  readonly public?: Listener | undefined
  readonly publicTls?: Listener | undefined
}

/** Listeners that are handed over and stopped together with the HTTP listener. */
export interface Group {
  take(): Promise<void>
  stop(): void
  close(): void
}

const reasons: Readonly<Record<string, ListenError["reason"]>> = {
  EADDRINUSE: "port-in-use",
  EACCES: "not-permitted",
  EADDRNOTAVAIL: "no-such-address"
}

const backlog = 1024

/** Explains a failure to bind port 80 or 443. Browsers expect these ports, so the message does not suggest using
 * another port. */
const explainWebPort = (code: string | undefined, port: number): string | undefined => {
  if (port !== 80 && port !== 443) return undefined
  if (code === "EADDRINUSE") {
    return `port ${port} is in use, probably by another web server; find it with \`sudo ss -ltnp sport = :${port}\` ` +
      "and stop it, or keep it as a reverse proxy in front of --public 127.0.0.1:8000"
  }
  return code !== "EACCES" ? undefined : `no permission to listen on port ${port}; run the node under systemd with ` +
    "`sudo shoal service install`, or allow the port with `sudo sysctl net.ipv4.ip_unprivileged_port_start=80`"
}

/** Returns the socket's file descriptor for passing to a child process. Undefined on Windows. */
const descriptorOf = (server: Net.Server): number | undefined => {
  const handle: unknown = Reflect.get(server, "_handle")
  const fd = typeof handle === "object" && handle !== null && "fd" in handle ? handle.fd : undefined
  return typeof fd === "number" && fd >= 0 ? fd : undefined
}

/** Rejects with `ListenError`. */
export const listen = (
  server: Net.Server,
  listener: ListenError["listener"],
  { descriptor: fd, host, port }: Listener
): Promise<Listener> =>
  new Promise((done, failed) => {
    const onError = (error: NodeJS.ErrnoException) => {
      const reason = reasons[error.code ?? ""] ?? "failed"
      const what = fd !== undefined
        ? `the inherited socket is not a TCP socket (descriptor ${fd}, ${error.code})`
        : (listener.startsWith("public") ? explainWebPort(error.code, port) : undefined) ??
          SystemError.explainListen(error.code, { host: host || "all interfaces", port }) ??
          `${error.message} (${host})`
      failed(new ListenError({ reason, listener, port, message: `the ${listener} listener: ${what}` }))
    }
    server.once("error", onError)
    server.listen(fd === undefined ? { host, port } : { fd }, backlog, () => {
      server.off("error", onError)
      server.on("error", () => {})
      const bound = server.address()
      if (typeof bound === "object" && bound?.port !== undefined) {
        return done({ host: bound.address, port: bound.port, descriptor: descriptorOf(server) })
      }
      server.close()
      const message = `the ${listener} listener inherited a Unix socket, but it needs a TCP socket; ` +
        "set a TCP address in the systemd socket unit, such as ListenStream=127.0.0.1:8080"
      failed(new ListenError({ reason: "failed", listener, port, message }))
    })
  })

const blocked = "functions cannot reach the node, because a firewall blocks random ports on loopback; " +
  "accept all traffic on that interface, for example with `iptables -I INPUT -i lo -j ACCEPT`"

export interface Options {
  readonly server: HttpServer.Server
  /** Applies the connection limit to an additional listener. */
  readonly admit: (server: Net.Server) => void
  readonly listen?: typeof listen | undefined
}

interface Taken {
  readonly descriptor: number
  readonly address: Promise<Listener>
}

interface Local {
  readonly server: Net.Server
  readonly address: Promise<Listener>
  readonly copy: Copy.Copy | undefined
}

export class Listeners {
  /** True if another process also holds the socket, so pending connections survive when we close it. */
  isShared = false
  /** True once another process has taken over the socket. */
  isYielded = false
  public: Group | undefined
  readonly #options: Options
  /** The listener on the address that clients use. */
  #serving: Net.Server
  #taken: Taken | undefined
  #localHost = LocalHost.fallback
  readonly #local = new Map<string, Local>()

  constructor(options: Options) {
    this.#options = options
    this.#serving = options.server
  }

  open(http: Listener): Promise<Listener> {
    this.isShared = http.descriptor !== undefined
    return (this.#options.listen ?? listen)(this.#options.server, "http", http)
  }

  /** Opens the local listener. Call it once, before `openCopy`. Rejects with `ListenError`. */
  async openLocal(): Promise<Listener> {
    // A custom `listen` opens no real port.
    const host = this.#options.listen === undefined ? await LocalHost.choose() : LocalHost.fallback
    if (host === undefined) throw new ListenError({ reason: "failed", listener: "http", port: 0, message: blocked })

    this.#localHost = host
    return await this.#openLocal("", undefined)
  }

  /** Each preview and environment has a local listener of its own, by which the router recognizes its calls. Unlike a header or a path
   * prefix, a port works in any language and survives `new URL(path, SHOAL_SERVER)`. */
  openCopy(copy: Copy.Copy): Promise<Listener> {
    const key = Copy.keyOf(copy)
    return this.#local.get(key)?.address ?? this.#openLocal(key, copy)
  }

  #openLocal(key: string, copy: Copy.Copy | undefined): Promise<Listener> {
    const server = Net.createServer({ ...HttpServer.socketOptions, allowHalfOpen: true }, (socket) => {
      this.#options.server.emit("connection", socket)
      const connection = Connection.of(socket)
      if (connection === undefined) return
      connection.isLocal = true
      connection.copy = copy
    })
    this.#options.admit(server)
    // A copy's address appears in the URLs of its requests.
    const host = copy === undefined ? this.#localHost : LocalHost.another(this.#localHost)
    const address = (this.#options.listen ?? listen)(server, "http", { host, port: 0 })
    this.#local.set(key, { server, address, copy })
    address.catch(() => this.#closeLocal(key)) // The caller reports it.
    return address
  }

  /** Closes the listeners of all other copies. */
  retainCopies(copies: ReadonlyArray<Copy.Copy>): void {
    const wanted = new Set(copies.map(Copy.keyOf))
    for (const [key, { copy }] of this.#local) {
      if (copy !== undefined && !wanted.has(Copy.keyOf(copy))) this.#closeLocal(key)
    }
  }

  #closeLocal(key: string): void {
    this.#local.get(key)?.server.close()
    this.#local.delete(key)
  }

  /** Starts accepting connections on an inherited socket as well. Safe to call more than once. Rejects with
   * `ListenError` on failure. */
  take(descriptor: number): Promise<Listener> {
    if (this.#taken?.descriptor !== descriptor) this.#taken = { descriptor, address: this.#take(descriptor) }
    return this.#taken.address
  }

  async #take(descriptor: number): Promise<Listener> {
    const { admit, server } = this.#options
    const listener = HttpServer.createListener(server)
    listener.on("connection", (socket) => {
      const connection = Connection.of(socket)
      if (connection === undefined) return
      connection.mayBePredecessor = isLoopback(connection.peer) || socket.remoteAddress === socket.localAddress
    })
    admit(listener)
    try {
      const address = await listen(listener, "http", { host: "", port: 0, descriptor })
      this.#serving = listener
      this.isShared = true
      await this.public?.take()
      return address
    } catch (error) {
      this.#taken = undefined
      throw error
    }
  }

  /** Stops accepting connections on the shared socket, so that the other process receives them all. */
  yield(): void {
    this.isShared = this.isYielded = true
    this.stop()
  }

  /** Stops accepting new connections but keeps existing connections open. This avoids `http.Server.close`, which drops
   * idle connections even if a request is already on its way. After `take`, the node's original listener stays open. */
  stop(): void {
    if (this.#serving.listening) Net.Server.prototype.close.call(this.#serving)
    this.public?.stop()
  }

  close(): void {
    this.public?.close()
    this.stop()
    this.#options.server.close()
    for (const { server } of this.#local.values()) server.close()
  }
}
