/** Provides a node's logs and call statistics. */
import * as Layer from "effect/Layer"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import type { Peers } from "../../library/peers/Peers.ts"
import type { LocalGateway } from "../placement/LocalGateway.ts"
import * as Logs from "./logs/Logs.ts"
import { LogStore } from "./logs/LogStore.ts"
import * as CallStats from "./stats/CallStats.ts"

/** The node creates `logStore` before any layer, so that it also holds the lines that are logged during startup. */
export const layer = (
  logStore: LogStore["Service"]
): Layer.Layer<Logs.Logs | LogStore | CallStats.Stats, never, LocalGateway | ClusterManager | Peers> =>
  Layer.provideMerge(Layer.merge(Logs.layer, CallStats.layer), Layer.succeed(LogStore, logStore))
