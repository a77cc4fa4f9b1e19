/** Serves `JobRpc` from the node's embedded store. If the store is not loaded yet, the first request loads it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Rpc from "effect/rpc/Rpc"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import type { Handlers } from "./JobPeers.ts"
import { JobRpc } from "./JobRpc.ts"
import type { JobStoreError } from "./JobStore.ts"

export class JobServer extends Context.Service<JobServer, {
  readonly handlers: Effect.Effect<Handlers, JobStoreError>
  /** Whether the store has been loaded. If it has not, the node has no jobs. */
  readonly isInUse: Effect.Effect<boolean>
  /** Set if the node keeps new jobs in a database. */
  readonly isExternal?: boolean
}>()("shoal/jobs/store/JobServer") {}

export const layerRpc: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof JobRpc>>, never, JobServer> = JobRpc.toLayer(
  Effect.map(JobServer, ({ handlers, isExternal, isInUse }) =>
    JobRpc.of({
      JobReplicated: (payload) =>
        Effect.flatMap(
          isInUse,
          (yes) => yes ? Effect.flatMap(handlers, (_) => _.JobReplicated(payload)) : Effect.succeed(true)
        ),
      JobIsEmbedded: () => Effect.succeed(isExternal !== true),
      JobMerge: (payload) => Effect.flatMap(handlers, (_) => _.JobMerge(payload)),
      JobFind: (payload) => Effect.flatMap(handlers, (_) => _.JobFind(payload)),
      JobChange: (payload) => Effect.flatMap(handlers, (_) => _.JobChange(payload)),
      JobList: (payload) => Effect.flatMap(handlers, (_) => _.JobList(payload)),
      JobCounts: (payload) => Effect.flatMap(handlers, (_) => _.JobCounts(payload))
    }))
)
