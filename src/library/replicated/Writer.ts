/** Stamps a master's writes and publishes them in batches.
 *
 * Invariants: H1 (a write is checked and applied in one synchronous step, so none can follow the final mark). */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as HybridClock from "../cluster/state/HybridClock.ts"
import * as Version from "../cluster/state/Version.ts"
import * as Entries from "./Entries.ts"
import type { Holder } from "./Holder.ts"
import { maxStep } from "./Table.ts"

export const maxMapSize = 256 * 1024 * 1024
/** A batch is published early once it is this long, so that it fits in the log. */
const maxBatchSize = 4 * 1024 * 1024

export class Writer {
  /** The entries written since the last batch. */
  private readonly pending = new Map<string, Entries.Entry>()
  private tally = { written: 0, growth: 0 }
  /** The last write, and the sequence number at which the last batch ended. */
  private last: Version.Dot = { writer: "", sequence: 0 }
  private published = 0
  /** The highest sequence number that any master is known to have issued. */
  private observed = 0
  private writers = 0
  private epoch = 0
  private isDirty = false
  private readonly flushing = Semaphore.makeUnsafe(1)
  private readonly holder: Holder

  constructor(holder: Holder) {
    this.holder = holder
  }

  /** The key's entry, including writes that have not been published. */
  get(key: string): Entries.Entry | undefined {
    return this.pending.get(key) ?? this.holder.table.get(key)
  }

  /** The combined length of the keys and values. */
  get size(): number {
    return (this.holder.table.entries?.size ?? 0) + this.tally.growth
  }

  get hasUnpublished(): boolean {
    return this.last.sequence > this.published || this.holder.draft?.isPending() === true
  }

  /** A version that covers this has the key's latest write. That is the write's own stamp, unless it was restored or has
   * left no entry. The key's next write gets a higher stamp, so that a member can tell which came first. */
  positionOf(key: string): Version.Dot {
    const { held } = this.holder.table
    const entry = this.get(key)
    const isTracked = entry !== undefined && !Entries.isAbsent(entry) &&
      (entry.writer === this.last.writer || Version.covers(held, entry))
    if (isTracked) return { writer: entry.writer, sequence: entry.sequence }
    const [writer, sequence] = held?.writers[0] ?? ["", 0]
    const position = this.last.sequence > this.published ? this.last : { writer, sequence }
    this.observe(position.sequence)
    return position
  }

  observe(sequence: number): void {
    this.observed = Math.max(this.observed, sequence)
  }

  /** The sequence number of this member's latest stamp. */
  get latest(): number {
    return this.last.sequence
  }

  /** The sequence number for a write that is made now. It is later than every write in this copy, and than `after`. */
  next(after = 0): number {
    const { held = Version.initial } = this.holder.table
    const { sequence } = this.last
    const floor = sequence > this.published ? sequence : HybridClock.advance({ latest: Version.latest(held), now: 0 })
    return Math.max(floor, after + 1, this.observed + 1, this.holder.sequenceNow())
  }

  /** Returns a stamp that the next batch will cover. */
  stamp(sequence = this.next()): Version.Dot {
    const { actor, state: { duty }, table: { held = Version.initial } } = this.holder
    let { writer } = this.last
    // A writer's name stands for one line of history. If another copy has replaced that, a new line begins.
    if (
      this.last.sequence === this.published && (writer === "" || Version.sequenceOf(held, writer) !== this.published)
    ) {
      writer = `${actor.self.bootId}.${++this.writers}`
    }
    // A master without the lease may have a higher epoch than one that holds it later, whereas fences only increase.
    const fence = this.holder.settings.isLeased ? this.holder.term?.fence : undefined
    if ("reign" in duty) this.epoch = fence ?? duty.reign.epoch
    this.last = { writer, sequence }
    this.touch()
    return this.last
  }

  write(
    key: string,
    text: string | null,
    expiresAt?: number,
    sequence = this.next(this.get(key)?.sequence)
  ): Entries.Entry {
    const entry = Entries.make(key, text, this.stamp(sequence), text === null ? undefined : expiresAt)
    this.add(entry)
    return entry
  }

  /** Stores an entry that keeps its own stamp. */
  put(entry: Entries.Entry): Version.Dot {
    const dot = this.stamp()
    this.add(entry)
    return dot
  }

  private add(entry: Entries.Entry): void {
    const { pending, tally } = this
    tally.growth += Entries.liveSizeOf(entry) - Entries.liveSizeOf(this.get(entry.key))
    tally.written += Entries.sizeOf(entry)
    pending.set(entry.key, entry)
    if (pending.size >= maxStep || tally.written >= maxBatchSize) this.commit()
  }

  /** Schedules a batch. */
  touch(): void {
    const { holder } = this
    const { duty } = holder.state
    if (duty._tag === "Serving" && duty.isSealed) holder.dispatch({ _tag: "Sealed", isSealed: false })
    if (this.isDirty) return
    this.isDirty = true
    holder.notify()
  }

  /** Publishes the pending entries under a new version, which also includes or supersedes `other`. */
  commit(other = Version.initial): void {
    const { holder, pending } = this
    const { resources, table } = holder
    const last = this.last.sequence > this.published ? this.last : this.stamp()
    const now = holder.lease?.term()?.foundedAt ?? resources.clock.currentTimeMillisUnsafe()
    const next = Version.merge(Version.next(table.held ?? Version.initial, { ...last, epoch: this.epoch, now }), other)
    const version = holder.isMap ? { ...next, origin: Math.min(next.origin, other.origin) } : next
    table.apply({ version, confirmedAt: table.confirmedAt, entries: [...pending.values()] })
    pending.clear()
    this.tally = { written: 0, growth: 0 }
    this.published = last.sequence
    holder.notify()
  }

  /** Makes every write so far available to other members. */
  readonly flush: Effect.Effect<void> = this.flushing.withPermit(Effect.uninterruptible(Effect.suspend(() => {
    if (!this.isDirty) return Effect.void
    this.isDirty = false
    return Effect.map(this.holder.draft?.flush ?? Effect.void, () => {
      if (this.last.sequence > this.published) this.commit()
    })
  })))

  /** Turns the writes into batches, at most one per interval. */
  readonly publish: Effect.Effect<never> = Effect.forever(
    Effect.suspend(() =>
      this.holder.until(() => this.isDirty).pipe(
        Effect.andThen(this.flush),
        Effect.flatMap(() => Effect.sleep(this.holder.settings.interval))
      )
    )
  )
}
