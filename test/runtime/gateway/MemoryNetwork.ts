/** TCP connections in memory, on simulated time. They keep TCP's ordering and backpressure, and the links between hosts
 * can have a delay, a rate limit and outages. */
import * as Net from "node:net"
import { Duplex } from "node:stream"
import type * as Clock from "../../../src/os/Clock.ts"
import type { Tcp } from "../../../src/os/net/Tcp.ts"
import type * as Listeners from "../../../src/runtime/gateway/http/Listeners.ts"

/** The host of all clients. Its connections have no delay and never fail. */
const client = "client"
/** The most that one read returns. */
const readBytes = 64 * 1024

export interface Conditions {
  /** The round trip between two hosts. */
  rttMs: number
  /** Returns the extra delay of one write. */
  jitterMs: () => number
  /** The rate of each direction of a connection between two hosts. */
  bytesPerMs: number
  /** How much a connection accepts before it applies backpressure. */
  bufferBytes: number
}

class Socket extends Duplex {
  readonly remoteAddress = "127.0.0.1"
  readonly localAddress = "127.0.0.1"
  readonly localPort = 80
  readonly timeout = 0
  readonly hosts: ReadonlyArray<string>
  bytesRead = 0
  peer: Socket = this
  /** When the link has sent everything written so far. */
  freeAt = 0
  readonly #network: MemoryNetwork
  /** Data on its way to this socket. `null` is the end of the stream. */
  readonly #incoming: Array<{ readonly at: number; readonly chunk: Buffer | null }> = []
  #incomingBytes = 0
  #isWanted = true
  #isScheduled = false
  #hasEnded = false
  #onWritten: (() => void) | undefined

  constructor(network: MemoryNetwork, hosts: ReadonlyArray<string>, allowHalfOpen: boolean) {
    super({ allowHalfOpen })
    this.#network = network
    this.hosts = hosts
  }

  override _write(chunk: Buffer, _: unknown, done: () => void): void {
    for (let at = 0; at < chunk.length; at += readBytes) this.#send(Buffer.from(chunk.subarray(at, at + readBytes)))
    if (this.peer.#incomingBytes < this.#network.conditions.bufferBytes) done()
    else this.#onWritten = done
  }

  override _writev(chunks: Array<{ readonly chunk: Buffer }>, done: () => void): void {
    this._write(Buffer.concat(chunks.map(({ chunk }) => chunk)), undefined, done)
  }

  override _final(done: () => void): void {
    this.#send(null)
    done()
  }

  override _read(): void {
    this.#isWanted = true
    this.schedule()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#send(null)
    this.#network.sockets.delete(this)
    // Like a reset, this fails a writer that waits for room.
    if (this.peer.#onWritten !== undefined) this.peer.destroy()
    done(error)
  }

  #send(chunk: Buffer | null): void {
    const { peer } = this
    if (this.#hasEnded || peer.destroyed) return
    this.#hasEnded = chunk === null
    const { clock, conditions: { bytesPerMs, jitterMs, rttMs } } = this.#network
    const isLocal = this.hosts.includes(client)
    this.freeAt = Math.max(this.freeAt, clock.now()) + (isLocal ? 0 : (chunk?.length ?? 0) / bytesPerMs)
    peer.#incoming.push({ at: this.freeAt + (isLocal ? 0 : rttMs / 2 + jitterMs()), chunk })
    peer.#incomingBytes += chunk?.length ?? 0
    peer.schedule()
  }

  schedule(): void {
    const [next] = this.#incoming
    if (next === undefined || this.#isScheduled) return
    this.#isScheduled = true
    const { clock } = this.#network
    if (next.at > clock.now()) clock.setTimer(next.at - clock.now(), this.#deliver)
    else setImmediate(this.#deliver)
  }

  readonly #deliver = (): void => {
    this.#isScheduled = false
    const { clock, conditions, frozen } = this.#network
    if (this.destroyed || (!this.hosts.includes(client) && this.hosts.some((host) => frozen.has(host)))) return
    for (let [next] = this.#incoming; next !== undefined; [next] = this.#incoming) {
      if (!this.#isWanted) break
      if (next.at > clock.now()) {
        this.schedule()
        break
      }
      this.#incoming.shift()
      this.#incomingBytes -= next.chunk?.length ?? 0
      this.bytesRead += next.chunk?.length ?? 0
      this.#isWanted = this.push(next.chunk)
    }
    const onWritten = this.peer.#onWritten
    if (onWritten === undefined || this.#incomingBytes >= conditions.bufferBytes) return
    this.peer.#onWritten = undefined
    onWritten()
  }

  destroySoon(): void {
    if (this.writableFinished) this.destroy()
    else this.end().once("finish", () => this.destroy())
  }

  readonly setNoDelay = () => this
  readonly setKeepAlive = () => this
  readonly setTimeout = () => this
  readonly ref = () => this
  readonly unref = () => this
}

const asSocket = (socket: Duplex): Net.Socket => socket as Net.Socket

export class MemoryNetwork {
  readonly conditions: Conditions = { rttMs: 0, jitterMs: () => 0, bytesPerMs: Infinity, bufferBytes: 1 << 20 }
  readonly sockets = new Set<Socket>()
  readonly frozen = new Set<string>()
  readonly clock: Clock.Clock
  readonly #servers = new Map<number, { readonly host: string; readonly server: Net.Server }>()
  readonly #cut = new Set<string>()
  #lastPort = 0

  constructor(clock: Clock.Clock) {
    this.clock = clock
  }

  /** Returns the network functions of a gateway on `host`. */
  attach(host: string): { readonly tcp: Tcp; readonly listen: typeof Listeners.listen } {
    return {
      tcp: {
        createServer: (onConnection) => new Net.Server(onConnection),
        connect: ({ port }) => this.connect(port, host),
        identity: () => ""
      },
      listen: (server, _, address) => {
        const port = ++this.#lastPort
        this.#servers.set(port, { host, server })
        Object.defineProperty(server, "listening", { get: () => this.#servers.has(port) })
        server.once("close", () => this.#servers.delete(port))
        return Promise.resolve({ ...address, port })
      }
    }
  }

  isListening(port: number): boolean {
    return this.#servers.has(port)
  }

  connect(port: number, from = client): Net.Socket {
    const { host = "", server } = this.#servers.get(port) ?? {}
    const near = new Socket(this, [from, host], false)
    if (server === undefined || (from !== client && this.#cut.has(host))) {
      setImmediate(() => near.destroy(new Error("connect ECONNREFUSED")))
      near.cork()
      return asSocket(near)
    }
    const far = near.peer = new Socket(this, [from, host], from === client)
    far.peer = near
    this.sockets.add(near).add(far)
    const accept = () => void server.emit("connection", far)
    // The handshakes of TCP and TLS take one round trip each.
    const setupMs = from === client ? 0 : 2 * this.conditions.rttMs
    near.freeAt = this.clock.now() + setupMs
    if (setupMs === 0) {
      accept()
      setImmediate(() => near.emit("connect"))
    } else {
      this.clock.setTimer(setupMs / 2, () => near.emit("connect"))
      this.clock.setTimer(setupMs, accept)
    }
    return asSocket(near)
  }

  /** Suspends or resumes a host's traffic with other hosts. */
  freeze(host: string, isFrozen: boolean): void {
    if (isFrozen) return void this.frozen.add(host)
    this.frozen.delete(host)
    for (const socket of this.sockets) socket.schedule()
  }

  /** Closes the connections that other hosts have opened to `host`, and refuses new ones. */
  cut(host: string): void {
    this.#cut.add(host)
    for (const socket of this.sockets) if (socket.hosts[0] !== client && socket.hosts[1] === host) socket.destroy()
  }

  close(): void {
    for (const socket of this.sockets) socket.destroy()
  }
}
