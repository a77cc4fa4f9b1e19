/** The control plane's end of the link to the gateway thread. It answers the gateway's requests, handles its
 * notifications, and sends it changes to the cluster view and the catalog.
 *
 * Requests run concurrently so that a slow deploy cannot delay a lookup. Notifications are applied in order.
 * Invariants: M5 (excess messages are dropped and counted; a dropped request times out in the gateway). */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as String from "effect/String"
import type { ControlApi, GatewayApi, GatewayLink } from "../../contract/LinkApi.ts"
import * as Manifest from "../../contract/Manifest.ts"
import { StartupChecks } from "../../contract/StartupCheck.ts"
import * as Background from "../../library/actor/Background.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import type * as Channel from "../../os/Channel.ts"
import { AdminHandler } from "../../platform/api/AdminHandler.ts"
import { Catalog } from "../../platform/catalog/Catalog.ts"
import * as CatalogState from "../../platform/catalog/CatalogState.ts"
import * as CrashLoops from "../../platform/health/CrashLoops.ts"
import * as DiscardedData from "../../platform/health/DiscardedData.ts"
import * as VersionsInUse from "../../platform/health/doctor/VersionsInUse.ts"
import * as MemoryShortages from "../../platform/health/MemoryShortages.ts"
import { LocalGateway } from "../../platform/placement/LocalGateway.ts"
import { Placer } from "../../platform/placement/Placer.ts"
import * as Volumes from "../../platform/volumes/Volumes.ts"
import * as ResponseStreams from "./ResponseStreams.ts"

export const maxRequests = 2048
export const maxNotifications = 16_384

export const dropped = Metric.counter("shoal_link_dropped_total", {
  description: "Gateway messages dropped because too many were pending",
  incremental: true
})

export class LinkServer extends Context.Service<LinkServer, {
  /** Serves a gateway until interrupted, starting with a snapshot of the view and the catalog. */
  readonly serve: (link: GatewayLink) => Effect.Effect<never>
  /** Ends the admin streams that only read, such as followed logs, which would keep the node from becoming quiet. */
  readonly endReads: Effect.Effect<void>
  /** Ends all admin streams, and notifies every connected gateway that the node is leaving. */
  readonly drain: Effect.Effect<void>
}>()("shoal/node/LinkServer") {}

const toView = (view: ClusterView): GatewayApi["view"]["input"] => ({
  epoch: view.reign?.epoch ?? 0,
  ...FeatureLevel.lagging(view.members, FeatureLevel.v10).length > 0 && { hasOldNode: true },
  members: view.members.map(({ bootId, id, meta, startedAt, status }) => ({
    id,
    bootId,
    status,
    data: meta?.data,
    release: meta?.release,
    startedAt
  }))
})

interface Services {
  readonly cluster: ClusterManager["Service"]
  readonly catalog: Catalog["Service"]
  readonly administration: AdminHandler["Service"]
  readonly gateway: LocalGateway["Service"]
  readonly runner: Placer["Service"]["runner"]
  readonly volumes: Volumes.Loader["Service"]["get"]
  /** Completes when a leaving node ends the admin streams with this method. */
  readonly leaving: (method: string) => Effect.Effect<void>
}

/** Runs the effects for the gateway's messages. `kind` labels logs and metrics. */
interface Runner {
  /** Runs an effect concurrently with the others. */
  readonly fork: (kind: keyof ControlApi, effect: Effect.Effect<void>) => void
  /** Runs an effect after those that were enqueued earlier. */
  readonly enqueue: (kind: keyof ControlApi | keyof GatewayApi, effect: Effect.Effect<unknown>) => void
  readonly runQueue: Effect.Effect<never>
}

const makeRunner = Effect.gen(function*() {
  const queue = yield* Queue.dropping<Effect.Effect<unknown>>(maxNotifications)
  const fork = yield* FiberSet.makeRuntime<never, void>()
  const drop = (kind: string) =>
    void fork(Metric.update(Metric.withAttributes(dropped, { kind: String.capitalize(kind) }), 1))
  let open = 0
  const closed = Effect.sync(() => void open--)
  return {
    fork: (kind, effect) => {
      if (open >= maxRequests) return drop(kind)
      open++
      const report = (cause: Cause.Cause<never>) =>
        Cause.hasInterruptsOnly(cause)
          ? Effect.void
          : Effect.annotateLogs(Effect.logError("a request from the gateway failed", cause), { request: kind })
      fork(Effect.ensuring(Effect.catchCause(effect, report), closed))
    },
    enqueue: (kind, effect) => Queue.offerUnsafe(queue, effect) ? undefined : drop(kind),
    runQueue: Effect.forever(Effect.flatten(Queue.take(queue)))
  } satisfies Runner
})

const makeHandlers = (
  { administration, catalog, cluster, gateway, leaving, runner, volumes }: Services,
  { enqueue, fork }: Runner,
  checks: StartupChecks,
  record: {
    readonly crash: CrashLoops.Recorder
    readonly memory: MemoryShortages.Recorder
    readonly discarded: DiscardedData.Recorder
  }
): Channel.Handlers<Omit<ControlApi, "offerJob" | "cancelJob" | "kv" | "kvAwait" | "kvPort" | "lostRuns">> => ({
  locate: (version, { end }) =>
    fork(
      "locate",
      Effect.map(
        cluster.locate(version),
        ({ lease, nodes }) => end({ lease, nodes: nodes.map(({ bootId, id }) => ({ id, bootId })) })
      )
    ),
  resolve: ({ name, ref }, { end }) => {
    const onFailure = (error: { readonly unavailable: boolean }) => end(error.unavailable ? "unavailable" : "not-found")
    fork("resolve", Effect.match(catalog.resolve(name, ref), { onSuccess: end, onFailure }))
  },
  bundle: ({ digest, directory }, { end }) => {
    const path = catalog.bundlePath(digest, directory)
    fork("bundle", Effect.match(path, { onSuccess: end, onFailure: ({ detail }) => end({ error: detail }) }))
  },
  repair: (digest, { end }) =>
    fork("repair", Effect.match(catalog.repairBundle(digest), { onSuccess: end, onFailure: () => end(false) })),
  volume: (name, { end }) => {
    const opening = Effect.flatMap(volumes, ({ open }) => open(name))
    fork("volume", Effect.match(opening, { onSuccess: end, onFailure: ({ message }) => end({ error: message }) }))
  },
  command: (run, { end }) => fork("command", Effect.map(runner.run(run, () => Effect.void), end)),
  admin: (request, reply) => {
    const disconnected = ResponseStreams.watchClient(reply)
    const starter = checks.starter(disconnected)
    const handled = Effect.suspend(() => administration.handle({ ...request, disconnected }, starter))
    fork("admin", Effect.flatMap(handled, (response) => ResponseStreams.send(reply, response, leaving(request.method))))
  },
  started: (version) => {
    enqueue("started", Effect.andThen(gateway.warmSetChanged.open, () => cluster.register(version)))
    enqueue("started", record.crash.started(version))
  },
  stopped: (version) =>
    enqueue("stopped", Effect.andThen(gateway.warmSetChanged.open, () => cluster.deregister(version))),
  // These two begin in order, but then wait for another node, which must not delay registrations.
  leaseRenew: (version) => enqueue("leaseRenew", Effect.sync(() => fork("leaseRenew", cluster.renewLease(version)))),
  leaseEnd: (version) => enqueue("leaseEnd", Effect.sync(() => fork("leaseEnd", cluster.endLease(version)))),
  evicted: (evicted) => enqueue("evicted", Effect.sync(() => gateway.onEvicted(evicted))),
  crashed: (crash) => enqueue("crashed", record.crash.crashed(crash)),
  shortage: (shortage) =>
    enqueue("shortage", Effect.flatMap(catalog.list, (all) => record.memory.shortage(shortage, all))),
  thrashing: (thrashing) =>
    enqueue("thrashing", Effect.flatMap(catalog.list, (all) => record.memory.thrashing(thrashing, all))),
  discarded: (discarded) => enqueue("discarded", record.discarded(discarded)),
  drained: () => enqueue("drained", Effect.logInfo("all in-flight calls have finished"))
})

const serve = Effect.fnUntraced(function*(services: Services, link: GatewayLink) {
  const { catalog, cluster, gateway } = services
  const findLive = (name: string) =>
    Effect.map(
      catalog.describe(name),
      (found) =>
        Option.getOrUndefined(
          Option.flatMap(found, (_) => CatalogState.resolve(_, { _tag: "Alias", alias: Manifest.live }))
        )
    )
  const record = {
    crash: yield* CrashLoops.make({
      inUse: Effect.provideService(VersionsInUse.read, Catalog, catalog),
      running: Effect.map(
        catalog.warm,
        (all) => all.filter(({ nodes }) => nodes.length > 0).map(({ version }) => version)
      )
    }),
    memory: yield* MemoryShortages.make,
    discarded: yield* DiscardedData.make(findLive)
  }
  const runner: Runner = yield* makeRunner
  const checks = new StartupChecks(link, {
    inOrder: (apply) => runner.enqueue("startupCheck", apply),
    requestLease: cluster.locate
  })
  link.handle(makeHandlers(services, runner, checks, record))
  gateway.connect(link, checks)
  yield* gateway.tasks.connect(link)
  return yield* Effect.raceAllFirst([
    Stream.runForEach(cluster.views, (view) => Effect.sync(() => link.notify("view", toView(view)))),
    Stream.runForEach(catalog.changes, (change) =>
      Effect.sync(() => {
        const { piece } = change
        link.notify("catalog", change)
        if (piece !== undefined) {
          link.request("sync", undefined, {}, (isApplied) => isApplied && runner.enqueue("sync", catalog.taken(piece)))
        }
        gateway.onCatalog(change)
      })),
    Background.supervise("gateway notifications", runner.runQueue)
  ]).pipe(Effect.andThen(Effect.die("a gateway update stream ended unexpectedly")))
}, Effect.scoped)

const make = Effect.gen(function*() {
  const readsEnd = yield* Deferred.make<void>()
  const commandsEnd = yield* Deferred.make<void>()
  const services = {
    cluster: yield* ClusterManager,
    catalog: yield* Catalog,
    administration: yield* AdminHandler,
    gateway: yield* LocalGateway,
    runner: (yield* Placer).runner,
    volumes: (yield* Volumes.Loader).get,
    leaving: (method: string) => Deferred.await(method === "GET" ? readsEnd : commandsEnd)
  }
  const links = new Set<GatewayLink>()
  return LinkServer.of({
    serve: (link) =>
      Effect.acquireUseRelease(
        Effect.sync(() => links.add(link)),
        () => serve(services, link),
        () => Effect.sync(() => links.delete(link))
      ),
    endReads: Effect.asVoid(Deferred.done(readsEnd, Exit.void)),
    drain: Effect.sync(() => {
      links.forEach((link) => link.notify("draining", undefined))
      for (const end of [readsEnd, commandsEnd]) Deferred.doneUnsafe(end, Exit.void)
    })
  })
})

export const layer: Layer.Layer<
  LinkServer,
  never,
  AdminHandler | Catalog | ClusterManager | LocalGateway | Placer | Volumes.Loader
> = Layer.effect(LinkServer, make)
