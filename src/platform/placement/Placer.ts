/** Carries out `Placement` decisions. It starts newly deployed versions on the best node and pre-warms replacement
 * instances. On the master, it also maintains `minInstances`.
 *
 * Invariants: M5 (every request has a timeout). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../library/cluster/PeerClient.ts"
import * as Relay from "../../library/cluster/Relay.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import type { Trust } from "../../library/cluster/Trust.ts"
import type * as Peers from "../../library/peers/Peers.ts"
import * as Member from "../../library/swim/Member.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { CatalogNode } from "../catalog/CatalogNode.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Lifecycle from "../functions/Lifecycle.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as Link from "../functions/protocol/Link.ts"
import type { Starter } from "../functions/StartupCheck.ts"
import { Connection, LocalGateway } from "./LocalGateway.ts"
import type { LocalTasks } from "./LocalTasks.ts"
import * as Minimums from "./Minimums.ts"
import * as Placement from "./Placement.ts"
import { PlacementRpc } from "./PlacementRpc.ts"
import * as Survey from "./Survey.ts"
import type { TaskPeers } from "./TaskPeers.ts"
import * as TaskRunner from "./TaskRunner.ts"

export interface DeployOptions {
  /** The preferred node for starting the version. If that node is unavailable, another node is chosen. */
  readonly node?: string | undefined
  /** Whether the version is about to receive all of the function's traffic. */
  readonly goesLive: boolean
}

export class Placer extends Context.Service<Placer, {
  /** Fetches the load of every available node. */
  readonly survey: Effect.Effect<ReadonlyArray<Placement.Node>>
  /** Wraps a `Starter` so that it can start a new version on any node in the cluster. */
  readonly spread: (starter: Starter, options: DeployOptions) => Starter
  /** Returns a warning if the cluster lacks the capacity for the version's `minInstances`. */
  readonly warnings: (manifest: Link.Version) => Effect.Effect<ReadonlyArray<string>>
  /** Stops new instances from being placed on this node, pre-warms its active functions on other nodes, and stops its
   * background processes. */
  readonly handOver: Effect.Effect<void>
  readonly tasks: LocalTasks
  readonly peers: TaskPeers
  readonly runner: TaskRunner.TaskRunner
}>()("shoal/placement/Placer") {}

const loadMs = 500
const statusMs = 1000
/** A restart waits for in-flight calls, which may take up to an hour. */
const restartMs = 2 * Manifest.longestCallMs
/** The maximum time by which pre-warming may delay a deploy or a node's departure. */
const prewarmMs = 7000
/** Pausing between relocations limits how often a node polls its peers for load statistics. */
export const relocatePauseMs = 1000
export const fullClusterPauseMs = 10_000
/** How many nodes a full node asks for room at a time. It asks different ones after the pause. */
const maxRelocationSample = 32

const attempt = <A, E>(request: Effect.Effect<A, E>, withinMs: number): Effect.Effect<A | undefined> =>
  Effect.matchCause(Effect.timeout(request, withinMs), { onSuccess: (value) => value, onFailure: () => undefined })

const connect = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const gateway = yield* LocalGateway
  const { assets } = yield* CatalogNode
  const remote = yield* PeerClient.make(PlacementRpc)
  const { self } = yield* cluster.view
  type Client = Effect.Success<ReturnType<typeof remote.connect>>
  const call = <A, E>(id: string, within: number, request: (client: Client) => Effect.Effect<A, E>) =>
    Effect.orElseSucceed(remote.call({ id, within }, request), () => undefined)
  const load = (id: string): Effect.Effect<Link.NodeLoad | null | undefined> =>
    id === self ? attempt(gateway.load, loadMs) : call(id, loadMs, (client) => client.PlacementLoad())
  const survey = Survey.make({ cluster, gateway, load })
  const peers: TaskPeers = {
    others: (name) =>
      Effect.flatMap(cluster.view, ({ members }) =>
        Effect.forEach(
          members.filter(({ id, meta, status }) =>
            id !== self && Member.isActive(status) && FeatureLevel.supports(meta, FeatureLevel.v2)
          ),
          ({ id }) => Effect.map(call(id, statusMs, (_) => _.PlacementTasks({ name })), (status) => ({ id, status })),
          { concurrency: Relay.maxConcurrency }
        )),
    restart: (id, name) =>
      id === self ? gateway.tasks.restart(name) : call(id, restartMs, (client) => client.PlacementRestart({ name }))
  }
  return {
    peers,
    self,
    cluster,
    gateway,
    catalog: yield* Catalog,
    /** The number of deploys in progress on each node. */
    pending: new Map<string, number>(),
    load,
    survey,
    hasFiles: (id: string, bundle: string): Effect.Effect<boolean> =>
      id === self
        ? Effect.sync(() => assets.hasLarge(bundle))
        : Effect.map(call(id, loadMs, (client) => client.PlacementHasFiles({ bundle })), (has) => has === true),
    start: (
      id: string,
      manifest: Link.Version,
      instances: number,
      { domains = [], isPrewarm = true }: Pick<Link.StartupRequest, "domains" | "isPrewarm"> = {}
    ): Effect.Effect<Link.StartupResult | undefined> =>
      id === self
        ? gateway.start({ manifest, instances, isPrewarm, domains })
        : call(id, Lifecycle.checkMs(manifest.options) + 2000, (client) =>
          client.PlacementStart({ manifest, instances, isPrewarm, domains, holder: self })),
    reserve: (id: string, reserved: Link.NodeLoad["reserved"]): Effect.Effect<void> =>
      id === self ? gateway.reserve(reserved) : call(id, loadMs, (client) => client.PlacementReserve({ reserved }))
  }
})

type Parts = Effect.Success<typeof connect>

/** Chooses the node that runs the startup check. Also returns a function that pre-warms the new version on each node
 * where the current live version has active instances. */
const planDeploy = Effect.fnUntraced(function*(parts: Parts, manifest: Link.Version, options: DeployOptions) {
  const { catalog, cluster, pending, self, start } = parts
  const record = Option.getOrUndefined(yield* catalog.describe(manifest.name))
  const live = record && CatalogState.current(record, Manifest.live)?.version
  const releases = new Map((yield* cluster.view).members.map(({ id, meta }) => [String(id), meta?.release]))
  // Consider only nodes on the same release as this node, so that a deploy during an upgrade does not shift traffic
  // between releases.
  const isPeer = ({ id }: Placement.Node): boolean => releases.get(id) === releases.get(self)
  const sample = yield* parts.survey.sample({
    key: manifest.name,
    include: [options.node, ...yield* parts.survey.hostsOf(manifest, live)],
    isEnough: (nodes) => Placement.hasRoom(nodes.filter(isPeer), manifest)
  })
  const nodes = sample.filter((node) => !node.isFull)
  const peers = nodes.filter(isPeer)
  const sizeMb = Placement.sizeOf(nodes, manifest)
  const withRoom = peers.filter(({ freeMb }) => freeMb >= sizeMb)
  const eligible = withRoom.length > 0 ? withRoom : peers
  const warm = eligible.filter((node) => Placement.poolOf(node, live) !== undefined)
  // Extracting and copying a large app takes many seconds, unless the node has the files of its previous version.
  const bundle = record?.versions.find((each) => each.manifest.version === live)?.manifest.bundle
  const preferred = warm.length > 0 || bundle === undefined || manifest.options === undefined
    ? warm
    : yield* Effect.filter(eligible, ({ id }) => parts.hasFiles(id, bundle), { concurrency: Relay.maxConcurrency })
  const best = nodes.find(({ id }) => id === options.node) ?? nodes.find((node) =>
    Placement.isPinnedTo(manifest, node)
  ) ??
    Placement.choose(preferred.length > 0 ? preferred : eligible, manifest, pending, self)
  const holder = manifest.options?.volumes && parts.gateway.holderOf(yield* cluster.view, manifest.name)
  const id = holder ?? (best === undefined || options.node === self ? self : best.id)
  Placement.increment(pending, id)
  const prewarm = (domains: ReadonlyArray<string>) =>
    Effect.forEach(options.goesLive && !Placement.isPinned(manifest) ? nodes : [], (node) => {
      const pool = Placement.poolOf(node, live)
      const isNeeded = pool?.isActive === true && (node.id !== id || pool.instances > 1)
      return isNeeded ? Effect.asVoid(start(node.id, manifest, pool.instances, { domains })) : Effect.void
    }, { concurrency: Relay.maxConcurrency })
  return { id, prewarm }
})

const spread = (parts: Parts, starter: Starter, options: DeployOptions): Starter =>
  Effect.fnUntraced(function*(manifest, { domains = [] } = {}) {
    if (manifest.options?.web === false) return { tookMs: 0 }
    const { id, prewarm } = yield* planDeploy(parts, manifest, options)
    yield* Effect.addFinalizer(() => Effect.sync(() => Placement.increment(parts.pending, id, -1)))
    const remote = id === parts.self
      ? undefined
      : { node: id, check: parts.start(id, manifest, 1, { domains, isPrewarm: false }) }
    const started = yield* starter(manifest, { domains, remote })
    yield* attempt(prewarm(domains), prewarmMs)
    return started
  })

const findManifest = ({ catalog }: Parts, name: string, version: string): Effect.Effect<Link.Version | undefined> =>
  Effect.map(
    catalog.describe(name),
    (record) => Option.isSome(record) ? CatalogState.manifestOf(record.value, version) : undefined
  )

const handOver = Effect.fnUntraced(function*(parts: Parts) {
  const { gateway, load, self, start, survey } = parts
  const active = (yield* load(self))?.pools.filter((pool) => pool.isActive) ?? []
  gateway.link = undefined
  // During an upgrade, the gateway pre-warms its functions on the upgraded nodes instead.
  if (active.length === 0 || gateway.isUpgrading) return
  // Ask about one node for each instance, so that the instances can be spread out.
  const needed = active.reduce((sum, { instances }) => sum + instances, 0)
  const isEnough = (nodes: Survey.Nodes): boolean => nodes.filter(({ isFull }) => !isFull).length >= needed
  const nodes = yield* survey.sample({ key: self, isEnough })
  const pending = new Map<string, number>()
  const move = Effect.fnUntraced(function*({ instances, name, version }: Link.PoolLoad) {
    const manifest = yield* findManifest(parts, name, version)
    if (manifest === undefined || Placement.isPinned(manifest)) return
    const target = Placement.replace(nodes, manifest, instances, pending)
    if (target !== undefined) yield* start(target.id, manifest, target.instances)
  })
  yield* Effect.forEach(active.sort((a, b) => b.utilization - a.utilization), move, { concurrency: 8 })
})

/** When this node evicts a version, restarts that version on a node with spare capacity. Otherwise, a full node would
 * keep evicting functions and causing cold starts while other nodes sat idle. */
const relocateEvicted = Effect.fnUntraced(function*(parts: Parts) {
  const { gateway, self, start, survey } = parts
  let key: string = self
  while (true) {
    yield* gateway.hasEvicted.await
    const evicted = gateway.isUpgrading || gateway.link === undefined ? [] : [...gateway.evicted]
    gateway.evicted.clear()
    gateway.hasEvicted.closeUnsafe()
    const found = yield* Effect.forEach(evicted, ([version, name]) => findManifest(parts, name, version))
    const manifests = found.filter((manifest) => manifest !== undefined)
    const hosts = yield* Effect.forEach(manifests, (each) => survey.hostsOf(each, each.version), { concurrency: 8 })
    const isEnough = (nodes: Survey.Nodes): boolean =>
      manifests.every((manifest) => Placement.hasRoom(nodes.filter(({ id }) => id !== self), manifest))
    const nodes = yield* survey.sample({ key, include: hosts.flat(), isEnough, limit: maxRelocationSample })
    // Keep a sample for as long as it has room, because its connections are open.
    if (!isEnough(nodes)) key = `${self} ${yield* Random.nextInt}`
    const others = nodes.filter(({ id }) => id !== self)
    const pending = new Map<string, number>()
    yield* Effect.forEach(manifests, (manifest) => {
      const id = Placement.relocate(nodes, manifest, pending, self)
      return id === undefined ? Effect.void : start(id, manifest, 1)
    }, { concurrency: 8, discard: true })
    yield* Effect.sleep(others.every(({ isFull }) => isFull) ? fullClusterPauseMs : relocatePauseMs)
  }
})

export const layer: Layer.Layer<
  Placer | LocalGateway,
  never,
  Catalog | CatalogNode | ClusterManager | Peers.Peers | Trust
> = Layer.effect(
  Placer,
  Effect.gen(function*() {
    const parts = yield* connect
    yield* Effect.forkScoped(Minimums.maintain(parts))
    yield* Effect.forkScoped(relocateEvicted(parts))
    const { gateway, gateway: { tasks }, peers } = parts
    yield* gateway.processesChanged.await.pipe(
      Effect.andThen(Effect.promise(() => import("./Background.ts"))),
      Effect.flatMap(({ run }) => run({ gateway, peers })),
      Effect.forkScoped
    )
    return Placer.of({
      tasks,
      peers,
      runner: yield* TaskRunner.make,
      survey: parts.survey.all,
      spread: (starter, options) => spread(parts, starter, options),
      warnings: (manifest) => Minimums.warnings(parts, manifest),
      handOver: Effect.andThen(attempt(handOver(parts), prewarmMs), () => tasks.background?.stop ?? Effect.void)
    })
  })
).pipe(Layer.provideMerge(Layer.sync(LocalGateway, () => new Connection())))
