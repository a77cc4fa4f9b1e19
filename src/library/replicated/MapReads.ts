/** The calls that read and watch a map. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Codec } from "./Codec.ts"
import type { Chunk } from "./Cursor.ts"
import * as Entries from "./Entries.ts"
import { NoCopy, type Reader } from "./Reader.ts"
import type { StatePart } from "./StatePart.ts"

/** A change to a map. After `Reset`, any key may have changed. */
export type Change<A> =
  | { readonly _tag: "Set"; readonly key: string; readonly value: A }
  | { readonly _tag: "Remove"; readonly key: string }
  | { readonly _tag: "Reset" }

/** An element of a map's `entries`. `Reset` starts a listing of every entry, which replaces all earlier elements, and
 * `Synced` ends it. `Undecodable` takes the place of `Set` for a value that does not match this member's schema. */
export type MapEvent<A> =
  | Change<A>
  | { readonly _tag: "Synced" }
  | { readonly _tag: "Undecodable"; readonly key: string; readonly error: NoCopy }

/** The minimum time between warnings about undecodable values, in milliseconds. */
const warningInterval = 60_000

export class MapReads<A> {
  private warnedAt = -Infinity
  private readonly part: StatePart
  private readonly codec: Codec<A>
  private readonly reader: Reader

  constructor(part: StatePart, codec: Codec<A>) {
    this.part = part
    this.codec = codec
    this.reader = part.reader
  }

  /** A listing keeps no decoded values, which would double the memory of a large map. */
  private decode(entry: Entries.Entry, isListing = false): Effect.Effect<A, NoCopy> {
    const { holder } = this.part
    return Effect.mapError(
      isListing && this.codec.cached(entry) === undefined
        ? this.codec.decodeText(entry.text ?? "")
        : this.codec.decode(entry),
      (why) =>
        new NoCopy({
          detail: holder.describe(`has a value that does not match the schema on ${holder.actor.self.id}: ${why}`),
          reason: "undecodable"
        })
    )
  }

  get(key: string): Effect.Effect<Option.Option<A>, NoCopy> {
    return Effect.flatMap(
      this.reader.read(JSON.stringify(key)),
      (entry) =>
        Entries.textAt(entry, this.part.holder.now()) === null ? Effect.succeedNone : Effect.asSome(this.decode(entry))
    )
  }

  private eventsOf({ entries, isFirst, isLast, isSnapshot }: Chunk): Effect.Effect<ReadonlyArray<MapEvent<A>>> {
    return Effect.gen({ self: this }, function*() {
      const events: Array<MapEvent<A>> = isSnapshot && isFirst ? [{ _tag: "Reset" }] : []
      const now = this.part.holder.now()
      for (const entry of entries) {
        const key = Entries.plainKey(entry.key)
        events.push(
          Entries.textAt(entry, now) === null ?
            { _tag: "Remove", key } :
            yield* Effect.match(this.decode(entry, isSnapshot), {
              onSuccess: (value): MapEvent<A> => ({ _tag: "Set", key, value }),
              onFailure: (error): MapEvent<A> => ({ _tag: "Undecodable", key, error })
            })
        )
      }
      if (isSnapshot && isLast) events.push({ _tag: "Synced" })
      return events
    })
  }

  /** For the interfaces that have no way to report an undecodable value. */
  private warn(events: ReadonlyArray<MapEvent<A>>): Effect.Effect<void> {
    const now = this.part.holder.now()
    const found = events.find((event) => event._tag === "Undecodable")
    if (found === undefined || now - this.warnedAt < warningInterval) return Effect.void
    this.warnedAt = now
    return Effect.annotateLogs(Effect.logWarning("skipped a value that cannot be decoded"), {
      cause: found.error.message
    })
  }

  readonly entries: Stream.Stream<MapEvent<A>, NoCopy> = Stream.suspend(() =>
    Stream.flattenIterable(Stream.mapEffect(this.reader.everything, (chunk) => this.eventsOf(chunk)))
  )

  readonly changes: Stream.Stream<Change<A>> = Stream.suspend(() => {
    const { mark } = this.part.holder.table
    this.reader.start()
    return this.reader.chunks(mark, "cache").pipe(
      Stream.mapEffect((chunk) => Effect.tap(this.eventsOf(chunk), (events) => this.warn(events))),
      Stream.map((events) =>
        events.flatMap((event): ReadonlyArray<Change<A>> =>
          event._tag === "Synced" ? [] : [event._tag === "Undecodable" ? { _tag: "Reset" } : event]
        )
      ),
      Stream.flattenIterable
    )
  })

  readonly copy: Effect.Effect<Option.Option<ReadonlyMap<string, A>>> = Effect.gen({ self: this }, function*() {
    const { holder, master, writer } = this.part
    yield* Effect.andThen(master.settled, writer.flush)
    const all = new Map<string, A>()
    const collect = Stream.runForEachWhile(
      this.reader.chunks(undefined, "list"),
      (chunk) =>
        Effect.flatMap(this.eventsOf(chunk), (events) => {
          for (const event of events) {
            if (event._tag === "Set") all.set(event.key, event.value)
            else if (event._tag === "Reset") all.clear()
            else if (event._tag !== "Synced") all.delete(event.key)
          }
          return Effect.as(this.warn(events), !chunk.isLast)
        })
    )
    const released = Effect.as(
      holder.until(() => holder.table.entries === undefined || master.copies.isInDoubt),
      Option.none()
    )
    return yield* Effect.raceFirst(released, Effect.as(collect, Option.some(all)))
  })
}
