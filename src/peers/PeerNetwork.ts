/** The connections of one member with its peers, in both directions, for services of the program that it runs.
 *
 * Job: a table of living members with what they announce; this member's own announcement; the accepting side and the dialling one.
 * Boundary: which calls exist is `PeerRpc`'s. Nodes use the listener of their control plane, other members open one. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as RcRef from "effect/RcRef"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Change } from "../membership/Changes.ts"
import * as Discovery from "../membership/Discovery.ts"
import { Membership } from "../membership/Membership.ts"
import { formatAddress, type Transport, type TransportError } from "../membership/Transport.ts"
import { type Address, type BootId, isActive, type Member, type MemberId, sameBytes } from "../swim/Member.ts"
import { Callers } from "./Callers.ts"
import { Latest } from "./Latest.ts"
import * as PeerMeta from "./PeerMeta.ts"
import * as Peers from "./Peers.ts"
import * as PeerServer from "./PeerServer.ts"

/** A living member, as its peers choose it. */
export interface Peer {
  readonly id: MemberId
  readonly bootId: BootId
  /** Where its gossip listens. */
  readonly address: Address
  /** What it announces of itself; of a node the tags of its settings. */
  readonly tags: Readonly<Record<string, string>>
  /** The names of the services that it serves. */
  readonly serves: ReadonlyArray<string>
}

/** This member cannot announce what it serves. `metadata`: its metadata is no JSON object. `too-large`: tags and names of services
 * do not fit. `twice`: the program serves this name already. `name`: it must have 1 to 64 bytes. `bind`: calls arrive at another
 * address already. Fault: the program. State: unchanged, peers do not call the service. Retry: useless. */
export class NotAnnounced extends Schema.TaggedError<NotAnnounced>()("NotAnnounced", {
  reason: Schema.Literals(["metadata", "too-large", "twice", "name", "bind"]),
  service: Schema.String
}) {
  override get message(): string {
    const own = this.reason === "bind" ? "a second RPC address" : "tags"
    const what = this.service === "" ? own : `the service "${this.service}"`
    return `cannot announce ${what}: ${causes[this.reason]}`
  }
}

const causes = {
  metadata:
    "this member's metadata is not a JSON object; pass tags to PeerRpc.layer instead of setting raw metadata",
  "too-large": "a member's tags and service names must fit in 512 bytes; shorten them",
  twice: "this program already serves that name; merge the groups, or use another name",
  name: "the name must be 1 to 64 bytes long",
  bind: "a member can have only one; pass the same `bind` to every PeerRpc.layer, or set `rpc` on the node"
} as const

/** A member that serves something, and where. */
export interface Server {
  readonly peer: Peer
  readonly rpc: Address
  readonly schema: string
}

/** What `PeerRpc` needs of a member: `PeerRpc.layer` provides it for any member, `Node.layer` for a node. */
export class PeerNetwork extends Context.Service<PeerNetwork, {
  /** The living members, this one included. */
  readonly peers: Effect.Effect<ReadonlyArray<Peer>>
  /** @internal Emits `peers` now and after membership changes. */
  readonly changes: Stream.Stream<ReadonlyArray<Peer>>
  /** @internal Those that serve `service`. */
  readonly servers: (service: string) => Effect.Effect<ReadonlyArray<Server>>
  /** @internal Announces a service until the scope closes, after `open` has made it ready. */
  readonly serve: <R>(options: {
    readonly service: string
    readonly schema: string
    readonly open: (sockets: PeerServer.Sockets) => Effect.Effect<void, never, R>
  }) => Effect.Effect<void, NotAnnounced, R | Scope.Scope>
  /** @internal Announces tags beside those that this member has. */
  readonly announce: (tags: Readonly<Record<string, string>>) => Effect.Effect<void, NotAnnounced>
  /** @internal */
  readonly connections: Peers.Peers["Service"]
}>()("shoal/peers/PeerNetwork") {}

interface Known {
  readonly peer: Peer
  readonly rpc: Address | undefined
  readonly serves: Readonly<Record<string, string>>
}

const toKnown = ({ address, bootId, id, meta }: Member): Known => {
  const { rpc, serves = {}, tags = {} } = PeerMeta.read(meta)
  const parsed = rpc === undefined ? undefined : Discovery.parseAddress(rpc)
  return {
    peer: { id, bootId, address, tags, serves: Object.keys(serves) },
    rpc: parsed !== undefined && Result.isSuccess(parsed) ? parsed.success : undefined,
    serves
  }
}

/** Living members by name. What they announce is read when it is asked for, because most nodes never ask. */
class Directory {
  readonly readers = new Latest()
  private readonly all = new Map<MemberId, () => Known>()
  private readonly found = new Map<string, ReadonlyArray<Server>>()
  private own: Member | undefined

  /** What this member announces counts at once, ahead of the changes that tell of it. */
  announced(self: Member): void {
    if (this.own !== undefined && sameBytes(this.own.meta, self.meta)) return
    this.own = self
    this.set(self)
  }

  apply(change: Change): void {
    if (change._tag === "ItemChanged") return
    if (change._tag !== "Snapshot") return this.set(change.member)
    this.all.clear()
    for (const member of change.members) this.set(member)
  }

  set(member: Member): void {
    this.found.clear()
    const current = member.id === this.own?.id ? this.own : member
    let known: Known | undefined
    if (isActive(member.status)) this.all.set(member.id, () => known ??= toKnown(current))
    else this.all.delete(member.id)
    this.readers.notify()
  }

  peers(): ReadonlyArray<Peer> {
    return Array.from(this.all.values(), (known) => known().peer)
  }

  servers(service: string): ReadonlyArray<Server> {
    const known = this.found.get(service)
    if (known !== undefined) return known
    const servers = [...this.all.values()].flatMap((known) => {
      const { peer, rpc, serves } = known()
      const schema = Object.hasOwn(serves, service) ? serves[service] : undefined
      return rpc === undefined || schema === undefined ? [] : [{ peer, rpc, schema }]
    })
    this.found.set(service, servers)
    return servers
  }
}

const maxNameBytes = 64
/** Calls wait for the first contact with another member, for as long after the start. */
const firstContact = "5 seconds"
const encoder = new TextEncoder()

const make = Effect.fnUntraced(function*(options: {
  readonly connections: Peers.Peers["Service"]
  readonly server: PeerServer.PeerServer["Service"]
  /** A node has announced the address of its listener. */
  readonly isNode: boolean
}): Effect.fn.Return<PeerNetwork["Service"], never, Membership | Scope.Scope> {
  const { connections, isNode, server } = options
  const membership = yield* Membership
  const directory = new Directory()
  const callers = new Callers()
  /** Includes services that are draining and no longer announced. */
  const opened = new Set<string>()
  const served = new Map<string, string>()
  const announce = (service: string, tags: Readonly<Record<string, string>> = {}) =>
    Effect.gen(function*() {
      const { address, meta } = yield* membership.self
      if (PeerMeta.write(meta, {}) === undefined) return yield* new NotAnnounced({ reason: "metadata", service })
      const change = (meta: Uint8Array) => {
        const known = PeerMeta.read(meta)
        return PeerMeta.write(meta, {
          rpc: (isNode ? known.rpc : undefined) ?? formatAddress({ host: address.host, port: server.address.port }),
          ...(service === "" ? { tags: { ...known.tags, ...tags } } : {}),
          serves: Object.fromEntries(served)
        }) ?? meta
      }
      yield* Effect.mapError(
        membership.updateMetadata(change),
        () => new NotAnnounced({ reason: "too-large", service })
      )
    })
  // a program that has just started knows no other member yet
  const learn = Effect.map(membership.members, (members) => members.forEach((member) => directory.set(member)))
  const contacted = yield* Effect.forkScoped(
    Effect.andThen(Effect.timeoutOption(membership.ready, firstContact), learn) // the stream of changes may be a moment behind
  )
  const current = Effect.map(membership.self, (self) => {
    directory.announced(self)
    return directory
  })
  yield* Effect.forkScoped(
    Stream.runForEach(membership.changes, (change) =>
      Effect.sync(() => {
        directory.apply(change)
        callers.apply(change)
      }))
  )
  return PeerNetwork.of({
    peers: Effect.map(current, (all) => all.peers()),
    changes: directory.readers.stream(Effect.map(current, (all) => all.peers())),
    servers: (service) => Effect.andThen(Fiber.await(contacted), Effect.map(current, (all) => all.servers(service))),
    serve: Effect.fnUntraced(function*({ open, schema, service }) {
      const size = encoder.encode(service).length
      if (size === 0 || size > maxNameBytes) return yield* new NotAnnounced({ reason: "name", service })
      if (opened.has(service)) return yield* new NotAnnounced({ reason: "twice", service })
      opened.add(service)
      yield* Effect.addFinalizer(() =>
        Effect.sync(() => {
          opened.delete(service)
          callers.closeService(service)
        })
      )
      yield* open(callers.track(service, server.socketsOf(service)))
      served.set(service, schema)
      const forget = Effect.sync(() => served.delete(service))
      // peers look for another server before this one closes
      yield* Effect.addFinalizer(() => Effect.andThen(forget, Effect.ignore(announce(service))))
      yield* announce(service)
    }),
    announce: (tags) => announce("", tags),
    connections
  })
})

interface Opened {
  readonly network: PeerNetwork["Service"]
  readonly address: Address
  /** As the program gave it. */
  readonly bind?: string | undefined
}

type OpenError = TransportError | Discovery.InvalidAddress

interface Shared {
  readonly opened: RcRef.RcRef<Opened, OpenError>
  /** Where the next one listens. */
  readonly next: { bind?: string | undefined }
}

/** The network of each member, for all layers that a program builds on it: peers know one address of a member. By the effect `self`,
 * which the membership that a node gives to its program has in common with the node's own. */
const networks = new WeakMap<Membership["Service"]["self"], Shared>()

const share = <R>(
  { self }: Membership["Service"],
  open: (bind: string | undefined) => Effect.Effect<Opened, OpenError, R | Scope.Scope>
): Effect.Effect<Shared, never, R> =>
  Effect.gen(function*() {
    const next: Shared["next"] = {}
    const forget = Effect.sync(() => next.bind = undefined)
    const acquire = Effect.andThen(Effect.addFinalizer(() => forget), Effect.suspend(() => open(next.bind)))
    const opened = yield* Scope.provide(RcRef.make({ acquire }), Scope.makeUnsafe())
    const shared = networks.get(self) ?? { opened, next } // another layer may have made one meanwhile
    networks.set(self, shared)
    return shared
  })

/** @internal For nodes: on the listener and the connections of the control plane. */
export const layerNode: Layer.Layer<PeerNetwork, never, Membership | Peers.Peers | PeerServer.PeerServer> = Layer
  .effect(
    PeerNetwork,
    Effect.gen(function*() {
      const server = yield* PeerServer.PeerServer
      const network = yield* make({ connections: yield* Peers.Peers, server, isNode: true })
      yield* share(yield* Membership, () => Effect.succeed({ network, address: server.address }))
      return network
    })
  )

/** The settings of `layer`. */
export interface Options {
  /** Short texts by which peers choose this member, for example `{ zone: "eu" }`; with the names of services at most about 400
   * bytes. Default: none. */
  readonly tags?: Readonly<Record<string, string>> | undefined
  /** "host:port" to listen on for calls. Default: the address of the membership with a free port; set a port where a firewall must
   * know it. */
  readonly bind?: string | undefined
}

const open = Effect.fnUntraced(function*(given: string | undefined) {
  const { self: whole } = yield* Membership
  const { address, bootId, id } = yield* whole
  const self: Peers.Self = { id, bootId, label: "", epoch: Effect.succeed(0) }
  const bind = given === undefined
    ? { host: address.host, port: 0 }
    : yield* Effect.fromResult(Discovery.parseAddress(given, { anyPort: true }))
  const built = yield* Layer.build(Layer.merge(Peers.layer(self), PeerServer.layer({ self, bind })))
  const server = Context.get(built, PeerServer.PeerServer)
  const network = yield* make({ connections: Context.get(built, Peers.Peers), server, isNode: false })
  return { network, address: server.address, bind: given }
})

const listensAt = ({ address, bind }: Opened, wanted: string): boolean => {
  const parsed = Discovery.parseAddress(wanted, { anyPort: true })
  if (bind === wanted || Result.isFailure(parsed)) return bind === wanted
  const { host, port } = parsed.success
  return host === address.host && (port === 0 || port === address.port)
}

/** Opens a listener for calls on any member. Encrypted like the member's other connections when it has cluster keys. All layers on
 * one member share one listener, on a node that of the node, so that each part of a program can bring its own. */
export const layer = (
  options: Options = {}
): Layer.Layer<PeerNetwork, NotAnnounced | TransportError | Discovery.InvalidAddress, Membership | Transport> =>
  Layer.effect(
    PeerNetwork,
    Effect.gen(function*() {
      const membership = yield* Membership
      const shared = networks.get(membership.self) ?? (yield* share(membership, open))
      shared.next.bind ??= options.bind
      const opened = yield* RcRef.get(shared.opened)
      if (options.bind !== undefined && !listensAt(opened, options.bind)) {
        return yield* new NotAnnounced({ reason: "bind", service: "" })
      }
      if (options.tags !== undefined) yield* opened.network.announce(options.tags)
      return opened.network
    })
  )
