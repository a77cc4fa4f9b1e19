/** Delays readiness on a node that starts with an empty disk, until the cluster's jobs are fully replicated again.
 * Operators take readiness to mean that it is safe to remove another disk. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as CatalogNode from "../../catalog/CatalogNode.ts"
import * as JobPeers from "./JobPeers.ts"

const pollInterval = "200 millis"
const requestTimeout = "3 seconds"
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
    return Effect.forEach([...pending], awaitPeer, { concurrency: 16, discard: true })
  }).pipe(Effect.timeoutOrElse({
    duration: maxWait,
    orElse: () =>
      Effect.annotateLogs(Effect.logWarning("some jobs are not fully replicated; reporting ready anyway"), {
        nodes: [...pending].join(", ")
      })
  }))
}

/** Makes the catalog wait for the copies before it reports that the node is ready. */
export const layer = Layer.effect(CatalogNode.AwaitCopies)(
  Effect.map(JobPeers.make, (peers) => (onDelay) => awaitCopies(peers, onDelay))
)
