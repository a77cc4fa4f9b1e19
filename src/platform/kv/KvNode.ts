/** Assembles the key-value store on a node that uses it, holds a copy, or is the master of one that does. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as LeftBehind from "../../library/cluster/LeftBehind.ts"
import type { Peers } from "../../library/peers/Peers.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { maxHandoverMs } from "../catalog/Departure.ts"
import * as Manifest from "../functions/Manifest.ts"
import type * as KvLink from "../functions/protocol/KvLink.ts"
import type { Sealing } from "../secrets/Sealing.ts"
import * as Client from "./Client.ts"
import * as Coordinator from "./Coordinator.ts"
import * as Embedded from "./engine/Embedded.ts"
import * as Engine from "./engine/Engine.ts"
import * as Engines from "./engine/Engines.ts"
import * as Gate from "./engine/Gate.ts"
import * as Supervisor from "./engine/Supervisor.ts"
import * as Holder from "./Holder.ts"
import { KvDisk } from "./KvDisk.ts"
import * as KvHealth from "./KvHealth.ts"
import type { Handlers } from "./KvRpc.ts"
import type { Usage } from "./KvSchemas.ts"
import * as Layout from "./Layout.ts"
import { LocalCopy } from "./LocalCopy.ts"
import * as Paths from "./Paths.ts"
import * as Site from "./Site.ts"

export interface KvNode {
  readonly handlers: Handlers
  readonly engines: Engines.Engines
  readonly post: Client.Client
  /** Lists the namespaces that have keys, by name. */
  readonly namespaces: Effect.Effect<ReadonlyArray<Usage>, KvLink.Failure>
  /** Reads a namespace as it was at one moment, in key order, while writes continue. It fails if its holder goes away, or
   * if nothing is read for five minutes. */
  readonly scan: (namespace: string) => Stream.Stream<Engine.Entry, KvLink.Failure>
  readonly review: Site.Site["review"]
  readonly handOver: Effect.Effect<void>
  readonly adopt: (dataDir: string) => Effect.Effect<void>
}

export type Requirements = Catalog | ClusterManager | KvDisk | Peers | Sealing

const recordIntervalMs = 1000
const handoverPollMs = 100
/** How long a leaving node waits for a store that cannot change its holders. */
const stallMs = 5000
const progressMs = 5000

/** Keeps the catalog and this node informed of each other's layout. Returns whether the catalog has one. */
const record = Effect.fnUntraced(function*(site: Site.Site) {
  const catalog = yield* Catalog
  const read = Effect.map(catalog.value(Layout.kind, Layout.recordName), Option.getOrUndefined)
  let recorded = yield* read
  site.learn(recorded)
  const step = Effect.gen(function*() {
    site.learn(recorded = yield* read)
    const { known, view } = site
    if (Site.isCoordinator(view) && Layout.isLater(known, recorded)) {
      const name = Manifest.FunctionName.make(Layout.recordName)
      yield* Effect.catch(
        catalog.update(Layout.kind, name, () => Result.succeed(known)),
        ({ message: cause }) => Effect.annotateLogs(Effect.logDebug("cannot record the key-value holders"), { cause })
      )
    }
    yield* Effect.timeoutOption(
      site.superseded(known),
      known !== undefined && recorded === undefined ? 20 : recordIntervalMs
    )
  })
  yield* Background.fork("key-value record", Effect.forever(step))
  return (): boolean => recorded !== undefined
})

/** Waits until the store no longer needs this node's copy, or until no other node can take it. */
const handOver = Effect.fnUntraced(function*(site: Site.Site) {
  const began = site.now()
  let progressAt = began
  let loggedAt = began
  while (site.now() < began + maxHandoverMs && site.now() < progressAt + stallMs) {
    const status = Option.getOrUndefined(yield* Effect.option(site.review()))
    if (status?.holders.every(({ node }) => node !== site.self) ?? !site.hasCopy) return
    if (status !== undefined && status.obstacle === undefined) {
      if (status.holders.every(({ isLeaving, state }) => isLeaving || state === "missing")) break
      progressAt = site.now()
    }
    if (site.now() > loggedAt + progressMs) {
      loggedAt = site.now()
      yield* Effect.logInfo("handing over the key-value store before leaving")
    }
    yield* Effect.sleep(handoverPollMs)
  }
  yield* LeftBehind.add("the key-value store still needs its copy")
  yield* Effect.logInfo("no other node took over the key-value store; keep this node's data directory")
})

export const make = Effect.fnUntraced(function*(
  options: Pick<Holder.Options, "isLeaving" | "maxBytes">
): Effect.fn.Return<KvNode, never, Requirements | Scope.Scope> {
  const own = yield* Deferred.make<Handlers>()
  const site = yield* Site.make(Deferred.await(own))
  const local = new LocalCopy(site, yield* KvDisk)
  const isInCatalog = yield* record(site)
  const isRecorded = (): boolean => isInCatalog() || (local.state?.sequence ?? 0) > 0
  const handlers: Handlers = {
    ...yield* Holder.make({ ...options, site, local, isRecorded }),
    KvReview: Coordinator.make(site, (status) => KvHealth.publish(engines, status)),
    KvProbe: ({ database, pass }) =>
      // The catalog has the key that the URL was sealed with.
      Effect.andThen(engines.latest, engines.visit(database)).pipe(
        Effect.flatMap(({ probe }) => probe),
        Effect.match({
          onSuccess: (gate = Gate.initial) =>
            pass === undefined || Gate.admits(gate, pass, "read") ? null : "it lacks the data",
          onFailure: Engine.causeOf
        }),
        Effect.scoped
      )
  }
  const engines = yield* Engines.make(site, Embedded.make(site, handlers))
  const route = Engines.makeRoute(engines)
  yield* Deferred.succeed(own, handlers)
  yield* Supervisor.fork(engines)
  const watched = KvHealth.watch(engines, Client.make(site, route, site.view.bootId.toString(36)))
  yield* Background.fork("key-value health", watched.run)
  return {
    handlers,
    engines,
    post: watched.post,
    namespaces: Effect.map(
      route("read", (engine, pass) => engine.usage(pass)),
      (all) =>
        all.filter(({ namespace }) => !Paths.isInternal(namespace)).sort((a, b) => a.namespace < b.namespace ? -1 : 1)
    ),
    scan: (namespace) => Engine.scan(route, namespace),
    review: site.review,
    handOver: handOver(site),
    adopt: (dataDir) =>
      Effect.flatMap(local.run("adopt", dataDir), (forget) => Effect.andThen(local.inspect, site.review({ forget })))
        .pipe(
          Effect.asVoid,
          Effect.catch(({ message: cause }) =>
            Effect.annotateLogs(Effect.logWarning("cannot take over an unused copy of the key-value store"), {
              dataDir,
              cause
            })
          )
        )
  }
})
