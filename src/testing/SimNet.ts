/** A simulated network that provides a `Transport` in virtual time.
 *
 * It models latency, loss, duplication, reordering, MTU limits, partitions, and paused or crashed hosts. All
 * randomness comes from the world's seed (M7). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as DatagramSocket from "effect/socket/DatagramSocket"
import type * as Socket from "effect/socket/Socket"
import * as SeedResolver from "../library/membership/SeedResolver.ts"
import * as Transport from "../library/membership/Transport.ts"
import type { Address } from "../library/swim/Member.ts"
import { SimHost } from "./SimHost.ts"
import * as SimStream from "./SimStream.ts"
import type { World } from "./World.ts"

/** Network behavior. Any field can be changed during a simulation. */
export interface Conditions {
  /** The one-way latency range, in milliseconds. Defaults to 0.2 to 1. */
  latency: readonly [min: number, max: number]
  /** The loss rate, from 0 (the default) to 1. Lost stream segments are retransmitted after 200 ms. */
  loss: number
  /** The fraction of datagrams delivered twice. Defaults to 0. */
  duplication: number
  /** Datagrams larger than this many bytes are dropped. Defaults to 1,500. */
  mtu: number
  /** The rate of each direction of a stream, in bytes per second. Unlimited by default. */
  bandwidth?: number
}

/** Cumulative network statistics. */
export interface Counters {
  /** Datagrams sent. The next four fields count datagrams by outcome. `cut` counts those dropped by a cut link or a
   * partition. */
  sent: number
  delivered: number
  lost: number
  cut: number
  tooLarge: number
  /** Stream segments sent. */
  segments: number
  /** Total payload bytes in datagrams and stream segments. */
  bytes: number
}

/** A simulated network with fault injection. Give each process a `layer` or `transport` with its own IP address. */
export class SimNet {
  readonly world: World
  readonly conditions: Conditions
  readonly counters: Counters = { sent: 0, delivered: 0, lost: 0, cut: 0, tooLarge: 0, segments: 0, bytes: 0 }
  /** Observes each datagram and stream segment that a host sends.
   * @internal */
  onSend: ((from: string, to: string, bytes: Uint8Array, kind: "datagram" | "segment") => void) | undefined = undefined
  /** The IP addresses of each host name.
   * @internal */
  readonly names = new Map<string, ReadonlyArray<string>>()
  /** How long the lookups of a host take, in milliseconds, by its IP address.
   * @internal */
  readonly lookupDelays = new Map<string, number>()
  /** The ports on which every host's firewall blocks new connections.
   * @internal */
  readonly closedPorts = new Map<number, "drop" | "reject">()
  private readonly hosts = new Map<string, SimHost>()
  private readonly cuts = new Set<string>()
  private readonly rejections = new Set<string>()

  constructor(world: World, conditions: Partial<Conditions> = {}) {
    this.world = world
    this.conditions = { latency: [0.2, 1], loss: 0, duplication: 0, mtu: 1500, ...conditions }
  }

  /** Creates the transport for a new process at `ip`, killing any previous process there. */
  transport(ip: string): Transport.Transport["Service"] {
    this.kill(ip)
    const host = new SimHost(ip)
    this.hosts.set(ip, host)

    const connect: Transport.Dial = (to, options) => {
      const [target = to.host] = this.lookUp(to.host)
      return Effect.succeed(dial(this, host, { host: target, port: to.port }, options?.openTimeoutMs ?? 1000))
    }
    const resolve: Transport.Dial["resolve"] = ({ host: name, port }) =>
      Effect.suspend(() => {
        const resolved = this.lookUp(name).map((found) => ({ address: { host: found, port }, isLocal: found === ip }))
        const delay = this.lookupDelays.get(ip)
        return delay === undefined ? Effect.succeed(resolved) : Effect.as(Effect.sleep(delay), resolved)
      })

    return Transport.Transport.of({
      datagrams: (bind) => openDatagrams(this, host, bind),
      listen: (bind) => openListener(this, host, bind),
      dial: SeedResolver.attach(connect, resolve)
    })
  }

  /** Returns a name's addresses, starting at a random one. */
  private lookUp(name: string): ReadonlyArray<string> {
    const found = this.names.get(name)
    if (found === undefined) return []
    const start = Math.floor(this.world.random() * found.length)
    return [...found.slice(start), ...found.slice(0, start)]
  }

  /** Like `transport`, but returns a layer. A new simulated process starts each time the layer is built. */
  layer(ip: string): Layer.Layer<Transport.Transport> {
    return Layer.sync(Transport.Transport, () => this.transport(ip))
  }

  /** Drops everything that `from` sends to `to`, in this direction only, until `heal`. */
  cut(from: string, to: string): void {
    this.cuts.add(`${from}>${to}`)
  }

  /** Splits the hosts into groups that cannot reach each other, until `heal`. */
  partition(...groups: ReadonlyArray<ReadonlyArray<string>>): void {
    for (const group of groups) {
      for (const other of groups) {
        if (group === other) continue
        for (const a of group) for (const b of other) this.cut(a, b)
      }
    }
  }

  /** Restores all cut links and heals all partitions. */
  heal(): void {
    this.cuts.clear()
    this.rejections.clear()
  }

  /** Refuses and resets the connections between two hosts, like a rejecting firewall, until `heal`. Datagrams still pass,
   * unless the link is also cut. With `isOneWay`, `b` can still open new connections to `a`.
   * @internal */
  reject(a: string, b: string, { isOneWay = false } = {}): void {
    this.rejections.add(`${a}>${b}`)
    if (!isOneWay) this.rejections.add(`${b}>${a}`)
    for (const [from, to] of [[a, b], [b, a]] as const) {
      const streams = Array.from(this.hosts.get(from)?.streams ?? [])
      for (const stream of streams) if (stream.peer?.host.ip === to) stream.reset("rejected")
    }
  }

  /** @internal */
  isRejected(from: string, to: string): boolean {
    return this.rejections.has(`${from}>${to}`)
  }

  /** Whether traffic between two hosts is blocked in the given direction. */
  isCut(from: string, to: string): boolean {
    return this.cuts.has(`${from}>${to}`)
  }

  /** Kills the process at `ip`, like `kill -9`. Peers see connections reset or refused. */
  kill(ip: string): void {
    const host = this.hosts.get(ip)
    if (host === undefined || host.state === "down") return
    host.state = "down"
    host.datagrams.clear()
    host.listeners.clear()
    for (const stream of Array.from(host.streams)) stream.reset("killed")
    host.held = []
  }

  /** Disconnects the host at `ip` from the network. Peers receive no errors, so they notice only through timeouts. */
  vanish(ip: string): void {
    const host = this.hosts.get(ip)
    if (host === undefined) return
    host.state = "down"
    host.datagrams.clear()
    host.listeners.clear()
    host.streams.clear()
    host.held = []
    this.hosts.delete(ip)
  }

  /** Buffers traffic to `ip` until `resume`. Does not pause the program's timers. */
  pause(ip: string): void {
    const host = this.hosts.get(ip)
    if (host?.state === "up") host.state = "paused"
  }

  /** Resumes a paused host and delivers its buffered traffic. */
  resume(ip: string): void {
    const host = this.hosts.get(ip)
    if (host?.state !== "paused") return
    host.state = "up"
    const held = host.held
    host.held = []
    for (const run of held) run()
  }

  /** Looks up a host by IP address.
   * @internal */
  hostOf(ip: string): SimHost | undefined {
    return this.hosts.get(ip)
  }

  /** Samples a one-way latency.
   * @internal */
  latency(): number {
    const [min, max] = this.conditions.latency
    return min + this.world.random() * (max - min)
  }

  /** Runs a callback on a host, deferring it if the host is paused and dropping it if the host is down.
   * @internal */
  at(host: SimHost, run: () => void): void {
    if (host.state === "up") run()
    else if (host.state === "paused" && host.held.length < heldLimit) host.held.push(run)
  }

  /** Sends one datagram.
   * @internal */
  send(from: SimHost, port: number, payload: Uint8Array, to: Address): void {
    const { conditions, counters, world } = this
    if (from.state === "down") return
    this.onSend?.(from.ip, to.host, payload, "datagram")
    counters.sent++
    counters.bytes += payload.length
    if (payload.length > conditions.mtu) {
      counters.tooLarge++
      return
    }
    const copies = world.random() < conditions.duplication ? 2 : 1
    const lost = world.random() < conditions.loss
    if (lost) counters.lost++
    if (lost) return
    const bytes = payload.slice() // the sender may reuse its buffer
    for (let i = 0; i < copies; i++) {
      world.after(this.latency(), () => {
        const host = this.hosts.get(to.host)
        if (this.isCut(from.ip, to.host)) counters.cut++
        else if (host !== undefined) {
          this.at(host, () => {
            const events = host.datagrams.get(to.port)
            if (events === undefined) return
            counters.delivered++
            events.onPacket(bytes, from.ip, port)
          })
        }
      })
    }
  }

  /** Returns `wanted` if it is free, or an ephemeral port if `wanted` is 0.
   * @internal */
  freePort(host: SimHost, wanted: number, used: ReadonlyMap<number, unknown>): number | undefined {
    if (wanted !== 0) return used.has(wanted) ? undefined : wanted
    while (used.has(host.nextPort)) host.nextPort++
    return host.nextPort++
  }
}

/** The maximum number of deliveries buffered for a paused host. */
const heldLimit = 100_000

const inUse = (bind: Address) =>
  new Transport.TransportError({
    reason: "AddressInUse",
    address: Transport.formatAddress(bind),
    cause: new Error("the simulated port is already in use")
  })

const openDatagrams = Effect.fnUntraced(function*(net: SimNet, host: SimHost, bind: Address) {
  const port = net.freePort(host, bind.port, host.datagrams)
  if (port === undefined) return yield* inUse(bind)
  const socket = yield* DatagramSocket.makeFromBackingSocket((events) =>
    Effect.sync(() => {
      host.datagrams.set(port, events)
      const send = (payload: Uint8Array, to: DatagramSocket.BackingAddress | undefined) => {
        if (to !== undefined) net.send(host, port, payload, to)
      }
      return {
        address: { host: host.ip, port },
        send: (payload, to, done) => {
          send(payload, to)
          done()
        },
        sendMany: (payloads, addresses, done) => {
          for (let i = 0; i < payloads.length; i++) {
            const payload = payloads[i]
            if (payload !== undefined) send(payload, addresses[i])
          }
          done()
        },
        joinMulticast: () => Effect.die("the simulated network does not support multicast"),
        close: () => {
          if (host.datagrams.get(port) === events) host.datagrams.delete(port)
        }
      }
    }), { receiveBuffer: { capacity: 4096, strategy: "sliding" } })
  return yield* Transport.fromDatagramSocket(socket, { host: host.ip, port })
})

const openListener = Effect.fnUntraced(function*(net: SimNet, host: SimHost, bind: Address) {
  const port = net.freePort(host, bind.port, host.listeners)
  if (port === undefined) return yield* inUse(bind)
  const waiting: Array<readonly [SimStream.Pipe, Address]> = []
  let accept = (stream: SimStream.Pipe, remote: Address): void => {
    if (waiting.length < backlog) waiting.push([stream, remote])
    else stream.reset("backlog full")
  }
  host.listeners.set(port, (stream, remote) => accept(stream, remote))
  yield* Effect.addFinalizer(() => Effect.sync(() => host.listeners.delete(port)))
  return {
    address: { host: host.ip, port },
    run: Effect.fnUntraced(function*<R>(
      handler: (socket: Socket.Socket, remote: Address) => Effect.Effect<void, never, R>
    ) {
      const context = yield* Effect.context<R>()
      const scheduler = yield* Scheduler.Scheduler // connections stop with the process that accepts them
      const scope = yield* Scope.make()
      accept = (stream, remote) => {
        const fiber = Effect.runForkWith(Context.merge(context, Context.make(Scope.Scope, scope)))(
          handler(SimStream.accepted(stream), remote),
          { scheduler }
        )
        Fiber.runIn(fiber, scope)
      }
      for (const [stream, remote] of waiting.splice(0)) accept(stream, remote)
      return yield* Effect.never.pipe(Effect.ensuring(Scope.close(scope, Exit.void)))
    })
  }
})

/** How many connections can wait to be accepted before new ones are reset. */
const backlog = 128

const dial = (net: SimNet, host: SimHost, to: Address, openTimeoutMs: number): Socket.Socket =>
  SimStream.dialed((resolve) => {
    const port = host.nextPort++
    let open = true
    const settle = (result: SimStream.Pipe | SimStream.OpenFailure) => {
      if (!open) return
      open = false
      cancelTimeout()
      resolve(result)
    }
    const cancelTimeout = net.world.after(openTimeoutMs, () => settle("Timeout"))
    const refuse = () => net.world.after(net.latency(), () => net.at(host, () => settle("Refused")))
    net.world.after(net.latency(), () => {
      const rule = net.closedPorts.get(to.port)
      if (rule === "reject" || net.isRejected(host.ip, to.host)) return void refuse()
      if (rule === "drop" || host.state === "down" || net.isCut(host.ip, to.host)) return
      const remote = net.hostOf(to.host)
      if (remote === undefined) return // an unknown host never responds
      if (remote.state === "down") return void refuse()
      const listener = remote.listeners.get(to.port)
      if (listener === undefined) return void refuse()
      net.world.after(net.latency(), () => {
        if (!open || host.state === "down" || net.isCut(to.host, host.ip)) return
        if (net.isRejected(host.ip, to.host)) return void refuse()
        const [near, far] = SimStream.pair(net, host, remote)
        listener(far, { host: host.ip, port })
        settle(near)
      })
    })
    return () => {
      open = false
      cancelTimeout()
    }
  })
