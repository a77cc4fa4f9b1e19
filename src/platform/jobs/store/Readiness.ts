/** Delays readiness on a node that starts with an empty disk, until the cluster's jobs are fully replicated again.
 * Operators take readiness to mean that it is safe to remove another disk. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import * as Relay from "../../../library/cluster/Relay.ts"
import * as CatalogNode from "../../catalog/CatalogNode.ts"
import * as JobPeers from "./JobPeers.ts"
import { JobRpc, Node } from "./JobRpc.ts"

const pollInterval = "200 millis"
const requestTimeout = "3 seconds"
const relayedTimeout = "2 seconds"
const maxRelayedPasses = 5
const firstRelayPauseMs = 100
const maxConcurrency = 16
/** A peer is skipped after this many failed requests. If that peer held any jobs, their other holders will report that
 * replication is incomplete. */
const maxFailures = 3
/** The wait is limited because repair may never finish, for example if a disk is full. */
const maxWait = "60 seconds"

/** Waits until every peer reports that its jobs are fully replicated. `onDelay` receives the reason for waiting. */
export const awaitCopies = (peers: JobPeers.JobPeers, onDelay: (reason: string) => void): Effect.Effect<void> => {
  const from = { id: peers.self, bootId: peers.bootId }
  const pending = new Set<string>()
  const awaitPeer = Effect.fnUntraced(function*(id: string) {
    for (let failures = 0; failures < maxFailures && (yield* peers.nodes).some((node) => node.id === id);) {
      const isReplicated = yield* peers.call(id, (_) => _.JobReplicated({ from })).pipe(
        Effect.timeout(requestTimeout),
        Effect.orElseSucceed(() => undefined)
      )
      if (isReplicated === true) break
      if (isReplicated === undefined) failures++
      else onDelay(`the node is waiting for ${id} to replicate its jobs`)
      yield* Effect.sleep(pollInterval)
    }
    pending.delete(id)
  })
  return Effect.flatMap(peers.nodes, (nodes) => {
    for (const { id } of nodes) pending.add(id)
    return Effect.forEach([...pending], awaitPeer, { concurrency: maxConcurrency, discard: true })
  }).pipe(Effect.timeoutOrElse({
    duration: maxWait,
    orElse: () =>
      Effect.annotateLogs(Effect.logWarning("some jobs are not fully replicated; reporting ready anyway"), {
        nodes: [...pending].join(", ")
      })
  }))
}

export class ReadinessRpc extends RpcGroup.make(
  /** Sends `JobReplicated` to the nodes in `to`, and returns those that did not confirm. */
  Rpc.make("JobRelayReplicated", {
    payload: { from: Node, to: Schema.Array(Schema.String) },
    success: Schema.Array(Schema.String)
  })
) {}

/** Creates a function that asks one node. It uses the control connection, which the tiers often have open. */
const makeAsk = Effect.map(
  PeerClient.make(JobRpc),
  ({ call }) => (from: typeof Node.Type) => (id: string) =>
    Effect.orElseSucceed(call({ id, within: relayedTimeout }, (_) => _.JobReplicated({ from })), () => false)
)

export const layerRpc = ReadinessRpc.toLayer(Effect.map(
  makeAsk,
  (ask) => ReadinessRpc.of({ JobRelayReplicated: ({ from, to }) => Relay.each(to, ask(from)) })
))

/** Makes the catalog wait for the copies before it reports that the node is ready. In a large cluster, the replicas ask
 * their worker nodes first, so that this node has to follow only the few that are not done yet. */
export const layer = Layer.effect(CatalogNode.AwaitCopies)(Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const peers = yield* JobPeers.make
  const ask = yield* makeAsk
  const { call } = yield* PeerClient.make(ReadinessRpc)
  const from = { id: peers.self, bootId: peers.bootId }
  const through = (id: string, to: ReadonlyArray<string>) =>
    call({ id, within: requestTimeout }, (_) => _.JobRelayReplicated({ from, to }))
  return Effect.fnUntraced(function*(onDelay) {
    const all: ReadonlyArray<string> = (yield* peers.nodes).map(({ id }) => id)
    let left = all
    for (let pass = 0; pass < maxRelayedPasses && left.length > maxConcurrency; pass++) {
      if (pass > 0) yield* Effect.sleep(firstRelayPauseMs * 2 ** pass)
      left = yield* Relay.send(yield* cluster.view, left, { direct: ask(from), through, maxRetries: 0 })
    }
    const confirmed = new Set(all).difference(new Set(left))
    const nodes = Effect.map(peers.nodes, (nodes) => nodes.filter(({ id }) => !confirmed.has(id)))
    yield* awaitCopies({ ...peers, nodes }, onDelay)
  })
}))
