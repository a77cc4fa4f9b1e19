/** The parts of a node that need no threads or real sockets, and the order in which they start. `Node` and the
 * lifecycle simulation both run this code. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ClusterManager from "../library/cluster/ClusterManager.ts"
import * as MasterFailures from "../library/cluster/election/MasterFailures.ts"
import * as Keys from "../library/cluster/keys/Keys.ts"
import * as StateHost from "../library/replicated/StateHost.ts"
import * as Catalog from "../platform/catalog/Catalog.ts"
import * as CatalogNode from "../platform/catalog/CatalogNode.ts"
import * as Readiness from "../platform/jobs/store/Readiness.ts"
import * as Placer from "../platform/placement/Placer.ts"
import * as RemovedKeys from "../platform/secrets/RemovedKeys.ts"
import * as Sealing from "../platform/secrets/Sealing.ts"
import * as ConnectionFailover from "./ConnectionFailover.ts"
import * as NodeRpc from "./NodeRpc.ts"
import * as NodeTrust from "./NodeTrust.ts"

const keys = RemovedKeys.layer.pipe(Layer.provide(Sealing.layerKeys), Layer.provide(Keys.layer))

/** Holds the replicated state of applications that embed a node. */
const states = Layer.effectDiscard(
  StateHost.install(Effect.promise(() => import("../library/replicated/StatePart.ts").then(({ adopt }) => adopt)))
)

const election = (reign: { epoch: number }, masterTimeoutMs: number | undefined) =>
  Layer.unwrap(Effect.map(CatalogNode.Joining, (joining) =>
    ClusterManager.layer({
      joining,
      masterTimeoutMs,
      onEpoch: (epoch) => {
        reign.epoch = epoch
      }
    })))

/** Builds on top of membership and peer connections. `sealing`, `jobs` and `volumes` differ between a real node and a
 * simulated one. `reign` is kept up to date with the master's epoch. */
export const layer = <A, E, R, A2, E2, R2, R3>({ jobs, masterTimeoutMs, reign, sealing, volumes }: {
  readonly reign: { epoch: number }
  readonly masterTimeoutMs?: number | undefined
  readonly sealing: Layer.Layer<A, E, R>
  readonly jobs: Layer.Layer<A2, E2, R2>
  readonly volumes: Layer.Layer<never, never, R3>
}) =>
  Layer.mergeAll(NodeRpc.layer, ConnectionFailover.layer, keys, states).pipe(
    Layer.provideMerge(jobs),
    Layer.provideMerge(volumes),
    Layer.provideMerge(Placer.layer),
    Layer.provideMerge(NodeTrust.layer),
    Layer.provideMerge(sealing),
    Layer.provideMerge(Catalog.layer),
    Layer.provideMerge(Layer.provide(CatalogNode.layer, Readiness.layer)),
    Layer.provideMerge(election(reign, masterTimeoutMs)),
    Layer.provideMerge(MasterFailures.layer)
  )
