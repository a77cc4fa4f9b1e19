/** Runs real catalogs and RPC over a simulated network, with a control plane driven by the test. */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import * as SubscriptionRef from "effect/SubscriptionRef"
import type * as AssetIndex from "../../../src/contract/AssetIndex.ts"
import { ClusterActor } from "../../../src/library/cluster/ClusterActor.ts"
import * as ClusterError from "../../../src/library/cluster/ClusterError.ts"
import { ClusterManager, type NodeRef } from "../../../src/library/cluster/ClusterManager.ts"
import * as ControlServer from "../../../src/library/cluster/ControlServer.ts"
import * as Reign from "../../../src/library/cluster/election/Reign.ts"
import type { ClusterView, MemberView } from "../../../src/library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../../src/library/cluster/state/FeatureLevel.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as Peers from "../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import type { MemberId } from "../../../src/library/swim/Member.ts"
import { AssetCache, type ReadPart } from "../../../src/platform/catalog/AssetCache.ts"
import * as Catalog from "../../../src/platform/catalog/Catalog.ts"
import * as CatalogHandlers from "../../../src/platform/catalog/CatalogHandlers.ts"
import * as CatalogNode from "../../../src/platform/catalog/CatalogNode.ts"
import { CatalogRpc } from "../../../src/platform/catalog/CatalogRpc.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import type * as Kind from "../../../src/platform/catalog/Kind.ts"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { World } from "../../../src/testing/World.ts"

export interface Node {
  readonly id: string
  readonly ip: string
  readonly bootId: number
  readonly view: SubscriptionRef.SubscriptionRef<ClusterView>
  readonly observed: Array<number>
  /** The epoch in which this node last became master. */
  office: number
  /** The contents of this node's routing table. */
  warm: ReadonlyArray<{ readonly version: string; readonly nodes: ReadonlyArray<NodeRef> }>
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  catalog: Catalog.Catalog["Service"] | undefined
  parts: CatalogNode.CatalogNode["Service"] | undefined
}

const isNotMaster = Schema.is(ClusterError.NotMaster)
const memberId = (id: string): MemberId => id as MemberId

export const reignOf = (epoch: number, node: { readonly id: string; readonly bootId: number }): Reign.Reign => ({
  epoch,
  id: memberId(node.id),
  bootId: node.bootId,
  startedAt: 1,
  predecessor: undefined,
  kind: "witnessed",
  witnesses: 2
})

/** Builds a node's fake `ClusterManager`. */
const managerOf = (
  node: Node,
  handover: ClusterManager["Service"]["handover"] = () => Effect.die("not scripted")
): ClusterManager["Service"] => {
  const view = SubscriptionRef.get(node.view)
  const learn = (reign: Reign.Reign) =>
    SubscriptionRef.update(node.view, (known) => Reign.isLower(known.reign, reign) ? { ...known, reign } : known)
  const mastership = Effect.flatMap(
    view,
    ({ reign }) =>
      reign !== undefined && reign.id === node.id && reign.bootId === node.bootId
        ? Effect.succeed(reign)
        : Effect.fail(new ClusterError.NotMaster({ reign }))
  )
  return ClusterManager.of({
    view,
    views: SubscriptionRef.changes(node.view),
    register: () => Effect.void,
    deregister: () => Effect.void,
    locate: () => Effect.succeed({ nodes: [], lease: "granted" }),
    renewLease: () => Effect.void,
    endLease: () => Effect.void,
    routes: Effect.sync(() => node.warm.reduce((sum, { nodes }) => sum + nodes.length, 0)),
    routesOf: Effect.sync(() => node.warm),
    mastership,
    writable: mastership,
    isOpen: Effect.succeed(true),
    tenure: Effect.sync(() => node.office),
    handover,
    retire: Effect.void,
    takesPart: () => Effect.void,
    admit: (reign) =>
      Effect.flatMap(view, (known) =>
        known.reign !== undefined && Reign.isLower(reign, known.reign)
          ? Effect.fail(new ClusterError.LowerReign({ reign: known.reign }))
          : learn(reign)),
    learn,
    observeEpoch: (epoch) => Effect.sync(() => void node.observed.push(epoch)),
    masterCall: (call, { retryOn = () => false, within = "5 seconds" } = {}) => {
      const attempt: ReturnType<typeof call> = Effect.flatMap(view, ({ reign }) =>
        reign === undefined
          ? Effect.andThen(Effect.sleep(20), Effect.suspend(() => attempt))
          : call({ id: reign.id, bootId: reign.bootId, reign }).pipe(
            Effect.catchIf(
              (error) => isNotMaster(error) || retryOn(error),
              () => Effect.andThen(Effect.sleep(50), Effect.suspend(() => attempt))
            )
          ))
      return attempt.pipe(
        Effect.timeoutOrElse({
          duration: within,
          orElse: () => Effect.fail(new ClusterError.NoMaster({ reign: undefined }))
        })
      ) as never
    }
  })
}

/** The actor only serves route lookups, which these clusters never make. */
const serve = Layer.provide(
  ControlServer.layer(CatalogRpc, CatalogHandlers.layer),
  Layer.mock(ClusterActor, {} as never)
)

export class CatalogCluster {
  readonly world: World
  readonly net: SimNet
  readonly nodes = new Map<string, Node>()
  readonly disks = new Map<string, Map<string, Uint8Array>>()
  readonly logs: Array<string> = []
  /** Metadata overrides by node. */
  readonly metas = new Map<string, { readonly release: string; readonly eligible: boolean; readonly level?: number }>()
  /** Extracted assets by node, directory and path. */
  readonly folders = new Map<string, Map<string, Map<string, Uint8Array>>>()
  /** The value kinds given to newly started nodes. */
  kinds: ReadonlyArray<Kind.Known>
  private boots = 0
  private readonly logger = Logger.make(({ fiber, logLevel, message }) => {
    const annotations = fiber.getRef(References.CurrentLogAnnotations)
    this.logs.push(`${logLevel} ${String(message)} ${JSON.stringify(annotations)}`)
  })

  constructor(
    options: {
      readonly seed: number
      readonly ids: ReadonlyArray<string>
      readonly kinds?: ReadonlyArray<Kind.Known>
    }
  ) {
    this.kinds = options.kinds ?? []
    this.world = new World({ seed: options.seed })
    this.net = new SimNet(this.world, { latency: [1, 3] })
    for (const id of options.ids) this.disks.set(id, new Map())
    for (const id of options.ids) this.start(id)
    this.tellMembers()
  }

  node(id: string): Node {
    const node = this.nodes.get(id)
    if (node === undefined) throw new Error(`no node ${id}`)
    return node
  }

  catalog(id: string): Catalog.Catalog["Service"] {
    const { catalog } = this.node(id)
    if (catalog === undefined) throw new Error(`${id} has no catalog yet`)
    return catalog
  }

  manager(id: string): ClusterManager["Service"] {
    return managerOf(this.node(id), (to) => this.handOver(to))
  }

  /** Adds a warm version to a node's routing table. */
  warm(id: string, version: string, nodes: ReadonlyArray<string>): void {
    this.node(id).warm = [
      { version, nodes: nodes.map((one) => ({ id: memberId(one), bootId: this.node(one).bootId })) }
    ]
  }

  viewOf(id: string): ClusterView {
    return SubscriptionRef.getUnsafe(this.node(id).view)
  }

  partsOf(id: string): CatalogNode.CatalogNode["Service"] {
    const { parts } = this.node(id)
    if (parts === undefined) throw new Error(`${id} has not opened its catalog yet`)
    return parts
  }

  /** Starts a node on its existing disk with a new boot ID, optionally with a faulty store. */
  start(
    id: string,
    store: (files: Map<string, Uint8Array>) => Store.Store["Service"] = Store.makeMemory,
    joining = false,
    spare?: Store.Store["Service"]
  ): Node {
    const bootId = ++this.boots
    const ip = `10.0.0.${id.charCodeAt(0)}`
    const initial: ClusterView = {
      self: memberId(id),
      bootId,
      role: "worker",
      reign: undefined,
      replicas: [],
      lost: undefined,
      members: []
    }
    const node: Node = {
      id,
      ip,
      bootId,
      view: Effect.runSync(SubscriptionRef.make(initial)),
      observed: [],
      office: 0,
      warm: [],
      fiber: undefined,
      catalog: undefined,
      parts: undefined
    }
    this.nodes.set(id, node)
    const self: Peers.Self = { id, bootId, label: "test", epoch: Effect.succeed(0) }
    const layer = Layer.mergeAll(serve, Catalog.layer).pipe(
      Layer.provideMerge(CatalogNode.layer),
      Layer.provide(PeerServer.layer({ self, bind: { host: ip, port: 7000 } })),
      Layer.provide(Peers.layer(self)),
      Layer.provide(this.net.layer(ip)),
      Layer.provide(Layer.succeed(ClusterManager, managerOf(node, (to) => this.handOver(to)))),
      Layer.provide(Layer.succeed(Store.Store, store(this.disks.get(id) ?? new Map()))),
      Layer.provide(Layer.succeed(AssetCache, this.foldersOf(id))),
      Layer.provide(
        Layer.mergeAll(
          NodeCrypto.layerDigest,
          Layer.succeed(CatalogNode.Joining, joining),
          Layer.succeed(CatalogNode.Kinds, this.kinds),
          Layer.succeed(CatalogNode.AwaitCopies, () => Effect.void),
          Layer.succeed(CatalogNode.Spare, spare)
        )
      )
    )
    node.fiber = this.fork(
      Effect.gen(function*() {
        const context = yield* Layer.build(Layer.fresh(layer))
        node.catalog = Context.get(context, Catalog.Catalog)
        node.parts = Context.get(context, CatalogNode.CatalogNode)
        return yield* Effect.never
      }).pipe(Effect.scoped)
    )
    return node
  }

  private foldersOf(id: string): AssetCache["Service"] {
    const folders = new Map<string, Map<string, Uint8Array>>()
    this.folders.set(id, folders)
    const all = Effect.fnUntraced(function*<E>(index: AssetIndex.Index, read: ReadPart<E>) {
      const files = new Map<string, Uint8Array>()
      for (const { path, slices } of index.files) {
        const pieces: Array<Uint8Array> = []
        for (const [part, start, length] of slices) {
          pieces.push((yield* read(index.parts[part]?.digest ?? "")).subarray(start, start + length))
        }
        files.set(path, Buffer.concat(pieces))
      }
      return files
    })
    return AssetCache.of({
      platform: "test-machine",
      make: (name, index, read) => Effect.map(all(index, read), (files) => void folders.set(name, files)),
      isWhole: (name, index, read) =>
        Effect.map(
          all(index, read),
          (files) =>
            [...files].every(([path, bytes]) =>
              Buffer.from(bytes).equals(folders.get(name)?.get(path) ?? Buffer.from("?"))
            )
        ),
      remove: (name) => Effect.sync(() => void folders.delete(name)),
      location: (name, path) => `${name}/${path}`
    })
  }

  /** Kills the process but keeps its disk. */
  kill(id: string): void {
    const node = this.node(id)
    this.nodes.delete(id)
    this.net.kill(node.ip)
    if (node.fiber !== undefined) this.world.fork(Fiber.interrupt(node.fiber))
    this.world.runFor(0)
  }

  /** Makes the nodes in `to` consider those in `gone` dead. */
  tellGone(to: ReadonlyArray<string>, gone: ReadonlyArray<string>): void {
    this.update(to, (view) => ({
      ...view,
      members: view.members.map((member) => gone.includes(member.id) ? { ...member, status: "dead" } : member)
    }))
  }

  /** Reports every running node as alive to the nodes in `to`. */
  tellMembers(to: ReadonlyArray<string> = [...this.nodes.keys()]): void {
    const members = [...this.nodes.values()].map((node): MemberView => ({
      id: memberId(node.id),
      bootId: node.bootId,
      startedAt: node.bootId,
      status: "alive",
      role: "worker",
      incarnation: 0,
      address: { host: node.ip, port: 7946 },
      meta: {
        http: "",
        rpc: `${node.ip}:7000`,
        data: "",
        release: "1",
        eligible: true,
        tags: {},
        level: FeatureLevel.current,
        ...this.metas.get(node.id)
      }
    }))
    this.update(to, (view) => ({ ...view, members }))
  }

  private update(ids: ReadonlyArray<string>, change: (view: ClusterView) => ClusterView): void {
    const withRoles = (view: ClusterView): ClusterView => ({
      ...view,
      members: view.members.map((member) => ({
        ...member,
        role: member.id === view.reign?.id ? "master" : view.replicas.includes(member.id) ? "replica" : "worker"
      }))
    })
    for (const id of ids) this.world.fork(SubscriptionRef.update(this.node(id).view, (view) => withRoles(change(view))))
    this.world.runFor(0)
  }

  /** The number of handovers to abort before one succeeds. */
  abortedHandovers = 0

  private handOver(to: MemberId): ReturnType<ClusterManager["Service"]["handover"]> {
    return Effect.suspend(() =>
      this.abortedHandovers-- > 0
        ? Effect.fail(new ClusterError.HandoverRefused({ reason: "aborted", detail: "the process was paused" }))
        : this.commitHandover(to)
    )
  }

  private commitHandover(to: MemberId): Effect.Effect<{ readonly reign: Reign.Reign; readonly closedMs: number }> {
    const successor = this.node(to)
    const epochs = [...this.nodes.values()].map(({ view }) => SubscriptionRef.getUnsafe(view).reign?.epoch ?? 0)
    const reign = reignOf(Math.max(...epochs) + 1, successor)
    successor.office = reign.epoch
    return Effect.forEach(this.nodes.values(), ({ view }) =>
      SubscriptionRef.update(view, (known) => ({
        ...known,
        reign,
        role: known.self === to ? "master" as const : "worker" as const
      }))).pipe(Effect.as({ reign, closedMs: 0 }))
  }

  /** Announces a master to some nodes, or to all by default. */
  reign(epoch: number, master: string, options: {
    readonly to?: ReadonlyArray<string>
    readonly replicas?: ReadonlyArray<string>
  } = {}): Reign.Reign {
    const reign = reignOf(epoch, this.node(master))
    const replicas = (options.replicas ?? []).map(memberId)
    const node = this.node(master)
    if (Effect.runSync(SubscriptionRef.get(node.view)).role !== "master") node.office = epoch
    this.update(options.to ?? [...this.nodes.keys()], (view) => ({
      ...view,
      reign,
      replicas,
      role: view.self === master ? "master" : replicas.includes(view.self) ? "replica" : "worker"
    }))
    return reign
  }

  fork<A, E>(effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return this.world.fork(Effect.provide(effect, Logger.layer([this.logger])))
  }

  /** Runs an effect to completion in simulated time. */
  run<A, E>(effect: Effect.Effect<A, E>, millis = 20_000): Exit.Exit<A, E> {
    const exit = this.world.join(this.fork(effect), millis)
    if (exit === undefined) throw new Error("not done in time")
    return exit
  }

  /** Runs an effect that must succeed. */
  get<A, E>(effect: Effect.Effect<A, E>): A {
    const exit = this.run(effect)
    if (Exit.isSuccess(exit)) return exit.value
    throw new Error(`failed: ${String(exit.cause)}`)
  }

  /** Runs an effect that must fail, and returns its error. */
  error<A, E>(effect: Effect.Effect<A, E>): E {
    return this.get(Effect.flip(effect))
  }

  /** Deploys a function and returns its manifest. */
  manifest(at: string, name: string, code: string) {
    return this.catalog(at).deploy({ name, bundle: new TextEncoder().encode(code) })
  }

  /** Deploys a function and returns its version. */
  deploy(at: string, name: string, code: string) {
    return Effect.map(this.manifest(at, name, code), ({ version }) => version)
  }

  /** Reads a function's live version from a node's local records. */
  live(at: string, name: string): string | undefined {
    const record = Option.getOrUndefined(this.get(this.catalog(at).describe(name)))
    return record === undefined ? undefined : CatalogState.current(record, "live")?.version
  }

  /** Runs until one of these nodes has a prepared change on its disk. */
  stepUntilPrepared(ids: ReadonlyArray<string>): string {
    for (let i = 0; i < 1000; i++) {
      const holder = ids.find((id) =>
        [...(this.disks.get(id)?.keys() ?? [])].some((path) => path.startsWith("prepared/"))
      )
      if (holder !== undefined) return holder
      this.world.runFor(0.1)
    }
    throw new Error("nothing was prepared")
  }

  /** Nodes whose disk has the bundle (by default any) and the record or prepared change of a function. */
  holders(name: string, bundle = ""): ReadonlyArray<string> {
    return [...this.disks].filter(([, files]) => {
      const paths = [...files.keys()]
      return paths.some((path) => path.startsWith(`bundles/${bundle}`)) &&
        paths.some((path) => path === `records/${name}` || path.startsWith(`prepared/${name}-`))
    }).map(([id]) => id)
  }
}
