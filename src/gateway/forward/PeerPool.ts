/** The other nodes as this gateway can use them: one data connection each, opened on demand.
 *
 * Boundary: knows who can be reached now and carries streams there; which node a call goes to is decided above it.
 * A connection that is refused or breaks makes its node be skipped for `skipMs`. One without streams is closed after
 * `idleMs`. A node that the view holds dead, or that came back as another run, loses its connection at once. One that
 * gives no sign of life (`Pulse`) gets no calls until it does; calls that could be lost wait until that is decided.
 * Invariants: M5 (one connection per member; at most `maxWaiting` calls wait for one to open or answer), F1. */
import type * as Link from "../../functions/protocol/Link.ts"
import type * as Mux from "../../functions/protocol/Mux.ts"
import { LogThrottle } from "../../membership/LogThrottle.ts"
import type { Tcp } from "../../os/Tcp.ts"
import type * as Hello from "../../peers/Hello.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import * as DataSocket from "./DataSocket.ts"
import * as Hop from "./Hop.ts"
import * as PeerLiveness from "./PeerLiveness.ts"

export const maxWaiting = 1024
/** Added to the load of a suspect, and of a node whose answer is late, so that it is chosen last. */
const suspectLoad = 1e6
/** A pause of our own loop counts as that much silence of the others, milliseconds: what they sent lies unread. */
const pauseMs = 30

export interface Options {
  readonly self: string
  readonly tcp: Tcp
  readonly hello: () => Hello.Hello
  readonly metrics: GatewayMetrics
  readonly now: () => number
  readonly skipMs: number
  readonly connectMs: number
  readonly idleMs: number
  /** A node that got no call for so long has to answer before it gets one, while `isCareful`. */
  readonly sureMs: number
  /** Tells of a node whose connection ended with a fault, once per node and minute. */
  readonly complain?: (reason: string, node: string) => void
  /** It no longer gives signs of life: what was sent there may go elsewhere. */
  readonly onSilent?: (node: string) => void
}

/** Gets the stream to a node, or undefined when the node cannot be reached; the call was not sent then. */
export type Opened = (stream: Mux.MuxStream | undefined) => void

interface Waiting {
  readonly head: Uint8Array
  readonly opened: Opened
}

class Peer {
  member: Link.Member
  skippedUntil = 0
  usedAt = 0
  connection: DataSocket.DataSocket | undefined
  /** the key of the connection */
  identity = ""
  /** connections of a key that is used no longer, until their calls have ended */
  readonly retired = new Set<DataSocket.DataSocket>()
  waiting: Array<Waiting> = []
  pulse: PeerLiveness.PeerLiveness
  /** the run of it that wants no more calls */
  leaving: number | undefined

  constructor(member: Link.Member, now: number) {
    this.member = member
    this.pulse = PeerLiveness.make(now)
  }
}

/** `host:port` or `[v6]:port`. */
const parseAddress = (text: string): { readonly host: string; readonly port: number } | undefined => {
  const matched = /^(?:\[([0-9A-Fa-f:.]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(text)
  const host = matched?.[1] ?? matched?.[2]
  const port = Number(matched?.[3])
  return host === undefined || !(port > 0 && port < 65_536) ? undefined : { host, port }
}

export class PeerPool {
  readonly #options: Options
  readonly #peers = new Map<string, Peer>()
  readonly #complaints = new LogThrottle()
  readonly #attention = new PeerLiveness.Attention(pauseMs)
  /** No call may be lost by sending it to a node that was well a while ago. */
  isCareful = false
  #closed = false

  constructor(options: Options) {
    this.#options = options
  }

  get connections(): number {
    let open = 0
    for (const peer of this.#peers.values()) if (peer.connection?.ready === true) open++
    return open
  }

  /** Follows the view. */
  update(members: ReadonlyArray<Link.Member>): void {
    const seen = new Set<string>()
    for (const member of members) {
      if (member.id === this.#options.self) continue
      seen.add(member.id)
      const peer = this.#peers.get(member.id)
      if (peer === undefined) {
        this.#peers.set(member.id, new Peer(member, this.#attention.now))
        continue
      }
      const before = peer.member
      peer.member = member
      const moved = before.bootId !== member.bootId || before.data !== member.data
      if (moved) peer.skippedUntil = 0
      // A node that left still finishes what it runs for us.
      if (moved || member.status === "dead") this.#drop(peer)
    }
    for (const [id, peer] of this.#peers) {
      if (seen.has(id)) continue
      this.#peers.delete(id)
      // Forgotten after it left: what it still finishes for us ends with its process.
      if (peer.member.status !== "left") this.#drop(peer)
    }
  }

  /** Calls on their way to a node, or -1 when it cannot be used now. */
  readonly load = (node: Link.Warm): number => {
    const peer = this.#peers.get(node.id)
    if (peer === undefined || peer.member.bootId !== node.bootId || peer.member.data === undefined) return -1
    const { status } = peer.member
    if ((status !== "alive" && status !== "suspect") || peer.leaving === node.bootId) return -1
    if (peer.skippedUntil > this.#options.now()) return -1
    const load = peer.waiting.length + (peer.connection?.mux.inflight ?? 0)
    if (peer.connection === undefined) return status === "suspect" ? load + suspectLoad : load
    if (peer.pulse.silent) return -1
    return status === "suspect" || PeerLiveness.isDoubtful(peer.pulse, this.#attention.now) ? load + suspectLoad : load
  }

  /** The run of a member that is there now. */
  find(id: string): Link.Warm | undefined {
    const bootId = this.#peers.get(id)?.member.bootId
    return bootId === undefined ? undefined : { id, bootId }
  }

  /** The node with the fewest calls on their way to it, of those that take any. */
  helper(tried: ReadonlyArray<string>): Link.Warm | undefined {
    let found: Link.Warm | undefined
    let least = Infinity
    for (const { member } of this.#peers.values()) {
      const load = tried.includes(member.id) ? -1 : this.load(member)
      if (load === -1 || load >= least) continue
      found = { id: member.id, bootId: member.bootId }
      least = load
    }
    return found
  }

  /** Some node takes calls. */
  get isOpen(): boolean {
    return [...this.#peers.values()].some(({ member }) => this.load(member) !== -1)
  }

  /** Opens a stream with this head; at once on an open connection, else when one opens or cannot. */
  open(node: Link.Warm, head: Uint8Array, opened: Opened): void {
    const peer = this.#peers.get(node.id)
    if (peer === undefined || this.#closed) return opened(undefined)
    const restedMs = this.#options.now() - peer.usedAt
    peer.usedAt += restedMs
    if (peer.connection?.ready === true && peer.identity !== this.#options.tcp.identity()) this.#retire(peer)
    const { connection, pulse } = peer
    const at = this.#attention.now
    const asks = this.isCareful && (peer.waiting.length > 0 || restedMs >= this.#options.sureMs)
    if (connection?.ready === true && !asks && !PeerLiveness.isDoubtful(pulse, at)) {
      PeerLiveness.called(pulse, at)
      return opened(connection.mux.open(head))
    }
    if (peer.waiting.length >= maxWaiting || (connection !== undefined && pulse.silent)) return opened(undefined)
    peer.waiting.push({ head: head.slice(), opened })
    if (connection === undefined) this.#connect(peer)
    else if (connection.ready && pulse.askedAt === undefined) this.#ask(peer, connection, at)
  }

  /** The node leaves: it gets no more calls. `confirm` is called when those that were sent have arrived there. */
  leave({ bootId, id }: Link.Warm, confirm: () => void): void {
    const peer = this.#peers.get(id)
    if (peer === undefined) return confirm()
    peer.leaving = bootId
    this.#refuse(peer)
    // What answers this has read all that was sent before.
    if (peer.connection?.ready !== true || !peer.connection.mux.ping(confirm)) confirm()
  }

  /** Tells every living node that this one leaves. Done when all have confirmed that they send no more calls, or cannot: they are
   * gone, or of release 0.1.0; after `withinMs` at the latest. */
  takeLeave(withinMs: number): Promise<void> {
    const living = [...this.#peers.values()].filter(({ member: { data, status } }) =>
      data !== undefined && (status === "alive" || status === "suspect")
    )
    if (living.length === 0) return Promise.resolve()
    return new Promise((done) => {
      const timer = setTimeout(done, withinMs)
      let open = living.length
      const answered = () => {
        if (--open > 0) return
        clearTimeout(timer)
        done()
      }
      for (const { member } of living) {
        this.open(member, Hop.leaving, (stream) => {
          if (stream === undefined) return answered()
          stream.onEnd = stream.onError = stream.onCancel = answered
          stream.end()
        })
      }
    })
  }

  /** To be called often while it returns true: calls are on their way, or an answer is waited for. */
  sweep(now: number): boolean {
    const at = this.#attention.pass(now)
    let isBusy = false
    for (const peer of this.#peers.values()) {
      if (peer.connection !== undefined) this.#listen(peer, peer.connection, at)
      const { connection, pulse, retired, waiting } = peer
      for (const each of retired) if (each.mux.inflight === 0) each.close()
      isBusy ||= waiting.length > 0 || retired.size > 0
      if (connection === undefined) continue
      isBusy ||= !connection.ready || connection.mux.inflight > 0 || pulse.askedAt !== undefined
      if (!connection.ready || connection.mux.inflight > 0) continue
      if (now - peer.usedAt >= this.#options.idleMs) this.#drop(peer)
    }
    return isBusy
  }

  close(): void {
    this.#closed = true
    for (const peer of this.#peers.values()) this.#drop(peer)
  }

  #drop(peer: Peer): void {
    peer.connection?.close()
    for (const retired of peer.retired) retired.close()
  }

  /** Lets a connection finish what it carries, and take nothing new. */
  #retire(peer: Peer): void {
    if (peer.connection !== undefined) peer.retired.add(peer.connection)
    peer.connection = undefined
  }

  /** Asks for a sign of life where one is missing, and draws the consequences when none comes. */
  #listen(peer: Peer, connection: DataSocket.DataSocket, at: number): void {
    let inflight = connection.mux.inflight
    for (const retired of peer.retired) inflight += retired.mux.inflight
    const { pulse } = peer
    switch (PeerLiveness.check(pulse, at, inflight > 0)) {
      case "ask":
        return this.#ask(peer, connection, at)
      case "leave":
        this.#options.metrics.silent++
        this.#refuse(peer)
        return this.#options.onSilent?.(peer.member.id)
      case "close":
        return connection.close("silent", "no sign of life")
      case undefined:
        return
    }
  }

  #ask({ pulse }: Peer, { mux }: DataSocket.DataSocket, at: number): void {
    pulse.askedAt = at
    mux.ping(() => PeerLiveness.answered(pulse, this.#attention.now))
  }

  #heard(peer: Peer): void {
    PeerLiveness.heard(peer.pulse, this.#attention.now)
    if (peer.waiting.length > 0 && peer.connection?.ready === true) this.#send(peer, peer.connection)
  }

  /** Sends what has waited. */
  #send(peer: Peer, { mux }: DataSocket.DataSocket): void {
    const waiting = peer.waiting
    peer.waiting = []
    PeerLiveness.called(peer.pulse, this.#attention.now)
    for (const { head, opened } of waiting) opened(mux.open(head))
  }

  #connect(peer: Peer): void {
    const address = peer.member.data === undefined ? undefined : parseAddress(peer.member.data)
    if (address === undefined) return this.#unreachable(peer, this.#options.skipMs)
    peer.identity = this.#options.tcp.identity()
    peer.pulse = PeerLiveness.make(this.#attention.now)
    const socket = this.#options.tcp.connect(address)
    const connection: DataSocket.DataSocket = new DataSocket.DataSocket({
      socket,
      role: "client",
      hello: this.#options.hello,
      helloMs: this.#options.connectMs,
      onReady: (from) => {
        // Another process took over the address: the one we were sent to is gone.
        if (from.id !== peer.member.id || from.bootId !== peer.member.bootId) return connection.close("wrong-peer")
        PeerLiveness.answered(peer.pulse, this.#attention.now)
        this.#send(peer, connection)
      },
      onHeard: () => this.#heard(peer),
      onClosed: ({ broken, detail, local }) => {
        if (broken !== undefined) this.#broken(peer, broken, detail ?? broken)
        if (peer.retired.delete(connection)) return // the one that replaced it tells whether the node can be reached
        if (peer.connection === connection) peer.connection = undefined
        this.#unreachable(peer, local ? 0 : this.#options.skipMs)
      }
    })
    peer.connection = connection
  }

  #broken(peer: Peer, kind: string, reason: string): void {
    const { complain, metrics, now } = this.#options
    metrics.reject(kind)
    if (complain !== undefined && this.#complaints.due(peer.member.id, now())) complain(reason, peer.member.id)
  }

  #unreachable(peer: Peer, skipMs: number): void {
    peer.skippedUntil = this.#options.now() + skipMs
    this.#refuse(peer)
  }

  /** Those who wait hear that it cannot be reached; nothing was sent. */
  #refuse(peer: Peer): void {
    const waiting = peer.waiting
    peer.waiting = []
    for (const { opened } of waiting) opened(undefined)
  }
}
