/** Stores a node's log lines and its copies of other nodes' lines.
 *
 * Writes never block. Readers share a rate limit to avoid saturating control connections. Invariants: M5
 * (`maxReaders` cursors). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Journal } from "./Journal.ts"
import * as Line from "./Line.ts"
import { LogReplicas } from "./LogReplicas.ts"

/** The maximum number of concurrent `follow` streams per node. */
export const maxReaders = 512
/** The combined rate limit for all `follow` streams, in characters per second. */
const rate = 2 * 1024 * 1024
const pauseMs = 100
const batch: Line.Limits = { most: 500, size: 64 * 1024 }

/** The node has reached its limit on log readers. Nothing changed. Retry later. */
export class Crowded extends Schema.TaggedError<Crowded>()("Crowded", { readers: Schema.Finite }) {}

export interface Batch {
  readonly lines: ReadonlyArray<Line.Line>
  /** The cursor for the next batch. */
  readonly next: number
  /** The number of lines dropped before this batch. */
  readonly lost: number
}

export class LogStore extends Context.Service<LogStore, {
  readonly write: (line: Line.Draft) => void
  /** Streams up to `size` characters of recent lines, including replicated ones. The last batch has the cursor for
   * `follow`. */
  readonly history: (filter: Line.Filter, size: number) => Stream.Stream<Batch>
  /** Streams this node's lines from a cursor. */
  readonly follow: (filter: Line.Filter, from: number) => Stream.Stream<Batch, Crowded>
  /** Waits until there are lines after the cursor. */
  readonly grown: (from: number) => Effect.Effect<void>
  /** Returns the newest lines after the cursor that fit the limits. */
  readonly since: (from: number, limits: Line.Limits) => Batch
  /** Stores lines replicated from another process. */
  readonly keep: (lines: ReadonlyArray<Line.Line>) => void
  /** Returns all replicated lines. */
  readonly copies: () => ReadonlyArray<Line.Line>
}>()("shoal/telemetry/logs/LogStore") {}

/** The result for callers that need only the cursor. */
const nothing = { lines: [], more: 0 }

const lostIn = (lines: ReadonlyArray<Line.Line>): number => lines.reduce((sum, { lost = 0 }) => sum + lost, 0)

export const make = (self: Pick<Line.Line, "node" | "run">): LogStore["Service"] => {
  const journal = new Journal(self)
  const copies = new LogReplicas()
  /** The request log is neither copied nor saved. Errors are also kept apart, where successes cannot evict them. */
  const [requests, failures] = [new Journal(self), new Journal(self)]
  const journalOf = ({ level, status }: Line.Filter): Journal => {
    if (status === undefined) return journal
    return status >= "4" || level === "warn" || level === "error" ? failures : requests
  }
  let readers = 0
  /** The earliest time at which the rate limit allows another batch to be sent. */
  let busyUntil = 0
  let written: Deferred.Deferred<void> | undefined

  const history = (filter: Line.Filter, size: number): Stream.Stream<Batch> =>
    Stream.suspend(() => {
      const own = journalOf(filter).kept(filter.function)
      const kept = size === 0 ? nothing : Line.select([...own.lists, ...copies.lists], filter, size)
      const first: Batch = { lines: [], next: own.next, lost: kept.more }
      return Stream.concat(
        Stream.succeed(first),
        Stream.paginate(kept.lines, (rest) =>
          Effect.sync(() => {
            const lines = Line.oldest(rest, batch)
            const left = rest.slice(lines.length)
            return [
              lines.length === 0 ? [] : [{ lines, next: own.next, lost: 0 }],
              left.length === 0 ? Option.none() : Option.some(left)
            ]
          }))
      )
    })

  /** Waits for the next matching lines. */
  const next = Effect.fnUntraced(function*(filter: Line.Filter, from: number) {
    let cursor = from
    while (true) {
      // Subscribe before reading, so that no write is missed.
      const change = written ??= Deferred.makeUnsafe()
      const read = journalOf(filter).read(filter.function, cursor, batch)
      const lines = read.lines.filter((line) => Line.matches(filter, line))
      const lost = read.lost + lostIn(read.lines) - lostIn(lines)
      cursor = read.next
      if (lines.length > 0 || lost > 0) return { lines, next: cursor, lost }
      if (read.lines.length === 0) yield* Deferred.await(change)
    }
  })

  const follow = (filter: Line.Filter, from: number): Stream.Stream<Batch, Crowded> =>
    Stream.unwrap(Effect.gen(function*() {
      if (readers >= maxReaders) return yield* new Crowded({ readers })
      yield* Effect.acquireRelease(Effect.sync(() => readers++), () => Effect.sync(() => readers--))
      let pause = 0
      // Only delivered lines count toward the rate limit, so idle readers do not slow the others.
      const paced = Effect.fnUntraced(function*(cursor: number) {
        yield* Effect.sleep(pause)
        const read = yield* next(filter, cursor)
        const now = yield* Clock.currentTimeMillis
        const size = read.lines.reduce((sum, line) => sum + Line.sizeOf(line), 0)
        busyUntil = Math.max(busyUntil, now) + 1000 * size / rate
        pause = Math.max(pauseMs, busyUntil - now)
        return [read, read.next] as const
      })
      return Stream.unfold(from, paced)
    }))

  const grown = (from: number): Effect.Effect<void> =>
    Effect.suspend(() => journal.total > from ? Effect.void : Deferred.await(written ??= Deferred.makeUnsafe()))

  return LogStore.of({
    grown,
    write: (line) => {
      if (line.request === undefined) journal.append(line)
      else requests.append(line)
      if (line.request !== undefined && line.level !== "info") failures.append(line)
      if (written === undefined) return
      Deferred.doneUnsafe(written, Exit.void)
      written = undefined
    },
    history,
    follow,
    since: (from, limits) => {
      const lines = Line.newest(journal.read(undefined, Math.max(from, journal.total - limits.most)).lines, limits)
      return { lines, next: journal.total, lost: journal.total - from - lines.length }
    },
    keep: (lines) => copies.add(lines),
    copies: () => copies.lines
  })
}
