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
import { AdminHandler } from "../admin/AdminHandler.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { ClusterView } from "../cluster/state/ClusterView.ts"
import type * as Link from "../functions/protocol/Link.ts"
import { StartupChecks } from "../functions/StartupCheck.ts"
import { Jobs } from "../jobs/Jobs.ts"
import * as LocalGateway from "../placement/LocalGateway.ts"
import { FigureBook } from "../telemetry/stats/StatsRpc.ts"
import * as CrashLoops from "./CrashLoops.ts"
import { ResponseStreams } from "./ResponseStreams.ts"

export const maxRequests = 2048
export const maxNotifications = 16_384

export const dropped = Metric.counter("shoal_link_dropped_total", {
  description: "Gateway messages dropped because too many were pending",
  incremental: true
})

export class LinkServer extends Context.Service<LinkServer, {
  /** Serves a gateway until interrupted, starting with a snapshot of the view and the catalog. */
  readonly serve: (port: Link.ControlPort) => Effect.Effect<never>
  /** Notifies every connected gateway that the node is leaving. */
  readonly drain: Effect.Effect<void>
}>()("shoal/node/LinkServer") {}

type Request = Extract<Link.ToControl, { readonly id: number }>
type Notification = Exclude<Link.ToControl, Request | { readonly _tag: "Jobs" | "Task" }>

const isRequest = (message: Link.ToControl): message is Request => "id" in message

const toView = (view: ClusterView): Link.ToGateway => ({
  _tag: "View",
  self: view.self,
  bootId: view.bootId,
  role: view.role,
  epoch: view.reign?.epoch ?? 0,
  members: view.members.map(({ bootId, id, meta, startedAt, status }) => ({
    id,
    bootId,
    status,
    data: meta?.data,
    release: meta?.release,
    level: meta?.level,
    startedAt
  }))
})

interface Services {
  readonly cluster: ClusterManager["Service"]
  readonly catalog: Catalog["Service"]
  readonly administration: AdminHandler["Service"]
  readonly figures: FigureBook["Service"]
  readonly gateway: LocalGateway.Connection
  readonly jobs: Jobs["Service"] | undefined
  readonly trials: StartupChecks
  readonly recordCrash: CrashLoops.Recorder
  readonly bodies: ResponseStreams
}

type LookupRequest = Exclude<Request, { readonly _tag: "Admin" }>

const handleLookup = ({ catalog, cluster }: Services, question: LookupRequest): Effect.Effect<Link.ToGateway> => {
  const { id } = question
  switch (question._tag) {
    case "Locate":
      return Effect.map(cluster.locate(question.version), ({ lease, nodes }) => ({
        _tag: "Located",
        id,
        lease,
        nodes: nodes.map((node) => ({ id: node.id, bootId: node.bootId }))
      }))
    case "Resolve":
      return Effect.match(catalog.resolve(question.name, question.ref), {
        onSuccess: (manifest) => ({ _tag: "Resolved", id, manifest, unavailable: false }),
        onFailure: ({ unavailable }) => ({ _tag: "Resolved", id, manifest: undefined, unavailable })
      })
    case "Bundle":
      return Effect.match(catalog.bundlePath(question.digest, question.directory), {
        onSuccess: (path) => ({ _tag: "Bundled", id, path, message: "" }),
        onFailure: ({ detail }) => ({ _tag: "Bundled", id, path: undefined, message: detail })
      })
    case "Repair":
      return Effect.match(catalog.repairBundle(question.digest), {
        onSuccess: (repaired) => ({ _tag: "Repaired", id, repaired }),
        onFailure: () => ({ _tag: "Repaired", id, repaired: false })
      })
  }
}

const handleAdmin = (
  { administration, bodies, trials }: Services,
  question: Request & { readonly _tag: "Admin" },
  post: Link.ControlPort["post"]
): Effect.Effect<void> =>
  Effect.flatMap(
    trials.runRequest(question.id, (starter) => administration.handle(question, starter)),
    ({ body, ...head }) =>
      body instanceof Uint8Array
        ? Effect.sync(() => post({ _tag: "AdminReply", id: question.id, ...head, body }))
        : bodies.send(question.id, head, body)
  )

const handleNotification = (
  { bodies, catalog, cluster, figures, gateway, recordCrash, trials }: Services,
  notification: Notification
): Effect.Effect<void> => {
  switch (notification._tag) {
    case "Started":
      return cluster.register(notification.version)
    case "Stopped":
      return cluster.deregister(notification.version)
    case "Evicted":
      return Effect.sync(() => gateway.onEvicted(notification))
    case "Crashed":
      return recordCrash(notification)
    case "LeaseRenew":
      return cluster.renewLease(notification.version)
    case "LeaseEnd":
      return cluster.endLease(notification.version)
    case "Follows":
      return catalog.taken(notification.piece)
    case "Tried":
      return Effect.sync(() => trials.complete(notification))
    case "Measured":
      return Effect.sync(() => gateway.onLoad(notification.load))
    case "Taken":
      return Effect.sync(() => bodies.acknowledge(notification))
    case "Gone":
      return Effect.sync(() => {
        trials.gone(notification.question)
        bodies.cancel(notification.question)
      })
    case "Counted":
      return Effect.sync(() => notification.tallies.forEach((tally) => figures.add(tally)))
    case "Drained":
      return Effect.logInfo("all in-flight calls have finished")
  }
}

interface Shared extends Omit<Services, "trials" | "bodies" | "recordCrash"> {
  /** Completes when the node starts leaving. */
  readonly leaving: Effect.Effect<void>
}

const serve = Effect.fnUntraced(function*(shared: Shared, port: Link.ControlPort) {
  const { catalog, cluster, gateway } = shared
  const recordCrash = yield* CrashLoops.make((name) =>
    Effect.map(
      catalog.describe(name),
      (record) => Option.isSome(record) ? CatalogState.current(record.value, "live")?.version : undefined
    )
  )
  const services = {
    ...shared,
    recordCrash,
    trials: new StartupChecks(port),
    bodies: new ResponseStreams(port, shared.leaving)
  }
  const notifications = yield* Queue.dropping<Notification>(maxNotifications)
  const requests = yield* FiberSet.make<void>()
  const fork = yield* FiberSet.runtime(requests)()
  const drop = (message: Link.ToControl) => Metric.update(Metric.withAttributes(dropped, { kind: message._tag }), 1)
  const reply = (question: Request) =>
    (question._tag === "Admin"
      ? handleAdmin(services, question, port.post)
      : Effect.map(handleLookup(services, question), port.post)).pipe(
        Effect.catchCause((cause) =>
          Cause.hasInterruptsOnly(cause)
            ? Effect.void
            : Effect.logError("a request from the gateway failed", cause).pipe(
              Effect.annotateLogs({ question: question._tag })
            )
        )
      )
  let open = 0
  const closed = Effect.sync(() => {
    open--
  })
  port.onMessage((message) => {
    if (message._tag === "Jobs") shared.jobs?.receive(message)
    else if (message._tag === "Task") gateway.tasks.receive(message)
    else if (!isRequest(message)) {
      if (!Queue.offerUnsafe(notifications, message)) fork(drop(message))
    } else if (open < maxRequests) {
      open++
      fork(Effect.ensuring(reply(message), closed))
    } else fork(drop(message))
  })
  gateway.link = { port, checks: services.trials }
  yield* gateway.tasks.connect(port)
  return yield* Effect.raceAllFirst([
    Stream.runForEach(cluster.views, (view) => Effect.sync(() => port.post(toView(view)))),
    Stream.runForEach(catalog.changes, (change) =>
      Effect.sync(() => {
        port.post({ _tag: "Catalog", ...change })
        gateway.onCatalog(change)
      })),
    Effect.forever(
      Effect.flatMap(
        Queue.takeAll(notifications),
        Effect.forEach((each) => handleNotification(services, each), { discard: true })
      )
    )
  ]).pipe(Effect.andThen(Effect.die("a gateway update stream ended unexpectedly")))
}, Effect.scoped)

const make = Effect.gen(function*() {
  const leaving = yield* Deferred.make<void>()
  const services = {
    cluster: yield* ClusterManager,
    catalog: yield* Catalog,
    administration: yield* AdminHandler,
    figures: yield* FigureBook,
    gateway: yield* LocalGateway.current,
    jobs: Option.getOrUndefined(yield* Effect.serviceOption(Jobs)),
    leaving: Deferred.await(leaving)
  }
  const ports = new Set<Link.ControlPort>()
  return LinkServer.of({
    serve: (port) =>
      Effect.acquireUseRelease(
        Effect.sync(() => ports.add(port)),
        () => serve(services, port),
        () => Effect.sync(() => ports.delete(port))
      ),
    drain: Effect.sync(() => {
      ports.forEach((port) => port.post({ _tag: "Draining" }))
      Deferred.doneUnsafe(leaving, Exit.void)
    })
  })
})

export const layer: Layer.Layer<LinkServer, never, ClusterManager | Catalog | AdminHandler | FigureBook> = Layer
  .effect(
    LinkServer,
    make
  )
