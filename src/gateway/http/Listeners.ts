/** The sockets on which clients reach this gateway: its own, and that of a node whose place it takes.
 *
 * Job: two processes accept on one socket for a while. What waits in its queue belongs to both, so no connection is lost when the former
 * one stops accepting.
 * Boundary: what comes on any of them is the business of one HTTP server; when an address changes hands is decided by whoever releases. */
import * as Net from "node:net"
import * as SystemError from "../../os/SystemError.ts"
import * as HttpServer from "./HttpServer.ts"

/** A listener could not be opened. Fault: the operator's (port, rights, address). State: nothing listens. Retry: after
 * the cause is gone. */
export class ListenError extends Error {
  readonly reason: "port-in-use" | "not-permitted" | "no-such-address" | "failed"
  readonly listener: "http" | "data"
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
  /** 0: any free port. */
  readonly port: number
}

/** Where to listen, or the descriptor of a socket that listens already. */
export interface Listener extends Address {
  readonly descriptor?: number | undefined
}

const reasons: Readonly<Record<string, ListenError["reason"]>> = {
  EADDRINUSE: "port-in-use",
  EACCES: "not-permitted",
  EADDRNOTAVAIL: "no-such-address"
}

/** Connections that wait to be accepted. */
const backlog = 1024

/** Of a listening socket, by which a child process can be given it; undefined on Windows. */
const descriptorOf = (server: Net.Server): number | undefined => {
  const handle: unknown = Reflect.get(server, "_handle")
  const fd = typeof handle === "object" && handle !== null && "fd" in handle ? handle.fd : undefined
  return typeof fd === "number" && fd >= 0 ? fd : undefined
}

/** Rejects with `ListenError`. */
export const listen = (
  server: Net.Server,
  listener: "http" | "data",
  { descriptor: fd, host, port }: Listener
): Promise<Listener> =>
  new Promise((done, failed) => {
    const onError = (error: NodeJS.ErrnoException) => {
      const reason = reasons[error.code ?? ""] ?? "failed"
      const what = fd !== undefined
        ? `the socket that was handed over is not for TCP (descriptor ${fd}, ${error.code})`
        : SystemError.ofListener(error.code, { host, port }) ??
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
      const message = `the ${listener} listener: the inherited socket is a Unix socket, but a node needs TCP; ` +
        "give the socket unit a port, such as ListenStream=127.0.0.1:8080"
      failed(new ListenError({ reason: "failed", listener, port, message }))
    })
  })

export interface Options {
  readonly server: HttpServer.Server
  /** Bounds and counts what comes on a further socket. */
  readonly admit: (server: Net.Server) => void
}

interface Taken {
  readonly descriptor: number
  readonly address: Promise<Listener>
}

export class Listeners {
  /** Others hold the socket too: what is not accepted here waits for them. */
  isShared = false
  /** Another process serves clients at this address. */
  isYielded = false
  readonly #options: Options
  /** What accepts where clients reach this node. */
  #serving: Net.Server
  #taken: Taken | undefined

  constructor(options: Options) {
    this.#options = options
    this.#serving = options.server
  }

  open(http: Listener): Promise<Listener> {
    this.isShared = http.descriptor !== undefined
    return listen(this.#options.server, "http", http)
  }

  /** Accepts on a socket that listens already, too, and serves clients there from now on. Again: nothing. Rejects with `ListenError`. */
  take(descriptor: number): Promise<Listener> {
    if (this.#taken?.descriptor !== descriptor) this.#taken = { descriptor, address: this.#take(descriptor) }
    return this.#taken.address
  }

  async #take(descriptor: number): Promise<Listener> {
    const { admit, server } = this.#options
    const beside = HttpServer.beside(server)
    admit(beside)
    try {
      const address = await listen(beside, "http", { host: "", port: 0, descriptor })
      this.#serving = beside
      this.isShared = true
      return address
    } catch (error) {
      this.#taken = undefined
      throw error
    }
  }

  /** Leaves the clients that come from now on to another process, which accepts on the same socket. */
  yield(): void {
    this.isShared = this.isYielded = true
    this.stop()
  }

  /** Accepts no more clients. Connections stay: `node:http` would close all idle ones, also those with a request on its way. At an
   * address of its own beside one that was taken, the node still answers functions that run here. */
  stop(): void {
    if (this.#serving.listening) Net.Server.prototype.close.call(this.#serving)
  }

  close(): void {
    this.stop()
    this.#options.server.close()
  }
}
