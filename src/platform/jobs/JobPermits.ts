/** Enforces a function's job concurrency limit across the cluster. The master grants the permits.
 *
 * A remote permit lasts as long as its RPC stream, so a node's permits are released if it crashes. Permits are not
 * replicated. After the master changes, jobs that are already running no longer count toward the limit. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { Concurrency } from "../../contract/options/Jobs.ts"

export interface Limit {
  /** The function's name. */
  readonly name: string
  readonly limit: number
}

export class JobPermits extends Context.Service<JobPermits, {
  /** Waits for a permit from this node's own pool, and holds it until the scope closes. */
  readonly acquire: (limit: Limit) => Effect.Effect<void, never, Scope.Scope>
}>()("shoal/jobs/JobPermits") {}

export const layer: Layer.Layer<JobPermits> = Layer.effect(JobPermits)(Effect.gen(function*() {
  const semaphores = yield* RcMap.make({ lookup: (_name: string) => Semaphore.make(0) })
  return {
    acquire: Effect.fnUntraced(function*({ limit, name }) {
      const semaphore = yield* RcMap.get(semaphores, name)
      yield* semaphore.resize(limit)
      yield* Effect.acquireRelease(semaphore.take(1), () => semaphore.release(1), { interruptible: true })
    })
  }
}))

export class JobPermitRpc extends RpcGroup.make(
  /** Emits once when the permit is granted, and then stays open until the caller interrupts it. */
  Rpc.make("JobPermit", {
    payload: { name: Schema.String, limit: Concurrency },
    success: RpcSchema.Stream(Schema.Boolean, Schema.Never)
  })
) {}

export const layerRpc: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof JobPermitRpc>>, never, JobPermits> = JobPermitRpc
  .toLayer(Effect.map(JobPermits, ({ acquire }) =>
    JobPermitRpc.of({
      JobPermit: (limit) => Stream.unwrap(Effect.as(acquire(limit), Stream.concat(Stream.make(true), Stream.never)))
    })))
