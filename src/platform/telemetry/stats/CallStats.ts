/** Aggregates call counts and latencies from all live nodes on demand. If a node is slow to respond, its cached
 * statistics are used.
 *
 * Invariants: M5 (one request per node at a time, for up to `maxNames` functions, and `maxFunctions` per refresh). */
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Semaphore from "effect/Semaphore"
import * as CallHistogram from "../../../contract/protocol/CallHistogram.ts"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import type * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import type * as Peers from "../../../library/peers/Peers.ts"
import { LocalGateway } from "../../placement/LocalGateway.ts"
import { maxNames, StatsRpc } from "./StatsRpc.ts"

export class Stats extends Context.Service<Stats, {
  /** Returns statistics for the named functions, omitting those that were never called. */
  readonly of: (names: ReadonlyArray<string>) => Effect.Effect<ReadonlyMap<string, CallHistogram.Sum>>
}>()("shoal/telemetry/stats/Stats") {}

const requestTimeout = "1 second"
/** A gateway that has stalled for this long is left out, so that the admin API still responds. */
const gatewayTimeout = "3 seconds"
/** How long to wait for peers before using cached values. */
const maxWait = "300 millis"

/** A peer's most recent statistics. */
interface PeerStats {
  readonly run: number
  readonly tallies: Map<string, CallHistogram.CallHistogram>
}

const make = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const gateway = yield* LocalGateway
  const { call } = yield* PeerClient.make(StatsRpc)
  const scope = yield* Effect.scope
  const cache = new Map<string, PeerStats>()
  const wanted = new Set<string>()
  const turn = yield* Semaphore.make(1)

  const fetchStats = Effect.fnUntraced(function*(member: ClusterView.MemberView, names: ReadonlyArray<string>) {
    const { bootId, id } = member
    const batches = yield* Effect.forEach(
      Arr.chunksOf(names, maxNames),
      (names) => call({ member, within: requestTimeout }, (client) => client.CallFigures({ names }))
    )
    const before = cache.get(id)
    const known = before?.run === bootId && before.tallies.size < CallHistogram.maxFunctions
      ? before.tallies
      : new Map()
    for (const tally of batches.flat()) known.set(tally.name, tally)
    cache.set(id, { run: bootId, tallies: known })
  }, (request) => Effect.ignore(request))

  const refresh = Effect.suspend(() => {
    const names = [...wanted]
    wanted.clear()
    if (names.length === 0) return Effect.void
    return Effect.flatMap(cluster.view, ({ members, self }) => {
      const others = members.filter(({ id, meta, status }) => status === "alive" && id !== self && meta !== undefined)
      const there = new Set<string>(others.map(({ id }) => id))
      for (const id of cache.keys()) if (!there.has(id)) cache.delete(id)
      return Effect.forEach(others, (member) => fetchStats(member, names), { concurrency: 16, discard: true })
    })
  })

  const of = Effect.fnUntraced(function*(names: ReadonlyArray<string>) {
    for (const name of names) if (wanted.size < CallHistogram.maxFunctions) wanted.add(name)
    if (names.length > 0) {
      // Requests that arrive during a refresh are batched into the next one.
      const refreshing = yield* Effect.forkIn(turn.withPermits(1)(refresh), scope)
      yield* Effect.timeoutOption(Fiber.await(refreshing), maxWait)
    }
    const all = new CallHistogram.Histograms()
    const local = yield* Effect.timeoutOrElse(gateway.totals(names), {
      duration: gatewayTimeout,
      orElse: () => Effect.succeed([])
    })
    for (const tally of local) all.add(tally)
    for (const { tallies } of cache.values()) {
      for (const name of names) {
        const tally = tallies.get(name)
        if (tally !== undefined) all.add(tally)
      }
    }
    return new Map(all.read().map((tally) => [tally.name, CallHistogram.sum(tally)]))
  })
  return Stats.of({ of })
})

export const layer: Layer.Layer<Stats, never, ClusterManager | LocalGateway | Peers.Peers> = Layer.effect(Stats, make)
