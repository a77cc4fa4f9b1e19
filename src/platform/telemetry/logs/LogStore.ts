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
import * as Since from "./Since.ts"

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
  /** Present if lines that `filter.since` asks for are no longer kept. */
  readonly gap?: string
}

/** Durable storage for this node's warnings, errors and failed requests. */
export interface Archive {
  readonly write: (line: Line.Line) => void
  /** `since` is the time before which lines are missing, or 0. */
  readonly read: (
    filter: Line.Filter
  ) => Effect.Effect<{ readonly lines: ReadonlyArray<Line.Line>; readonly since: number }>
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

const lostIn = (lines: ReadonlyArray<Line.Line>): number => lines.reduce((sum, { lost = 0 }) => sum + lost, 0)

const isSevere = (level: Line.Level | undefined): boolean => level === "warn" || level === "error"

const selectsFailures = ({ level, status = "" }: Line.Filter): boolean => status >= "4" || isSevere(level)

/** The two request journals number their lines differently, so a request is identified by its call. */
const keyOf = (line: Line.Line): string => line.request === undefined ? Line.idOf(line) : `${line.callId} ${line.at}`

/** Selects past lines from memory and, unless the filter asks for recent output of any kind, from the archive. */
const recall = Effect.fnUntraced(function*(
  { archive, copies, journal }: {
    readonly journal: Journal
    readonly copies: LogReplicas
    readonly archive: Archive | undefined
  },
  filter: Line.Filter,
  size: number
) {
  const { callId, search, since, status } = filter
  const isSearch = size > 0 && ((since ?? callId ?? status ?? search) !== undefined || isSevere(filter.level))
  const saved = isSearch && archive !== undefined ? yield* archive.read(filter) : undefined
  const { lists: own, next } = journal.kept(filter.function)
  if (size === 0) return { lines: [], first: { lines: [], next, lost: 0 } }
  const lists = [...own, ...copies.lists]
  const known = new Set(saved?.lines.length ? lists.flat().filter(({ level }) => isSevere(level)).map(keyOf) : [])
  const older = (saved?.lines ?? []).filter((line) => !known.has(keyOf(line)))
    .map((line) => line.request === undefined ? line : { ...line, seq: -1 - line.seq })
  const { lines, more } = Line.select([...lists, older], filter, size)
  const gaps = Object.entries({
    [status === undefined ? "warnings and errors" : "failed requests"]: saved?.since ??
      journal.completeSince(filter.function),
    "other lines": saved === undefined || selectsFailures(filter) ? 0 : journal.completeSince(filter.function)
  }).filter(([, from]) => since !== undefined && since < from).map(([what, from]) =>
    `${what} only since ${Since.format(from)}`
  )
  return {
    lines,
    first: { lines: [], next, lost: more, ...gaps.length > 0 && { gap: `keeps ${gaps.join(", and ")}` } }
  }
})

export const make = (self: Pick<Line.Line, "node" | "run">, archive?: Archive): LogStore["Service"] => {
  const journal = new Journal(self)
  const copies = new LogReplicas()
  /** The request log is not copied. Errors are also kept apart, where successes cannot evict them. */
  const requests = new Journal(self)
  const failures = new Journal(self)
  const journalOf = (filter: Line.Filter): Journal =>
    filter.status === undefined ? journal : selectsFailures(filter) ? failures : requests
  let readers = 0
  /** The earliest time at which the rate limit allows another batch to be sent. */
  let busyUntil = 0
  let written: Deferred.Deferred<void> | undefined

  const history = (filter: Line.Filter, size: number): Stream.Stream<Batch> =>
    Stream.unwrap(
      Effect.map(
        recall({ journal: journalOf(filter), copies, archive }, filter, size),
        ({ first, lines }) =>
          Stream.concat(
            Stream.succeed<Batch>(first),
            Stream.paginate(lines, (rest: ReadonlyArray<Line.Line>) =>
              Effect.sync(() => {
                const lines = Line.oldest(rest, batch)
                const left = rest.slice(lines.length)
                return [
                  lines.length === 0 ? [] : [{ lines, next: first.next, lost: 0 }],
                  left.length === 0 ? Option.none() : Option.some(left)
                ]
              }))
          )
      )
    )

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
      const stored = (line.request === undefined ? journal : requests).append(line)
      if (line.request !== undefined && line.level !== "info") failures.append(line)
      if (isSevere(line.level)) archive?.write(stored)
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
