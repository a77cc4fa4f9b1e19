/** Reads the cluster's log by merging and deduplicating lines from all members. Unresponsive members are reported
 * and skipped.
 *
 * Invariants: M5 (`maxHistory` bounds the buffered history). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import type * as Peers from "../../../library/peers/Peers.ts"
import * as Event from "./Event.ts"
import * as Line from "./Line.ts"
import type { LogStore } from "./LogStore.ts"
import * as LogTail from "./LogTail.ts"
import * as Sources from "./Sources.ts"

/** The approximate limit on log history buffered for all readers, in characters. Each new reader may use a quarter
 * of the unused capacity. */
const maxHistory = 16 * 1024 * 1024
/** The number of characters of history that a reader may buffer even if `maxHistory` is used up. */
const minHistory = 256 * 1024
const historyTimeout = "3 seconds"
const maxConcurrency = 16

/** The log history and the live stream that follows it. */
export interface Reading {
  /** The past events. The reader empties this array, then runs `taken` to release its share of `maxHistory`. */
  readonly events: Array<Event.Event>
  readonly taken: Effect.Effect<void>
  /** The live events. Empty unless `follow` is set. */
  readonly rest: Stream.Stream<ReadonlyArray<Event.Event>>
}

export class Logs extends Context.Service<Logs, {
  readonly read: (
    filter: Line.Filter,
    options: { readonly follow: boolean }
  ) => Effect.Effect<Reading, never, Scope.Scope>
}>()("shoal/telemetry/logs/Logs") {}

const historyOf = (source: Sources.Source, filter: Line.Filter, size: number) =>
  Stream.runCollect(source.history(filter, size)).pipe(
    Effect.timeoutOrElse({ duration: historyTimeout, orElse: () => Effect.fail(Event.silent) }),
    Effect.result,
    Effect.map((batches) => ({ source, batches }))
  )

const make = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const sourcesOf = yield* Sources.make
  const feeds = yield* RcMap.make({ lookup: (filter: Line.Filter) => LogTail.make({ cluster, sourcesOf, filter }) })
  let room = maxHistory

  const read = Effect.fn("Logs.read")(function*(
    filter: Line.Filter,
    { follow }: { readonly follow: boolean }
  ): Effect.fn.Return<Reading, never, Scope.Scope> {
    const { since: _, ...lasting } = filter
    // Subscribe before reading the history. Lines that appear in both are deduplicated.
    const subscribed = follow
      ? yield* Effect.flatMap(RcMap.get(feeds, lasting), ({ subscribe }) => subscribe)
      : undefined
    const share = Math.max(minHistory, Math.floor(room / 4))
    room -= share
    const taken = yield* Effect.cached(Effect.sync(() => {
      room += share
    }))
    yield* Effect.addFinalizer(() => taken)
    const view = yield* cluster.view
    const sources = sourcesOf(view)
    const size = Math.floor(share / Math.max(1, sources.length))
    const all = yield* Effect.forEach(sources, (source) => historyOf(source, filter, size), {
      concurrency: maxConcurrency
    })
    const now = yield* Clock.currentTimeMillis
    const lines = new Map<string, Line.Line>()
    /** The last sequence number seen from each process. */
    const last = new Map<string, number>()
    const before: Array<Event.Event> = []
    for (const { batches, source: { node } } of all) {
      if (Result.isFailure(batches)) {
        before.push(Event.problem(now, node, batches.failure))
        continue
      }
      const at = batches.success.find(({ lines }) => lines.length > 0)?.lines[0]?.at ?? now
      for (const batch of batches.success) {
        before.push(...Event.lost({ at, node, lines: batch.lost, function: filter.function }))
        if (batch.gap !== undefined) before.push(Event.problem(at, node, batch.gap))
        for (const line of batch.lines) {
          lines.set(Line.idOf(line), line)
          last.set(Line.runOf(line), Math.max(line.seq, last.get(Line.runOf(line)) ?? 0))
        }
      }
    }
    const past = [...lines.values()].sort(Line.byTime).flatMap(Event.ofLine)
    const events = [...before, ...past, ...Sources.failed(view, now)]
    const rest = subscribed?.((line) => line.seq <= (last.get(Line.runOf(line)) ?? -1)) ?? Stream.empty
    return { events, taken, rest }
  })
  return Logs.of({ read })
})

export const layer: Layer.Layer<Logs, never, ClusterManager | LogStore | Peers.Peers> = Layer.effect(Logs, make)
