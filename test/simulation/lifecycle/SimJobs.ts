/** The job store of a simulated node, and its deliveries. A delivery records its run, and succeeds after the number of
 * milliseconds in its body. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as JobLink from "../../../src/contract/protocol/JobLink.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import * as JobPolicy from "../../../src/platform/jobs/JobPolicy.ts"
import type * as JobRunner from "../../../src/platform/jobs/JobRunner.ts"
import { Delivery } from "../../../src/platform/jobs/Jobs.ts"
import * as EmbeddedStore from "../../../src/platform/jobs/store/EmbeddedStore.ts"
import { JobServer } from "../../../src/platform/jobs/store/JobServer.ts"
import { JobStore, JobStoreError, type Service } from "../../../src/platform/jobs/store/JobStore.ts"
import type { JobTable } from "../../../src/platform/jobs/store/JobTable.ts"
import * as StoreRules from "../../../src/platform/jobs/store/StoreRules.ts"
import type { World } from "../../../src/testing/World.ts"

export interface Options {
  /** The jobs on the node's disk. */
  readonly table: JobTable
  /** Replaces the embedded store. */
  readonly database: Service | undefined
  readonly onRun: (job: JobLink.Job) => void
}

/** Creates a store that all nodes share, as they share PostgreSQL. Returns a function that connects a node to it. */
export const makeDatabase = (world: World): (isBlocked: () => boolean) => Service => {
  let shared: Service
  const open = Effect.map(Layer.build(EmbeddedStore.layerMemory), (context) => shared = Context.get(context, JobStore))
  world.fork(Effect.scoped(Effect.andThen(open, Effect.never)))
  world.runFor(1)
  const error = new JobStoreError({ reason: "Unavailable", message: "cannot reach the database" })
  return (isBlocked) => {
    const connect = Effect.suspend(() => isBlocked() ? Effect.fail(error) : Effect.void)
    return {
      ...shared,
      kind: "postgres",
      handOver: Effect.void,
      enqueue: (job) => Effect.andThen(connect, shared.enqueue(job)),
      get: (id) => Effect.andThen(connect, shared.get(id)),
      counts: (scope) => Effect.andThen(connect, shared.counts(scope)),
      take: (options) => Effect.andThen(Effect.mapError(connect, StoreRules.toQueueError), shared.take(options))
    }
  }
}

/** Makes the same decisions as the gateway's `JobDelivery`. */
const makeDeliver = ({ resolve }: Catalog["Service"], { onRun }: Options): JobRunner.Deliver =>
  Effect.fnUntraced(function*(job, attempt): Effect.fn.Return<JobLink.Outcome> {
    const found = yield* Effect.result(resolve(job.function, undefined))
    if (Result.isFailure(found)) {
      return found.failure.unavailable ? JobLink.shed : { _tag: "Dead", message: "no such function", missing: {} }
    }
    if (JobPolicy.isExhausted([found.success], attempt)) return { _tag: "Dead", message: JobPolicy.exhausted }
    onRun(job)
    yield* Effect.sleep(Number(atob(JobLink.decodeRequest(job.request)?.body ?? "")) || 100)
    return { _tag: "Done" }
  })

/** A node that uses the shared database has no jobs of its own. */
const noEmbeddedStore = Layer.succeed(JobServer, {
  handlers: Effect.fail(new JobStoreError({ reason: "Unavailable", message: "this node has no job store" })),
  isInUse: Effect.succeed(false),
  isExternal: true
})

export const layer = (options: Options) =>
  Layer.merge(
    options.database
      ? Layer.merge(Layer.succeed(JobStore, options.database), noEmbeddedStore)
      : EmbeddedStore.layerSimulated(options.table),
    Layer.effect(Delivery, Effect.map(Catalog, (catalog) => makeDeliver(catalog, options)))
  )
