/** Merges live log lines from all nodes into one ordered stream. Readers on this node that use the same filter share
 * one stream.
 *
 * Invariants: M5 (buffers are bounded, so slow readers miss lines). */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberMap from "effect/FiberMap"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as Background from "../../../library/actor/Background.ts"
import type { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as Relay from "../../../library/cluster/Relay.ts"
import type * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import * as Event from "./Event.ts"
import * as Line from "./Line.ts"
import type { Batch } from "./LogStore.ts"
import { Ordering } from "./Ordering.ts"
import { type Cursor, RingBuffer } from "./RingBuffer.ts"
import * as Sources from "./Sources.ts"

const bufferSize = 1024 * 1024
const maxBatches = 4
/** Each line is delayed by one to two of these intervals, so that older lines from other nodes have time to arrive. */
const interval = "200 millis"
const retryAfter = "1 second"
/** The number of consecutive failures before a node is reported as unresponsive. A few failures are normal while a
 * node starts or stops. */
const maxQuietFailures = 10
/** The timeout for asking a member where its log ends. If the request times out, the log is read from the beginning. */
const cursorTimeout = "1 second"

interface Chunk {
  /** Events other than log lines, which are emitted first. */
  readonly others: ReadonlyArray<Event.Event>
  readonly lines: ReadonlyArray<Line.Line>
  /** All events. Readers share this array, so it is encoded only once. */
  readonly events: ReadonlyArray<Event.Event>
}

export interface LogTail {
  /** Subscribes to new events, skipping lines that match `isKnown`. */
  readonly subscribe: Effect.Effect<
    (isKnown: (line: Line.Line) => boolean) => Stream.Stream<ReadonlyArray<Event.Event>>
  >
}

export interface Options {
  readonly cluster: ClusterManager["Service"]
  readonly sourcesOf: (view: ClusterView.ClusterView) => ReadonlyArray<Sources.Source>
  readonly filter: Line.Filter
}

type Arrival =
  | { readonly node: string; readonly batch: Batch }
  | { readonly node: string; readonly problem: string }

export const make = Effect.fnUntraced(function*(options: Options) {
  const { cluster, filter } = options
  const arrivals = yield* Queue.bounded<Arrival>(maxBatches)
  const ring = new RingBuffer<Chunk>(bufferSize)
  let more = Deferred.makeUnsafe<void>()
  yield* watchAll(options, arrivals)
  const next = ordered(arrivals, filter.function)
  yield* Background.fork(
    "log tail",
    Effect.forever(Effect.map(next, (chunk) => {
      const size = chunk.lines.reduce((sum, line) => sum + Line.sizeOf(line), 0)
      const count = chunk.events.reduce(
        (sum, event) => sum + (event.event === "lost" ? event.lines : 0),
        chunk.lines.length
      )
      ring.push({ value: chunk, size, count })
      const waiting = more
      more = Deferred.makeUnsafe()
      Deferred.doneUnsafe(waiting, Exit.void)
    }))
  )
  const { self } = yield* cluster.view

  const take = Effect.fnUntraced(function*(cursor: Cursor, isKnown: (line: Line.Line) => boolean) {
    while (true) {
      const change = more
      const found = ring.next(cursor)
      if (found !== undefined) {
        const now = yield* Clock.currentTimeMillis
        const missed = Event.lost({ at: now, node: self, lines: found.missed, function: filter.function })
        const events = missed.length === 0
          ? without(found.value, isKnown)
          : [...missed, ...without(found.value, isKnown)]
        return [events, found.cursor] as const
      }
      yield* Deferred.await(change)
    }
  })
  const feed: LogTail = {
    subscribe: Effect.sync(() => {
      const from = ring.end
      return (isKnown) => Stream.unfold(from, (cursor) => take(cursor, isKnown))
    })
  }
  return feed
})

const without = ({ events, lines, others }: Chunk, isKnown: (line: Line.Line) => boolean): ReadonlyArray<Event.Event> =>
  lines.some(isKnown) ? [...others, ...lines.filter((line) => !isKnown(line)).flatMap(Event.ofLine)] : events

/** Streams the log of every member, including members that join later. */
const watchAll = Effect.fnUntraced(function*(
  { cluster, filter, sourcesOf }: Options,
  arrivals: Queue.Enqueue<Arrival>
) {
  const fibers = yield* FiberMap.make<string>()
  const cursors = new Map<string, number>()
  yield* Effect.forEach(
    sourcesOf(yield* cluster.view),
    (source) =>
      Stream.runHead(source.history(filter, 0)).pipe(
        Effect.timeoutOption(cursorTimeout),
        Effect.map(Option.flatten),
        Effect.orElseSucceed(() => Option.none<Batch>()),
        Effect.map(Option.map(({ next }) => cursors.set(source.key, next)))
      ),
    { concurrency: Relay.maxConcurrency, discard: true }
  )

  /** Streams a member's log until the member fails or leaves. Reconnects as needed and reports each outage once. */
  const watch = Effect.fnUntraced(function*(source: Sources.Source) {
    const { key, node } = source
    let failures = 0
    let isReported = false
    while (true) {
      const followed = source.follow(filter, cursors.get(key) ?? 0).pipe(
        Stream.runForEach((batch) => {
          failures = 0
          isReported = false
          cursors.set(key, batch.next)
          return Queue.offer(arrivals, { node, batch })
        })
      )
      const problem = yield* Effect.match(followed, { onFailure: (reason) => reason, onSuccess: () => Event.silent })
      yield* Effect.sleep(retryAfter)
      const end = Sources.endOf(yield* cluster.view, source)
      if (end !== undefined) return yield* Queue.offer(arrivals, { node, problem: end })
      failures++
      if (isReported || (problem === Event.silent && failures < maxQuietFailures)) continue
      isReported = true
      yield* Queue.offer(arrivals, { node, problem })
    }
  })
  const update = (view: ClusterView.ClusterView) => {
    const runs = new Set(view.members.map(({ bootId, id }) => `${id}/${bootId}`))
    for (const key of cursors.keys()) if (!runs.has(key)) cursors.delete(key)
    return Effect.forEach(
      sourcesOf(view),
      (source) => FiberMap.run(fibers, source.key, watch(source), { onlyIfMissing: true }),
      { discard: true }
    )
  }
  yield* Background.fork("log tail sources", Stream.runForEach(cluster.views, update))
})

/** Waits for the next batch of events, with its log lines sorted by time. */
const ordered = (arrivals: Queue.Dequeue<Arrival>, name: string | undefined): Effect.Effect<Chunk> => {
  const ordering = new Ordering()
  return Effect.gen(function*() {
    while (true) {
      const arrived = ordering.isEmpty ? yield* Queue.takeAll(arrivals) : []
      yield* Effect.sleep(interval)
      const now = yield* Clock.currentTimeMillis
      const others: Array<Event.Event> = []
      for (const arrival of [...arrived, ...(yield* Queue.clear(arrivals))]) {
        if ("problem" in arrival) others.push(Event.problem(now, arrival.node, arrival.problem))
        else {
          others.push(...Event.lost({ at: now, node: arrival.node, lines: arrival.batch.lost, function: name }))
          ordering.push(arrival.batch.lines)
        }
      }
      const lines = ordering.take()
      const events = [...others, ...lines.flatMap(Event.ofLine)]
      if (events.length > 0) return { others, lines, events }
    }
  })
}
