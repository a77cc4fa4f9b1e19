/** One node of a cluster, whole: membership, control plane, catalog, gateway and executor put together.
 *
 * Job: opens what must be open before the node announces itself (folder, listeners), then joins, then serves; and leaves
 * in the order that loses no request: hand over, say goodbye, serve on, finish, close.
 * Boundary: no rule of any part is here, only their order. Embedders use `layer`; the command line uses `run`.
 * Invariants: F3. */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { AdminHandler } from "../admin/AdminHandler.ts"
import * as ReignRecorder from "../admin/ReignRecorder.ts"
import * as Catalog from "../catalog/Catalog.ts"
import * as CatalogNode from "../catalog/CatalogNode.ts"
import * as ClusterManager from "../cluster/ClusterManager.ts"
import type * as Handover from "../cluster/Handover.ts"
import * as Keys from "../cluster/keys/Keys.ts"
import * as NodeKeyring from "../cluster/keys/NodeKeyring.ts"
import * as NodeMetadata from "../cluster/NodeMetadata.ts"
import type * as Roles from "../cluster/Roles.ts"
import * as NodeMeta from "../cluster/state/NodeMeta.ts"
import type { StoreError } from "../cluster/Store.ts"
import * as Environment from "../config/Environment.ts"
import { type Addresses, defaultLingerMs, maxLingerMs, type NodeConfig, type Settings } from "../config/NodeConfig.ts"
import * as ProgramSettings from "../config/ProgramSettings.ts"
import type { SettingsError } from "../config/SettingsError.ts"
import { Tallies } from "../functions/protocol/CallHistogram.ts"
import * as Link from "../functions/protocol/Link.ts"
import type { GatewayThread } from "../gateway/GatewayThread.ts"
import type * as Handler from "../hooks/Handler.ts"
import * as Handlers from "../hooks/Handlers.ts"
import * as MembersFile from "../hooks/MembersFile.ts"
import * as Starter from "../hooks/Starter.ts"
import type { InvalidConfig } from "../membership/Config.ts"
import { Keyring, type KeyringError } from "../membership/Keyring.ts"
import * as Membership from "../membership/Membership.ts"
import { formatAddress, Transport, type TransportError } from "../membership/Transport.ts"
import * as DirectoryLock from "../os/DirectoryLock.ts"
import * as PeerNetwork from "../peers/PeerNetwork.ts"
import * as Peers from "../peers/Peers.ts"
import * as PeerServer from "../peers/PeerServer.ts"
import * as RolloutController from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as Member from "../swim/Member.ts"
import * as LogReplicator from "../telemetry/logs/LogReplicator.ts"
import * as Logs from "../telemetry/logs/Logs.ts"
import * as LogStore from "../telemetry/logs/LogStore.ts"
import * as NodeLogger from "../telemetry/logs/NodeLogger.ts"
import * as CallStats from "../telemetry/stats/CallStats.ts"
import { FigureBook } from "../telemetry/stats/StatsRpc.ts"
import type { SourceError } from "../upgrade/ReleaseSource.ts"
import * as UpgradeRecord from "../upgrade/UpgradeRecord.ts"
import { Upgrades } from "../upgrade/Upgrades.ts"
import * as DataPlane from "./DataPlane.ts"
import * as Installation from "./Installation.ts"
import * as LinkServer from "./LinkServer.ts"
import type * as NodeAdmin from "./NodeAdmin.ts"
import * as NodeAssetCache from "./NodeAssetCache.ts"
import * as NodeRpc from "./NodeRpc.ts"
import * as NodeSecurity from "./NodeSecurity.ts"
import * as NodeStore from "./NodeStore.ts"
import * as NodeTransport from "./NodeTransport.ts"
import * as SavedMembers from "./SavedMembers.ts"
import * as ClientAddress from "./upgrade/ClientAddress.ts"
import type * as NodeUpgrades from "./upgrade/NodeUpgrades.ts"

/** A node could not start or had to stop; `message` names cause and place. `listener`: an address cannot be used. `folder`: the
 * data folder is locked, damaged or not writable. `name-taken`: an older living node has this name. `configuration`: a setting is
 * impossible. `stopped`: a part of the node failed. Fault: configuration or the machine. State: nothing is left open. Retry:
 * after the cause is gone. */
export class NodeError extends Schema.TaggedError<NodeError>()("NodeError", {
  reason: Schema.Literals(["listener", "folder", "name-taken", "configuration", "stopped"]),
  message: Schema.String
}) {}

/** A running node. */
export class Node extends Context.Service<Node, {
  readonly name: string
  /** Where it listens, with the ports that were bound. */
  readonly addresses: Addresses
  /** Succeeds when the node was asked over HTTP to leave; fails when the node cannot continue. */
  readonly ended: Effect.Effect<void, NodeError>
  /** Leaves the cluster without losing a call: hands over its code and the master role, announces the leave, serves for another moment
   * (`lingerMs`) and finishes the calls in progress. May be called again; closing the layer does the same. */
  readonly leave: Effect.Effect<void>
}>()("shoal/node/Node") {}

/** The services that `layer` provides. */
export type Services =
  | Node
  | Transport
  | Membership.Membership
  | ClusterManager.ClusterManager
  | Handover.Handover
  | Roles.Roles
  | Catalog.Catalog
  | PeerNetwork.PeerNetwork

/** What a process of its own gives its node. */
interface Process {
  /** Already loading; it ends with the node. */
  readonly thread?: GatewayThread
  readonly handlers?: Handler.Settings | undefined
  /** The descriptor of a socket for HTTP that listens already. */
  readonly socket?: number | undefined
  /** Of the page; default: a new one. */
  readonly pageToken?: string | undefined
  /** The configured data directory, which keeps the admin token when an upgrade moves the node to another. */
  readonly homeDir?: string | undefined
  /** Called when the node begins to leave. */
  readonly onLeaving?: (() => void) | undefined
  /** Releases of the program that the node runs, as long as that runs. */
  readonly releases?: NodeUpgrades.Make | undefined
}

const make = Effect.fnUntraced(function*(config: NodeConfig, process: Process = {}) {
  yield* Installation.check
  const thread = yield* DataPlane.thread(process.thread) // loads while the rest is opened
  const bootId = yield* Random.nextIntBetween(1, Member.maxBootId)
  const book = LogStore.make({ node: config.name, run: bootId })
  return yield* NodeLogger.provide(open(config, { bootId, book, thread, process }), book)
})

interface Begun {
  readonly bootId: Member.BootId
  readonly book: LogStore.LogStore["Service"]
  readonly thread: GatewayThread
  readonly process: Process
}

const open = Effect.fnUntraced(function*(
  config: NodeConfig,
  { book, bootId, process, thread }: Begun
): Effect.fn.Return<Context.Context<Services>, NodeError, Scope.Scope> {
  const reign = { epoch: 0 }
  const self: Peers.Self = { id: config.name, bootId, label: config.label, epoch: Effect.sync(() => reign.epoch) }
  const { control, gateway: gatewayPort } = Link.pair()

  // Before anybody hears of this node: its folder, and every listener that it will name to others.
  const { base, security } = yield* Effect.mapError(foundation(config), toNodeError)
  const accepting = yield* Layer.build(PeerServer.layer({ self, bind: config.rpc })).pipe(
    Effect.provideContext(base),
    Effect.mapError(toNodeError)
  )
  const { homeDir, pageToken, socket } = process
  const gateway = yield* Effect.mapError(
    DataPlane.make({ config, bootId, port: gatewayPort, security, thread, book, socket, pageToken, homeDir }),
    toNodeError
  )
  yield* DirectoryLock.tellAddress(config.dataDir, formatAddress(gateway.addresses.http))
  const meta = yield* metadata(config, {
    http: gateway.addresses.http,
    rpc: Context.get(accepting, PeerServer.PeerServer).address,
    data: gateway.addresses.data
  })

  const known = yield* Effect.provideContext(SavedMembers.load, base)
  const membership = membershipOf(config, { bootId, restore: known?.bytes, metadata: meta })
  const joining = config.join.length > 0 || known?.living === true
  const manager = ClusterManager.layer({
    joining,
    onEpoch: (epoch) => {
      reign.epoch = epoch
    }
  })
  const askedToLeave = yield* Deferred.make<void>()
  const cluster = yield* Layer.build(
    Layer.mergeAll(NodeRpc.layer, PeerNetwork.layerNode, Catalog.layer, Keys.layer, Logs.layer, CallStats.layer).pipe(
      Layer.provideMerge(catalogOf(joining)),
      Layer.provideMerge(manager),
      Layer.provideMerge(Layer.mergeAll(membership, Peers.layer(self), booksOf(book)))
    )
  ).pipe(Effect.provideContext(Context.merge(base, accepting)), Effect.mapError(toNodeError))
  const member = Context.get(cluster, Membership.Membership)
  const askToLeave = Effect.asVoid(Deferred.succeed(askedToLeave, undefined))
  const gossip = (yield* member.self).address
  const saveMembers = Effect.provideContext(SavedMembers.save(member), base)
  const opened = { gossip, reachable: hostOf(config), gateway, member, askToLeave, book, saveMembers, security }
  const upgrades = yield* Effect.mapError(Effect.provideContext(released(process, opened), cluster), toNodeError)
  const link = yield* Effect.provideContext(linkServer(config, { askToLeave, upgrades }), cluster)
  const serving = yield* Effect.forkScoped(link.serve(control))
  const keeper = yield* Effect.provideContext(keeping, Context.merge(base, cluster))
  yield* Effect.mapError(Effect.provideContext(follow(member, config.membersFile), base), toNodeError)
  yield* handle(member, process.handlers, gateway.addresses)
  const lingerMs = Math.min(config.lingerMs ?? defaultLingerMs, maxLingerMs)
  const leave = yield* Effect.cached(Effect.gen(function*() {
    yield* Effect.sync(() => process.onLeaving?.())
    yield* Effect.annotateLogs(Effect.logInfo("leaving the cluster"), { lingerMs })
    yield* saveMembers
    const { handOver } = Context.get(cluster, Catalog.Catalog)
    yield* Effect.all([Context.get(cluster, ClusterManager.ClusterManager).retire, handOver], { concurrency: 2 })
    yield* link.drain
    yield* member.leave
    yield* Effect.promise(() => gateway.drain(lingerMs))
    yield* handOver // versions that were deployed during the leave
    yield* keeper.flush
  }))
  yield* Effect.addFinalizer(() => leave)
  const { address: rpc } = Context.get(accepting, PeerServer.PeerServer)
  const node = Node.of({
    name: config.name,
    addresses: { ...gateway.addresses, rpc, gossip },
    ended: Effect.raceAllFirst([
      Deferred.await(askedToLeave),
      Effect.mapError(member.conflict, toNodeError),
      Effect.mapError(gateway.failed, toNodeError),
      Fiber.join(serving) // never ends while the node is well
    ]),
    leave
  })
  return Context.merge(cluster, forProgram(node, member, base))
})

const keeping = Effect.tap(LogReplicator.make, (keeper) => Effect.forkScoped(keeper.run))

const released = ({ releases }: Process, node: NodeUpgrades.Opened) =>
  releases === undefined
    ? Effect.undefined
    : Effect.map(Layer.build(releases(node)), (built) => Context.get(built, Upgrades))

/** What the node writes down of its functions. */
const booksOf = (book: LogStore.LogStore["Service"]) =>
  Layer.merge(Layer.succeed(LogStore.LogStore, book), Layer.succeed(FigureBook, new Tallies()))

const forProgram = (
  node: Node["Service"],
  member: Membership.Membership["Service"],
  base: Context.Context<Transport>
) =>
  Context.make(Node, node).pipe(
    Context.add(Transport, Context.get(base, Transport)),
    Context.add(Membership.Membership, NodeMetadata.guarded(member))
  )

const catalogOf = (joining: boolean) =>
  Layer.provide(
    CatalogNode.layer,
    Layer.mergeAll(
      Layer.succeed(CatalogNode.Joining, joining),
      Layer.succeed(CatalogNode.Kinds, [RolloutRecord.kind, UpgradeRecord.kind]),
      Layer.effect(CatalogNode.Spare, NodeStore.temporary)
    )
  )

/** The control plane's end of the link to the gateway. */
const linkServer = Effect.fnUntraced(function*({ adminAuth, dataDir }: NodeConfig, { askToLeave, upgrades }: {
  readonly askToLeave: Effect.Effect<void>
  readonly upgrades: Upgrades["Service"] | undefined
}) {
  const options = {
    dataDir,
    requiresToken: adminAuth === "required",
    leave: askToLeave,
    reigns: yield* ReignRecorder.make,
    rollouts: Context.get(yield* Layer.build(RolloutController.layer), RolloutController.RolloutController),
    ...(upgrades === undefined ? {} : { upgrades })
  }
  const admin = yield* Effect.promise(() => import("./NodeAdmin.ts")).pipe(
    Effect.flatMap(({ make }) => make(options)),
    Effect.uninterruptible, // the first to ask may leave
    Effect.provideContext(yield* Effect.context<NodeAdmin.Services>()),
    Effect.cached
  )
  const administration = AdminHandler.of({
    handle: (request, starter) => Effect.flatMap(admin, ({ handle }) => handle(request, starter))
  })
  const link = Layer.provide(LinkServer.layer, Layer.succeed(AdminHandler, administration))
  return Context.get(yield* Layer.build(link), LinkServer.LinkServer)
})

/** The folder of a node, what its keys make of its connections, and the transport on those. */
const foundation = Effect.fnUntraced(function*(config: NodeConfig) {
  const crypto = yield* Installation.nodeCrypto
  const { dataDir: dir } = config
  const store = Layer.provideMerge(NodeAssetCache.layer({ dir }), NodeStore.layer({ dir })) // only who holds it clears it
  const folder = yield* Layer.build(Layer.merge(store, crypto.layer))
  yield* NodeKeyring.check(config.keys ?? [])
  const security = yield* Effect.provideContext(NodeSecurity.make(config), folder)
  return { base: withKeyring(Context.add(folder, Transport, NodeTransport.make(security.tcp)), security), security }
})

/** Runs commands at events; they may ask this node about the cluster. */
const handle = (
  member: Membership.Membership["Service"],
  settings: Handler.Settings | undefined,
  { http }: Pick<Addresses, "http">
) =>
  settings === undefined
    ? Effect.void
    : Handlers.start(member, settings, Starter.make({ SHOAL_SERVER: `http://${formatAddress(http)}` }))

/** Keeps what is written of the members current. */
const follow = Effect.fnUntraced(function*(member: Membership.Membership["Service"], file: string | undefined) {
  yield* Effect.forkScoped(SavedMembers.keep(member))
  if (file === undefined) return
  yield* MembersFile.write(member, file)
  yield* Effect.forkScoped(MembersFile.keep(member, file))
})

const membershipOf = (
  config: NodeConfig,
  own: {
    readonly bootId: Member.BootId
    readonly restore: Uint8Array | undefined
    readonly metadata: Uint8Array
  }
) =>
  Membership.layer({
    name: config.name,
    label: config.label,
    bind: formatAddress(config.bind),
    advertise: config.advertise === undefined ? undefined : formatAddress(config.advertise),
    join: config.join,
    profile: config.profile,
    datagramBudget: config.datagramBytes,
    ...own
  })

/** A node as a layer. Building it completes when the node listens and is a member; closing it makes the node leave. Several nodes
 * in one process need `Layer.fresh` or one scope each. */
export const layer = (settings: Settings): Layer.Layer<Services, NodeError> =>
  Layer.effectContext(
    Effect.flatMap(Effect.mapError(Effect.fromResult(ProgramSettings.resolve(settings)), toNodeError), (config) =>
      make(config))
  )

/** The same with the settings that `shoal up` reads from the environment, such as SHOAL_NAME, SHOAL_BIND, SHOAL_JOIN and SHOAL_KEY.
 * What a `ConfigProvider` of the program has for them wins. */
export const layerFromEnv: Layer.Layer<Services, NodeError> = Layer.effectContext(
  Environment.use(({ handlers, ...config }) => make(config, { handlers })).pipe(
    Effect.catchTag("SettingsError", (error) => Effect.fail(toNodeError(error)))
  )
)

/** Where a running node listens, each as `host:port`. */
export interface Ready {
  readonly name: string
  /** Gossip (UDP and TCP). */
  readonly gossip: string
  /** Function calls and administration. */
  readonly http: string
  /** Control connections between nodes. */
  readonly rpc: string
  /** Forwarded calls between nodes. */
  readonly data: string
}

/** Runs a node until it is interrupted or asked over HTTP to leave; either way it leaves without losing a call. `onReady` is called
 * once it listens and is a member. */
export const run = (
  config: NodeConfig,
  onReady: (ready: Ready) => void,
  /** @internal */
  process?: Process
): Effect.Effect<void, NodeError> =>
  Effect.scoped(Effect.gen(function*() {
    const node = Context.get(yield* make(config, process), Node)
    const { addresses, ended, name } = node
    yield* Effect.sync(() =>
      onReady({
        name,
        gossip: formatAddress(addresses.gossip),
        http: formatAddress(addresses.http),
        rpc: formatAddress(addresses.rpc),
        data: formatAddress(addresses.data)
      })
    )
    yield* ended
  }))

/** The parts below find the ring in their context, if there is one. */
const withKeyring = <R>(context: Context.Context<R>, { keyring }: NodeSecurity.Security): Context.Context<R> =>
  keyring === undefined ? context : Context.add(context, Keyring, keyring)

/** Under which others know the gossip of the node. */
const hostOf = ({ advertise, bind }: NodeConfig): string => advertise?.host ?? bind.host

const metadata = (config: NodeConfig, addresses: Omit<Addresses, "gossip">): Effect.Effect<Uint8Array, NodeError> => {
  // Bound to all addresses of the machine: others are told the one under which they know its gossip.
  const reachable = hostOf(config)
  const told = (address: Member.Address): string => ClientAddress.told(address, reachable)
  const meta = {
    http: told(addresses.http),
    rpc: told(addresses.rpc),
    data: told(addresses.data),
    release: config.release,
    eligible: config.eligible ?? true,
    tags: config.tags
  }
  // long tags leave no room to say so: then such functions are refused
  const bytes = NodeMeta.encode({ ...meta, files: true }) ?? NodeMeta.encode(meta)
  return bytes === undefined
    ? Effect.fail(
      new NodeError({
        reason: "configuration",
        message: "the tags are too long: tags, release and addresses of a node must fit in 512 bytes"
      })
    )
    : Effect.succeed(bytes)
}

type Trouble =
  | SourceError
  | SettingsError
  | MembersFile.MembersFileError
  | DirectoryLock.FolderLocked
  | NodeKeyring.KeyringDamaged
  | KeyringError
  | NodeSecurity.KeyNeeded
  | NodeSecurity.TokenFileError
  | StoreError
  | TransportError
  | DataPlane.GatewayNotOpened
  | DataPlane.GatewayEnded
  | InvalidConfig
  | Membership.NameConflict

const reasons: Readonly<Record<Trouble["_tag"], NodeError["reason"]>> = {
  SettingsError: "configuration",
  SourceError: "configuration",
  FolderLocked: "folder",
  MembersFileError: "folder",
  KeyringDamaged: "folder",
  KeyringError: "folder",
  TokenFileError: "folder",
  KeyNeeded: "configuration",
  StoreError: "folder",
  TransportError: "listener",
  GatewayNotOpened: "listener",
  GatewayEnded: "stopped",
  InvalidConfig: "configuration",
  NameConflict: "name-taken"
}

const toNodeError = (error: Trouble): NodeError =>
  new NodeError({ reason: reasons[error._tag], message: error.message })
