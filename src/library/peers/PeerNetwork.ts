/** Service discovery and connections for `PeerRpc`. Tracks the services that live members offer and advertises this
 * member's services. A full node serves RPCs on its control plane listener. Any other member opens a separate listener
 * for them. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as RcRef from "effect/RcRef"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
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

/** A live member, with its tags and services. */
export interface Peer {
  readonly id: MemberId
  readonly bootId: BootId
  /** The member's gossip address. */
  readonly address: Address
  /** The tags that the member advertises. */
  readonly tags: Readonly<Record<string, string>>
  /** The names of the services that the member offers. */
  readonly serves: ReadonlyArray<string>
}

/** A service or a set of tags could not be advertised. Nothing changed, and retrying will not help.
 *
 * `metadata`: the member's metadata is not a JSON object. `too-large`: the metadata would exceed its size limit.
 * `twice`: the service name is already in use. `name`: the name is not 1 to 64 bytes long. `bind`: the member
 * already listens on a different address. */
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
  metadata: "this member's metadata is not a JSON object; pass tags to PeerRpc.layer instead of setting raw metadata",
  "too-large": "a member's tags and service names must fit in 512 bytes; shorten them",
  twice: "a service with that name is already registered; merge the RPC groups or use another name",
  name: "the name must be 1 to 64 bytes long",
  bind:
    "a member has only one RPC listener; pass the same `bind` and `advertise` to every PeerRpc.layer, or set `rpc` on the node"
} as const

/** A member that offers a service, with its RPC address and schema digest. */
export interface Server {
  readonly peer: Peer
  readonly rpc: Address
  readonly schema: string
}

/** The networking service behind `PeerRpc`, provided by `PeerRpc.layer` or `Node.layer`. */
export class PeerNetwork extends Context.Service<PeerNetwork, {
  /** The live members, including this one. */
  readonly peers: Effect.Effect<ReadonlyArray<Peer>>
  /** Emits the live members immediately, and again whenever membership changes.
   * @internal */
  readonly changes: Stream.Stream<ReadonlyArray<Peer>>
  /** Returns the members that offer `service`.
   * @internal */
  readonly servers: (service: string) => Effect.Effect<ReadonlyArray<Server>>
  /** Starts a service with `open`, then advertises it until the scope closes.
   * @internal */
  readonly serve: <R>(options: {
    readonly service: string
    readonly schema: string
    readonly open: (sockets: PeerServer.Sockets) => Effect.Effect<void, never, R>
  }) => Effect.Effect<void, NotAnnounced, R | Scope.Scope>
  /** Merges `tags` into this member's advertised tags.
   * @internal */
  readonly announce: (tags: Readonly<Record<string, string>>) => Effect.Effect<void, NotAnnounced>
  /** @internal */
  readonly connections: Peers.Peers["Service"]
}>()("shoal/peers/PeerNetwork") {}

interface Entry {
  readonly peer: Peer
  readonly rpc: Address | undefined
  readonly serves: Readonly<Record<string, string>>
}

const toEntry = ({ address, bootId, id, meta }: Member): Entry => {
  const { rpc, serves = {}, tags = {} } = PeerMeta.read(meta)
  const parsed = rpc === undefined ? undefined : Discovery.parseAddress(rpc)
  return {
    peer: { id, bootId, address, tags, serves: Object.keys(serves) },
    rpc: parsed !== undefined && Result.isSuccess(parsed) ? parsed.success : undefined,
    serves
  }
}

/** Live members by name. Their metadata is decoded lazily, because most nodes never need it. */
class Directory {
  readonly readers = new Latest()
  private readonly all = new Map<MemberId, () => Entry>()
  private readonly found = new Map<string, ReadonlyArray<Server>>()
  private own: Member | undefined

  /** Records this member's own metadata immediately, without waiting for the update to appear in the change stream. */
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
    let known: Entry | undefined
    if (isActive(member.status)) this.all.set(member.id, () => known ??= toEntry(current))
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
/** The period after startup during which calls wait for the member to contact its first peer. */
const firstContact = "5 seconds"
const encoder = new TextEncoder()

const make = Effect.fnUntraced(function*(options: {
  readonly connections: Peers.Peers["Service"]
  readonly server: PeerServer.PeerServer["Service"]
  /** Nodes already advertise an RPC address, which must be preserved. */
  readonly isNode: boolean
  readonly advertise?: Address | undefined
}): Effect.fn.Return<PeerNetwork["Service"], never, Membership | Scope.Scope> {
  const { advertise, connections, isNode, server } = options
  const membership = yield* Membership
  const directory = new Directory()
  const callers = new Callers()
  /** The names of all open services, including those that are draining and no longer advertised. */
  const opened = new Set<string>()
  const served = new Map<string, string>()
  const announce = (service: string, tags: Readonly<Record<string, string>> = {}) =>
    Effect.gen(function*() {
      const { address, meta } = yield* membership.self
      if (PeerMeta.write(meta, {}) === undefined) return yield* new NotAnnounced({ reason: "metadata", service })
      const change = (meta: Uint8Array) => {
        const known = PeerMeta.read(meta)
        return PeerMeta.write(meta, {
          rpc: (isNode ? known.rpc : undefined) ??
            formatAddress({ host: (advertise ?? address).host, port: advertise?.port || server.address.port }),
          ...(service === "" ? { tags: { ...known.tags, ...tags } } : {}),
          serves: Object.fromEntries(served)
        }) ?? meta
      }
      yield* Effect.mapError(
        membership.updateMetadata(change),
        () => new NotAnnounced({ reason: "too-large", service })
      )
    })
  // A member that has just started does not know its peers yet.
  const learn = Effect.map(membership.members, (members) => members.forEach((member) => directory.set(member)))
  const contacted = yield* Effect.forkScoped(
    Effect.andThen(PeerTimeout.option(membership.ready, firstContact), learn) // the change stream may lag slightly
  )
  const current = Effect.map(membership.self, (self) => {
    directory.announced(self)
    return directory
  })
  yield* Background.fork(
    "peer directory",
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
      // Stop advertising the service before closing it, so that peers switch to another server.
      yield* Effect.addFinalizer(() => Effect.andThen(forget, Effect.ignore(announce(service))))
      yield* announce(service)
    }),
    announce: (tags) => announce("", tags),
    connections
  })
})

interface Opened {
  readonly network: PeerNetwork["Service"]
  readonly server: PeerServer.PeerServer["Service"]
  /** The original options. */
  readonly given: Listener
}

type Listener = { bind?: string | undefined; advertise?: string | undefined }

type OpenError = TransportError | Discovery.InvalidAddress

interface Shared {
  readonly opened: RcRef.RcRef<Opened, OpenError>
  /** The options for the next time that the listener is opened. */
  readonly next: Listener
}

/** All layers on a member share one network, because a member advertises a single RPC address. The map is keyed by the
 * `self` effect, because a node's internal `Membership` and the one that it exposes to the application are different
 * objects that share this effect. */
const networks = new WeakMap<Membership["Service"]["self"], Shared>()

const share = <R>(
  { self }: Membership["Service"],
  open: (given: Listener) => Effect.Effect<Opened, OpenError, R | Scope.Scope>
): Effect.Effect<Shared, never, R> =>
  Effect.gen(function*() {
    const next: Shared["next"] = {}
    const forget = Effect.sync(() => next.bind = next.advertise = undefined)
    const acquire = Effect.andThen(Effect.addFinalizer(() => forget), Effect.suspend(() => open({ ...next })))
    const opened = yield* Scope.provide(RcRef.make({ acquire }), Scope.makeUnsafe())
    const shared = networks.get(self) ?? { opened, next } // a concurrent layer may have created it first
    networks.set(self, shared)
    return shared
  })

/** The layer for nodes, which reuses the control plane's listener and connections.
 * @internal */
export const layerNode: Layer.Layer<PeerNetwork, never, Membership | Peers.Peers | PeerServer.PeerServer> = Layer
  .effect(
    PeerNetwork,
    Effect.gen(function*() {
      const server = yield* PeerServer.PeerServer
      const network = yield* make({ connections: yield* Peers.Peers, server, isNode: true })
      yield* share(yield* Membership, () => Effect.succeed({ network, server, given: {} }))
      return network
    })
  )

/** Options for `layer`. */
export interface Options {
  /** Tags that clients can filter on, such as `{ zone: "eu" }`. Tags and service names together are limited to about
   * 400 bytes. Default: none. */
  readonly tags?: Readonly<Record<string, string>> | undefined
  /** The "host:port" to listen on for RPCs. Set it if your firewall needs a fixed port. Default: SHOAL_RPC under
   * `NodeMember.layerFromEnv`, or else a free port on the host that the member binds. */
  readonly bind?: string | undefined
  /** The "host:port" at which other members reach the RPC listener, if NAT or a container's port mapping changes it.
   * Default: the member's advertised host and the listener's port. */
  readonly advertise?: string | undefined
}

/** The host that the member's gossip socket is bound to. Behind NAT, the advertised host is not a local address. */
export const BindHost: Context.Reference<string | undefined> = Context.Reference<string | undefined>(
  "shoal/peers/BindHost",
  { defaultValue: () => undefined }
)

/** The address in SHOAL_RPC. */
export const PreferredBind: Context.Reference<Address | undefined> = Context.Reference<Address | undefined>(
  "shoal/peers/PreferredBind",
  { defaultValue: () => undefined }
)

/** A member may have inherited the variable from a node, so a value that it cannot use is not an error. */
export const warnOfIgnoredBind = (cause: string): Effect.Effect<void> =>
  Effect.annotateLogs(Effect.logWarning("ignored SHOAL_RPC, so calls use a random port; correct or unset it"), {
    cause
  })

const parse = (address: string): Effect.Effect<Address, Discovery.InvalidAddress> =>
  Effect.fromResult(Discovery.parseAddress(address, { anyPort: true }))

const open = Effect.fnUntraced(function*(given: Listener) {
  const { self: whole } = yield* Membership
  const { address, bootId, id } = yield* whole
  const self: Peers.Self = { id, bootId, label: "", epoch: Effect.succeed(0) }
  const bind = given.bind === undefined
    ? { host: (yield* BindHost) ?? address.host, port: 0 }
    : yield* parse(given.bind)
  const preferred = given.bind === undefined ? yield* PreferredBind : undefined
  const advertise = given.advertise === undefined ? undefined : yield* parse(given.advertise)

  const fallback = PeerServer.layer({ self, bind })
  const listener = preferred === undefined ? fallback : Layer.catchTag(
    PeerServer.layer({ self, bind: preferred }),
    "TransportError",
    ({ message }) => Layer.unwrap(Effect.as(warnOfIgnoredBind(message), fallback))
  )
  const built = yield* Layer.build(Layer.merge(Peers.layer(self), listener))
  const server = Context.get(built, PeerServer.PeerServer)
  const network = yield* make({ connections: Context.get(built, Peers.Peers), server, isNode: false, advertise })
  return { network, server, given }
})

const listensAt = ({ given: { bind }, server: { address } }: Opened, wanted: string): boolean => {
  const parsed = Discovery.parseAddress(wanted, { anyPort: true })
  if (bind === wanted || Result.isFailure(parsed)) return bind === wanted
  const { host, port } = parsed.success
  return host === address.host && (port === 0 || port === address.port)
}

const acquire = Effect.fnUntraced(function*({ advertise, bind, tags }: Options) {
  const membership = yield* Membership
  const shared = networks.get(membership.self) ?? (yield* share(membership, open))
  shared.next.bind ??= bind
  shared.next.advertise ??= advertise
  const opened = yield* RcRef.get(shared.opened)
  if (
    bind !== undefined && !listensAt(opened, bind) || advertise !== undefined && advertise !== opened.given.advertise
  ) {
    return yield* new NotAnnounced({ reason: "bind", service: "" })
  }
  if (tags !== undefined) yield* opened.network.announce(tags)
  return opened
})

type LayerError = NotAnnounced | TransportError | Discovery.InvalidAddress

/** Opens an RPC listener, which is encrypted if the member has a cluster key. All layers on a member or node share
 * one listener, so it is safe to provide this layer in several places. */
export const layer = (
  options: Options = {}
): Layer.Layer<PeerNetwork, NotAnnounced | TransportError | Discovery.InvalidAddress, Membership | Transport> =>
  Layer.effect(PeerNetwork, Effect.map(acquire(options), ({ network }) => network))

/** Like `layer`, but also provides the listener and the connections, so that a cluster manager can share them. */
export const layerWithListener = (
  options: Options
): Layer.Layer<PeerNetwork | Peers.Peers | PeerServer.PeerServer, LayerError, Membership | Transport> =>
  Layer.effectContext(Effect.map(acquire(options), ({ network, server }) =>
    Context.make(PeerNetwork, network).pipe(
      Context.add(Peers.Peers, network.connections),
      Context.add(PeerServer.PeerServer, server)
    )))
