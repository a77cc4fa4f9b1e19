/** Assembles the catalog components that `Catalog` and `CatalogHandlers` share. */
import * as Context from "effect/Context"
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { Store, type StoreError } from "../../library/cluster/Store.ts"
import type * as Peers from "../../library/peers/Peers.ts"
import * as AntiEntropy from "./AntiEntropy.ts"
import { AssetCache } from "./AssetCache.ts"
import * as Assets from "./Assets.ts"
import * as Bundles from "./Bundles.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import * as CatalogState from "./CatalogState.ts"
import * as CatalogWriter from "./CatalogWriter.ts"
import * as Departure from "./Departure.ts"
import type * as Kind from "./Kind.ts"
import { RecordStore } from "./RecordStore.ts"
import { Repair } from "./Repair.ts"

export class CatalogNode extends Context.Service<CatalogNode, {
  readonly recordStore: RecordStore
  readonly bundles: Bundles.Bundles
  readonly assets: Assets.Assets
  readonly repair: Repair
  readonly departure: Departure.Departure
  readonly sync: AntiEntropy.AntiEntropy
  readonly writer: CatalogWriter.CatalogWriter
  readonly peers: CatalogPeers.CatalogPeers["Service"]
}>()("shoal/catalog/CatalogNode") {}

/** Time allowed for the final flush at shutdown. */
const finalFlushTimeout = "5 seconds"

/** Whether the node was started with peers to join. */
export class Joining extends Context.Service<Joining, boolean>()("shoal/catalog/Joining") {}

/** Temporary storage for bundles when the disk is full, if the node has any. */
export class Spare extends Context.Service<Spare, Store["Service"] | undefined>()("shoal/catalog/Spare") {}

/** The value kinds that this release understands. */
export class Kinds extends Context.Service<Kinds, ReadonlyArray<Kind.Known>>()("shoal/catalog/Kinds") {}

/** Waits until data stored outside the catalog, such as jobs, has been replicated. A node that joins with an empty disk
 * does this before it becomes ready. `/readyz` shows the reason passed to `onDelay`. */
export class AwaitCopies
  extends Context.Service<AwaitCopies, (onDelay: (reason: string) => void) => Effect.Effect<void>>()(
    "shoal/catalog/AwaitCopies"
  )
{}

const open = Effect.gen(function*() {
  const store = yield* Store
  const cluster = yield* ClusterManager
  const peers = yield* CatalogPeers.CatalogPeers
  const digests = yield* Digest.Digest
  const scope = yield* Effect.scope
  const recordStore = yield* RecordStore.open(store, new Map((yield* Kinds).map((kind) => [kind.name, kind])))
  const bundles = yield* Bundles.make(store, yield* Spare)
  yield* cluster.observeEpoch(recordStore.epoch)
  yield* Effect.logInfo("catalog loaded").pipe(
    Effect.annotateLogs({ functions: recordStore.state.visible, prepared: recordStore.pending.length })
  )
  const repair = new Repair({ peers, recordStore, bundles })
  const departure = Departure.make({ peers, recordStore, bundles })
  const joining = yield* Joining
  const awaitCopies = yield* AwaitCopies
  const sync = AntiEntropy.make({ cluster, peers, recordStore, bundles, repair, joining, awaitCopies, scope })
  const folders = yield* AssetCache
  const assets = Assets.make({ cluster, peers, recordStore, bundles, digests, folders })
  const writer = CatalogWriter.make({ cluster, peers, recordStore, bundles, sync, digests, scope })
  yield* cluster.takesPart({
    name: "catalog",
    mark: Effect.sync(() => AntiEntropy.markOf(recordStore)),
    heard: sync.heard,
    calm: writer.idle,
    close: Effect.map(writer.awaitWrite, () => CatalogState.digest(recordStore.state)),
    load: ({ from, mark }) => sync.load(from, mark)
  })
  // Flushing a large backlog could delay shutdown. Stopping early is safe because other nodes already store these
  // records.
  yield* Effect.addFinalizer(() => Effect.timeoutOption(Effect.interruptible(recordStore.flush), finalFlushTimeout))
  yield* sync.start
  yield* Background.fork("asset cleanup", assets.run)
  return CatalogNode.of({ recordStore, bundles, assets, repair, departure, sync, writer, peers })
})

/** Opens the catalog and keeps it in sync until the scope closes. */
export const layer: Layer.Layer<
  CatalogNode,
  StoreError,
  AssetCache | AwaitCopies | ClusterManager | Digest.Digest | Joining | Kinds | Peers.Peers | Spare | Store
> = Layer.effect(CatalogNode, open).pipe(Layer.provide(CatalogPeers.layer))
