/** Carries out `Placement` decisions. It starts newly deployed versions on the best node and pre-warms replacement
 * instances. On the master, it also maintains `minInstances`.
 *
 * Load is fetched for each decision and never cached. A node is skipped if it is slow to respond or runs a release
 * older than 0.3.0. Invariants: M5 (every request has a timeout). */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../library/cluster/PeerClient.ts"
import * as Problems from "../../library/cluster/Problems.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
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
import * as Placement from "./Placement.ts"
import { PlacementRpc } from "./PlacementRpc.ts"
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
const reconcileMs = 2000
/** Pausing between relocations limits how often a node polls its peers for load statistics. */
export const relocatePauseMs = 1000
export const fullClusterPauseMs = 10_000
const remedy = "add nodes or memory, raise --instances, or lower --min-instances"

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
  const survey: Effect.Effect<ReadonlyArray<Placement.Node>> = Effect.gen(function*() {
    const view = yield* cluster.view
    const { lost, members } = view
    const volumes = Map.groupBy(gateway.volumes.keys(), (name) => gateway.holderOf(view, name))
    // Members are sorted by ID, so ties are broken as in `StickyRouting`.
    const [oldest] = members.filter(({ meta, status }) =>
      Member.isActive(status) && FeatureLevel.supports(meta, FeatureLevel.v1)
    ).sort((a, b) => a.startedAt - b.startedAt)
    const reports = yield* Effect.forEach(
      members.filter(({ id, meta, status }) =>
        status === "alive" && id !== lost && FeatureLevel.supports(meta, FeatureLevel.v1)
      ),
      ({ id }) =>
        Effect.map(
          load(id),
          (report) => report ? [{ ...report, id, isOldest: id === oldest?.id, volumes: volumes.get(id) ?? [] }] : []
        ),
      { concurrency: "unbounded" }
    )
    return reports.flat()
  })
  const peers: TaskPeers = {
    others: (name) =>
      Effect.flatMap(cluster.view, ({ members }) =>
        Effect.forEach(
          members.filter(({ id, meta, status }) =>
            id !== self && Member.isActive(status) && FeatureLevel.supports(meta, FeatureLevel.v2)
          ),
          ({ id }) => Effect.map(call(id, statusMs, (_) => _.PlacementTasks({ name })), (status) => ({ id, status })),
          { concurrency: "unbounded" }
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
  const nodes = (yield* parts.survey).filter((node) => !node.isFull)
  // Consider only nodes on the same release as this node, so that a deploy during an upgrade does not shift traffic
  // between releases.
  const peers = nodes.filter(({ id }) => releases.get(id) === releases.get(self))
  const sizeMb = Placement.sizeOf(nodes, manifest)
  const withRoom = peers.filter(({ freeMb }) => freeMb >= sizeMb)
  const eligible = withRoom.length > 0 ? withRoom : peers
  const warm = eligible.filter((node) => Placement.poolOf(node, live) !== undefined)
  // Extracting and copying a large app takes many seconds, unless the node has the files of its previous version.
  const bundle = record?.versions.find((each) => each.manifest.version === live)?.manifest.bundle
  const preferred = warm.length > 0 || bundle === undefined || manifest.options === undefined
    ? warm
    : yield* Effect.filter(eligible, ({ id }) => parts.hasFiles(id, bundle), { concurrency: "unbounded" })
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
    }, { concurrency: "unbounded" })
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
  const nodes = yield* survey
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
  while (true) {
    yield* gateway.hasEvicted.await
    const nodes = yield* survey
    const evicted = gateway.isUpgrading || gateway.link === undefined ? [] : [...gateway.evicted]
    gateway.evicted.clear()
    gateway.hasEvicted.closeUnsafe()
    const others = nodes.filter(({ id }) => id !== self)
    const pending = new Map<string, number>()
    yield* Effect.forEach(
      evicted,
      ([version, name]) =>
        Effect.flatMap(findManifest(parts, name, version), (manifest) => {
          const id = manifest && Placement.relocate(nodes, manifest, pending, self)
          return manifest === undefined || id === undefined ? Effect.void : start(id, manifest, 1)
        }),
      { concurrency: 8, discard: true }
    )
    yield* Effect.sleep(others.every(({ isFull }) => isFull) ? fullClusterPauseMs : relocatePauseMs)
  }
})

/** Keeps the reservations for `minInstances` up to date while this node is master. Nodes report their own
 * reservations, so a new master needs no state from its predecessor. */
const maintainMinimums = Effect.fnUntraced(function*({ cluster, gateway, reserve, survey }: Parts) {
  let reported: ReadonlyMap<string, number> = new Map()
  while (true) {
    if (reported.size === 0) yield* gateway.hasMinimums.await
    let unmet: typeof reported = new Map()
    if ((yield* cluster.view).role === "master") {
      const nodes = yield* survey
      const plan = Placement.reserve(nodes, [...gateway.minimums.values()])
      yield* Effect.forEach(nodes, ({ id, pools, reserved }) => {
        const counts = plan.nodes.get(id) ?? new Map<string, number>()
        // Repeat a reservation that has no instance yet, because the node may have discarded the function's idle pool.
        const isSame = counts.size === reserved.length &&
          reserved.every(([name, count]) => counts.get(name) === count && pools.some((pool) => pool.name === name))
        return isSame ? Effect.void : reserve(id, [...counts])
      }, { concurrency: "unbounded" })
      for (const [name, missing] of plan.missing) {
        yield* Problems.report(`minimum ${name}`, {
          check: "functions",
          message: `the cluster has no room for ${missing} of the minimum instances of ${name}`,
          remedy: `To run them, ${remedy}.`,
          isWarning: true,
          logAs: ["not enough capacity to run a function's minimum number of instances"]
        })
      }
      unmet = plan.missing
    }
    for (const name of reported.keys()) if (!unmet.has(name)) yield* Problems.resolve(`minimum ${name}`)
    reported = unmet
    yield* Effect.sleep(reconcileMs)
  }
})

const warnings = Effect.fnUntraced(function*({ gateway, survey }: Parts, manifest: Link.Version) {
  const { limits: { minInstances }, name } = manifest
  if (minInstances === undefined) return []
  if (Placement.minimumOf(manifest) < minInstances) {
    const cause = manifest.options?.singleInstance === true ? "singleInstance" : "a volume without --instances"
    return [`minInstances is ${minInstances}, but ${cause} allows only one instance`]
  }
  const all = new Map(gateway.minimums).set(name, manifest)
  const missing = Placement.reserve(yield* survey, [...all.values()]).missing.get(name)
  return missing === undefined
    ? []
    : [`minInstances is ${minInstances}, but the cluster has room for only ${minInstances - missing}: ${remedy}`]
})

export const layer: Layer.Layer<Placer | LocalGateway, never, Catalog | CatalogNode | ClusterManager | Peers.Peers> =
  Layer.effect(
    Placer,
    Effect.gen(function*() {
      const parts = yield* connect
      yield* Effect.forkScoped(maintainMinimums(parts))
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
        survey: parts.survey,
        spread: (starter, options) => spread(parts, starter, options),
        warnings: (manifest) => warnings(parts, manifest),
        handOver: Effect.andThen(attempt(handOver(parts), prewarmMs), () => tasks.background?.stop ?? Effect.void)
      })
    })
  ).pipe(Layer.provideMerge(Layer.sync(LocalGateway, () => new Connection())))
