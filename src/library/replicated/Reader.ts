/** Reads a state on any member. A read includes this member's own writes, never goes back, and is at most
 * `maxStaleness` old. Otherwise it fails. A master shows a write only once its voters have it. Invariants: S5 (a read is
 * recent, and includes its member's own writes). */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import * as PriorityLane from "../actor/PriorityLane.ts"
import { type Chunk, Cursor } from "./Cursor.ts"
import * as Entries from "./Entries.ts"
import { Fetcher } from "./Fetcher.ts"
import type { Follower } from "./Follower.ts"
import type { Holder } from "./Holder.ts"
import type { Master } from "./Master.ts"
import { type OwnWrite, OwnWrites } from "./OwnWrites.ts"
import type { Writer } from "./Writer.ts"

/** A read has no trustworthy answer. Nothing changed. */
export class NoCopy extends Schema.TaggedError<NoCopy>()("NoCopy", {
  detail: Schema.String,
  /** `unavailable`: this member got no current copy within five seconds, and it is safe to retry. `undecodable`: the
   * value does not match this member's schema, and reads fail until it is replaced. */
  reason: Schema.optionalKey(Schema.Literals(["unavailable", "undecodable"]))
}) {
  override get message(): string {
    return this.detail
  }
}

/** In milliseconds. */
const readTimeout = 5000
/** Decoding this many characters blocks the event loop for only a few milliseconds. */
const chunkSize = 32 * 1024

/** The parts of a state that reads depend on. */
interface Part {
  readonly holder: Holder
  readonly writer: Writer
  readonly master: Master
  readonly follower: Follower
}

export class Reader {
  readonly own = new OwnWrites()
  /** The results of reads from the master. They keep later reads from going back, and are never restored. */
  readonly seen = new OwnWrites()
  private readonly part: Part
  private readonly fetcher: Fetcher

  constructor(part: Part) {
    this.part = part
    this.fetcher = new Fetcher(part.holder, () => part.follower.cacheSource)
  }

  /** Subscribes a worker to its replica. */
  start(): void {
    const { holder } = this.part
    if (!holder.state.isReading) holder.dispatch({ _tag: "ReadStarted" })
  }

  private isReadable(now: number): boolean {
    const { holder, master } = this.part
    const { settings: { interval, maxStaleness }, table: { confirmedAt, version } } = holder
    if ((master.hasRole && !master.isServing) || master.copies.isInDoubt) return false
    return version !== undefined && now - confirmedAt <= maxStaleness && holder.behindSince === undefined &&
      confirmedAt >= Math.max(this.own.overflowedAt, this.seen.overflowedAt) + interval
  }

  /** The key's latest write or read that the table has yet to catch up with. */
  private ahead(key: string): OwnWrite | undefined {
    const { version } = this.part.holder.table
    const written = this.own.get(key, version)
    const read = this.seen.get(key, version)
    return written === undefined || (read !== undefined && read.entry.sequence > written.entry.sequence)
      ? read
      : written
  }

  /** Whether this member can serve reads, and has loaded its copy if it is meant to hold one. */
  get isReady(): boolean {
    const { holder } = this.part
    this.start()
    return this.isReadable(holder.now()) && (holder.table.entries !== undefined || holder.state.duty._tag === "Caching")
  }

  /** Returns the key's entry if this member can answer by itself. */
  peek(key: string): Entries.Entry | undefined {
    const { holder, writer } = this.part
    const { settings, table } = holder
    const now = holder.now()
    if (!this.isReadable(now)) return undefined
    const own = this.ahead(key)
    const local = writer.get(key)
    if (own === undefined) return local ?? (table.entries && Entries.absent(key))
    if (table.entries !== undefined && local !== undefined && local.sequence > own.entry.sequence) return local
    return now - own.at > settings.maxStaleness + settings.interval ? undefined : own.entry
  }

  read(key: string): Effect.Effect<Entries.Entry, NoCopy> {
    return Effect.suspend(() => {
      this.start()
      const entry = this.peek(key)
      if (entry !== undefined && !this.isUnconfirmed(entry)) return Effect.succeed(entry)

      const found = this.find(key, this.part.holder.runningTime() + readTimeout)
      return PeerTimeout.orElse(found, { duration: readTimeout, orElse: () => this.unavailable() })
    })
  }

  /** A removal leaves a tombstone, so an absent key has no write to confirm. */
  private isUnconfirmed(entry: Entries.Entry): boolean {
    const { master, writer } = this.part
    return !Entries.isAbsent(entry) && master.hasRole && master.copies.isUnconfirmed(writer.positionOf(entry.key))
  }

  /** Returns what a master has read once its voters have it. If they may never get it, `again` replaces the read. */
  private onceConfirmed<A>(read: A, again: () => Effect.Effect<A>): Effect.Effect<A> {
    return Effect.matchEffect(this.part.master.copies.confirm(), {
      onSuccess: () => Effect.succeed(read),
      onFailure: again
    })
  }

  /** Waits until this member or its replica can answer. The deadline is in running time. */
  private find(key: string, deadline: number): Effect.Effect<Entries.Entry> {
    const { follower, holder } = this.part
    const isMiss = () =>
      follower.cacheSource !== undefined && this.isReadable(holder.now()) && this.ahead(key) === undefined
    const attempt: Effect.Effect<Entries.Entry> = Effect.suspend(() => {
      const entry = this.peek(key)
      if (entry !== undefined) {
        return this.isUnconfirmed(entry) ? this.onceConfirmed(entry, () => attempt) : Effect.succeed(entry)
      }
      if (!isMiss()) return Effect.andThen(holder.until(() => this.peek(key) !== undefined || isMiss()), attempt)

      const fetching = this.fetcher.fetch(key, holder.now() + deadline - holder.runningTime())
      return Effect.filterOrElse(fetching, (fetched) => fetched !== undefined, () => attempt)
    })
    return attempt
  }

  private unavailable(): NoCopy {
    const { follower, holder, master } = this.part
    const seconds = Math.round((holder.now() - holder.table.confirmedAt) / 1000)
    const problem = holder.transfers.loading > 0
      ? "is still loading on this member"
      : follower.cacheSource !== undefined && this.isReadable(holder.now())
      ? `could not be read from ${follower.cacheSource.id} in time; that member or the link to it may be overloaded`
      : seconds === Infinity
      ? "has no reachable copy yet"
      : `was last known to be current ${seconds} s ago`
    const obstacle = master.hasRole ? master.obstacle : undefined
    const cause = master.hasRole || follower.failure === undefined ? "" : `; ${follower.failure}`
    return new NoCopy({ detail: holder.describe(obstacle ?? problem) + cause, reason: "unavailable" })
  }

  /** Emits the batches after `mark`, or every entry first if `mark` is unknown to the log. It starts over with a snapshot
   * if its consumer falls too far behind. */
  chunks(mark: string | undefined, mode: "list" | "cache"): Stream.Stream<Chunk> {
    const { holder, master: { copies } } = this.part
    const { table } = holder
    const isLive = (entry: Entries.Entry) => Entries.textAt(entry, holder.now()) !== null
    let cursor = new Cursor(table, mark, mode, isLive)
    const startOver = (): Effect.Effect<Chunk> => {
      cursor = new Cursor(table, undefined, mode, isLive)
      return next
    }
    const isDue = (): boolean =>
      cursor.isDue && !copies.isInDoubt && (mode === "list" ? table.held : table.version) !== undefined
    const next: Effect.Effect<Chunk> = Effect.flatMap(holder.until(isDue), () => {
      const chunk = cursor.next(chunkSize)
      if (chunk === undefined) return startOver()

      const [writer, sequence] = chunk.version.writers[0] ?? ["", 0]
      return copies.isUnconfirmed({ writer, sequence })
        ? this.onceConfirmed(chunk, startOver)
        : Effect.as(PriorityLane.yieldToEventLoop, chunk)
    })
    return Stream.fromEffectRepeat(next)
  }

  /** Like `chunks`, from a full copy that this member holds for as long as the stream runs. It fails like a read, but
   * waits for a copy that is loading. */
  readonly everything: Stream.Stream<Chunk, NoCopy> = Stream.unwrap(Effect.gen({ self: this }, function*() {
    const { holder, writer } = this.part
    const { table } = holder
    const watch = (change: 1 | -1) => Effect.sync(() => holder.dispatch({ _tag: "Watched", change }))
    yield* Effect.acquireRelease(watch(1), () => watch(-1))
    const own = [...this.own.all(), ...this.seen.all()]
    const isCurrent = () => table.entries !== undefined && this.isReadable(holder.now())
    let workedAt = holder.runningTime()
    const failure = Effect.flatMap(
      holder.until(() => {
        if (isCurrent() || holder.transfers.loading > 0) workedAt = holder.runningTime()
        return holder.runningTime() - workedAt > readTimeout
      }),
      () => Effect.fail(this.unavailable())
    )
    const hasOwn = () => own.every(({ entry: { key } }) => (this.ahead(key)?.at ?? Infinity) > began)
    const began = holder.now()
    yield* Effect.raceFirst(holder.until(() => isCurrent() && hasOwn()), failure)
    yield* writer.flush
    return Stream.interruptWhen(this.chunks(undefined, "list"), failure)
  }))
}
