/** Provides a node's `JobStore` and its RPC handlers. The store's code is loaded on first use, or at startup if the
 * node has jobs on disk or uses PostgreSQL. */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Background from "../../../library/actor/Background.ts"
import type { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import type { Trust } from "../../../library/cluster/Trust.ts"
import type { Peers } from "../../../library/peers/Peers.ts"
import type { Catalog } from "../../catalog/Catalog.ts"
import type { NodeConfig } from "../../config/NodeConfig.ts"
import { JobServer } from "../store/JobServer.ts"
import { JobStore } from "../store/JobStore.ts"
import type { Opened } from "./JobStores.ts"

export class NodeJobStore extends Context.Service<NodeJobStore, {
  /** Takes over the jobs in another data directory, which the caller must have locked. */
  readonly adopt: (dataDir: string) => Effect.Effect<void>
}>()("shoal/node/jobs/NodeJobStore") {}

const fileIn = (dataDir: string): string => Path.resolve(dataDir, "jobs", "jobs.db")

type Requirements = Catalog | ClusterManager | Peers | Trust

export const layer = (
  { dataDir, queue }: NodeConfig
): Layer.Layer<JobStore | JobServer | NodeJobStore, never, Requirements> =>
  Layer.effectContext(Effect.gen(function*() {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = Context.add(yield* Effect.context<Requirements>(), Scope.Scope, scope)
    const file = fileIn(dataDir)
    const opened = Deferred.makeUnsafe<Opened>()
    let isRequested = false
    let isLeaving = false
    const load = Effect.promise(() => import("./JobStores.ts")).pipe(
      Effect.flatMap(({ make }) => make({ file, queue })),
      Effect.tap(({ store }) => isLeaving ? store.handOver : Effect.void),
      Effect.provideContext(context)
    )
    const open = Effect.suspend(() => {
      if (isRequested) return Deferred.await(opened)
      isRequested = true
      return Effect.andThen(
        Effect.uninterruptible(Effect.forkIn(Deferred.into(load, opened), scope)),
        Deferred.await(opened)
      )
    })
    const use = <A, E, R>(f: (store: JobStore["Service"]) => Effect.Effect<A, E, R>) =>
      Effect.flatMap(open, ({ store }) => f(store))
    if (queue !== undefined || Fs.existsSync(file)) yield* Background.once("job store startup", open)
    return Context.make(JobStore, {
      kind: queue === undefined ? "embedded" : "postgres",
      enqueue: (job) => use((_) => _.enqueue(job)),
      offer: (job) => use((_) => _.offer(job)),
      take: (options) => use((_) => _.take(options)),
      cleanup: (options) => use((_) => _.cleanup(options)),
      get: (id) => use((_) => _.get(id)),
      list: (filter) => use((_) => _.list(filter)),
      isPartial: use((_) => _.isPartial),
      retry: (id) => use((_) => _.retry(id)),
      cancel: (id) => use((_) => _.cancel(id)),
      counts: (of) =>
        Effect.suspend(() => of === "node" && !isRequested ? Effect.succeed([]) : use((_) => _.counts(of))),
      queues: Stream.unwrap(Effect.map(Deferred.await(opened), ({ store }) => store.queues)),
      handOver: Effect.suspend(() => {
        isLeaving = true
        return isRequested ? use((_) => _.handOver) : Effect.void
      })
    }).pipe(
      Context.add(JobServer, {
        handlers: Effect.map(open, ({ handlers }) => handlers),
        isInUse: Effect.sync(() => isRequested),
        isExternal: queue !== undefined
      }),
      Context.add(NodeJobStore, {
        adopt: (other) =>
          Effect.suspend(() =>
            Fs.existsSync(fileIn(other)) ? Effect.flatMap(open, ({ adopt }) => adopt(fileIn(other))) : Effect.void
          )
      })
    )
  }))
