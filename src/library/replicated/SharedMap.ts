/** Builds the service of `layerMap`. Keys are stored as JSON too, so that any string survives the network. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { NoMaster, type NotMaster } from "../cluster/ClusterError.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Outcome, Write } from "../cluster/StateRpc.ts"
import { Codec } from "./Codec.ts"
import type { Chunk } from "./Cursor.ts"
import * as Entries from "./Entries.ts"
import { Forwarder } from "./Forwarder.ts"
import { mapSuffix, type Settings } from "./Holder.ts"
import { NoCopy, Reader } from "./Reader.ts"
import * as StatePart from "./StatePart.ts"

/** A write was rejected because its key, value or lifetime cannot be stored, or because it depends on a value that this
 * member cannot decode. Nothing changed, and retrying will not help. */
export class InvalidEntry extends Schema.TaggedError<InvalidEntry>()("InvalidEntry", { detail: Schema.String }) {
  override get message(): string {
    return this.detail
  }
}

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

/** Options for a write to a map. */
export interface WriteOptions {
  /** How long the entry lives. It is measured without the wall clock. */
  readonly ttl?: Duration.Input | undefined
}

const maxEntrySize = 1024 * 1024
const updateTimeout = "30 seconds"
/** No entry has this text, so a write that expects it only returns the current one. */
const noText = ""
/** The minimum time between warnings about undecodable values, in milliseconds. */
const warningInterval = 60_000

/** A value, with the function that carries its unknown fields over to the next one. */
interface Opened<A> {
  readonly value: Option.Option<A>
  readonly keep: ((text: string) => string) | undefined
}

class Writes<A> {
  /** Updates to one key run one at a time on each member. */
  private readonly locks = new Map<string, { readonly semaphore: Semaphore.Semaphore; users: number }>()
  private readonly part: StatePart.StatePart
  private readonly codec: Codec<A>
  private readonly reader: Reader
  private readonly forwarder: Forwarder

  constructor(part: StatePart.StatePart, codec: Codec<A>, reader: Reader, forwarder: Forwarder) {
    this.part = part
    this.codec = codec
    this.reader = reader
    this.forwarder = forwarder
  }

  private reject(key: string, why: string): InvalidEntry {
    return new InvalidEntry({
      detail: this.part.holder.describe(`cannot store the key ${JSON.stringify(key.slice(0, 50))}: ${why}`)
    })
  }

  private toWrite(
    key: string,
    value: Option.Option<A>,
    { ttl: given }: WriteOptions = {},
    keep?: Opened<A>["keep"]
  ): Result.Result<Write, InvalidEntry> {
    const ttl = given === undefined
      ? undefined
      : Option.match(Duration.fromInput(given), { onNone: () => 0, onSome: Duration.toMillis })
    if (ttl !== undefined && !(ttl > 0)) return Result.fail(this.reject(key, "its `ttl` must be a positive duration"))
    const text = Option.isNone(value)
      ? Result.succeed(null)
      : Result.map(this.codec.encodeNow(value.value), (text) => keep?.(text) ?? text)
    return Result.flatMap(
      Result.mapError(text, (why) => this.reject(key, why)),
      (text) =>
        Entries.sizeOf({ key, text }) > maxEntrySize
          ? Result.fail(this.reject(key, "a key and its value are limited to 1 MiB"))
          : Result.succeed({ key: JSON.stringify(key), text, ttl: ttl && Math.min(ttl, Number.MAX_SAFE_INTEGER) })
    )
  }

  private send(write: Write): Effect.Effect<Exclude<Outcome, { _tag: "Rejected" }>, InvalidEntry | NoMaster> {
    const invalid = ({ detail }: { readonly detail: string }) => Effect.fail(new InvalidEntry({ detail }))
    return this.forwarder.send(write).pipe(
      Effect.catchTag("PartUnavailable", invalid),
      Effect.filterOrElse((outcome) => outcome._tag !== "Rejected", invalid)
    )
  }

  put(key: string, value: Option.Option<A>, options?: WriteOptions): Effect.Effect<void, InvalidEntry | NoMaster> {
    return Effect.suspend(() =>
      Effect.flatMap(Effect.fromResult(this.toWrite(key, value, options)), (write) => Effect.asVoid(this.send(write)))
    )
  }

  private open(key: string, text: string | null): Effect.Effect<Opened<A>, InvalidEntry> {
    if (text === null) return Effect.succeed({ value: Option.none(), keep: undefined })
    return this.codec.decodeText(text).pipe(
      Effect.mapError((why) =>
        this.reject(key, `its current value does not match this member's schema, so use \`set\` or \`remove\`: ${why}`)
      ),
      Effect.map((value) => ({ value: Option.some(value), keep: this.codec.unknownFields(text, value) }))
    )
  }

  /** Runs `f` exactly once. */
  modify<B>(
    key: string,
    f: (value: Option.Option<A>) => readonly [B, Option.Option<A>]
  ): Effect.Effect<B, InvalidEntry | NotMaster> {
    const { holder, master, writer } = this.part
    const stored = JSON.stringify(key)
    const current = () => Entries.textAt(writer.get(stored), holder.now())
    const attempt = (text: string | null, { keep, value }: Opened<A>): Effect.Effect<B, InvalidEntry | NotMaster> =>
      master.whenOpen((): Effect.Effect<B, InvalidEntry | NotMaster> => {
        const latest = current()
        if (latest !== text) return Effect.flatMap(this.open(key, latest), (opened) => attempt(latest, opened))
        const [result, next] = f(value)
        return Effect.fromResult(Result.flatMap(this.toWrite(key, next, {}, keep), (write) => {
          const entry = writer.get(stored)
          const ttl = text === null || entry === undefined ? undefined : Entries.ttlAt(entry, holder.now())
          const outcome = master.write(holder.actor.self, { ...write, ttl })
          return outcome._tag === "Rejected"
            ? Result.fail(new InvalidEntry({ detail: outcome.detail }))
            : Result.succeed(result)
        }))
      }).pipe(Effect.catchTag("PartUnavailable", () => master.notMaster()))
    return attempt(null, { value: Option.none(), keep: undefined })
  }

  update(
    key: string,
    f: (value: Option.Option<A>) => Option.Option<A>,
    options?: WriteOptions
  ): Effect.Effect<Option.Option<A>, InvalidEntry | NoMaster> {
    const { holder } = this.part
    const stored = JSON.stringify(key)
    const swap = Effect.gen({ self: this }, function*() {
      const local = this.reader.peek(stored)
      // A value that is known to be readable saves a round trip. The master's own value decides in any case.
      let text: string | null = local !== undefined && (local.text === null || local.decoded !== undefined)
        ? Entries.textAt(local, holder.now())
        : noText
      while (true) {
        const opened = text === noText ? undefined : yield* this.open(key, text)
        const result = opened === undefined ? Option.none() : f(opened.value)
        const write = yield* Effect.fromResult(this.toWrite(key, result, options, opened?.keep))
        const outcome: Outcome = yield* this.send({ ...write, expected: text })
        if (outcome._tag === "Written") return result
        if (outcome.text === text) yield* Effect.sleep(1) // It is another member's turn.
        text = outcome.text
      }
    })
    return Effect.timeoutOrElse(this.exclusively(key, swap), {
      duration: updateTimeout,
      orElse: () =>
        new NoMaster({
          reign: holder.state.view.reign,
          lastError: holder.describe("has too many updates waiting for one key")
        })
    })
  }

  private exclusively<B, E>(key: string, effect: Effect.Effect<B, E>): Effect.Effect<B, E> {
    return Effect.acquireUseRelease(
      Effect.sync(() => {
        const lock = this.locks.get(key) ?? { semaphore: Semaphore.makeUnsafe(1), users: 0 }
        this.locks.set(key, lock)
        lock.users++
        return lock
      }),
      ({ semaphore }) => semaphore.withPermit(effect),
      (lock) => Effect.sync(() => --lock.users === 0 && this.locks.delete(key))
    )
  }
}

class Reads<A> {
  private warnedAt = -Infinity
  private readonly part: StatePart.StatePart
  private readonly codec: Codec<A>
  private readonly reader: Reader

  constructor(part: StatePart.StatePart, codec: Codec<A>, reader: Reader) {
    this.part = part
    this.codec = codec
    this.reader = reader
  }

  /** A listing keeps no decoded values, which would double the memory of a large map. */
  private decode(entry: Entries.Entry, isListing = false): Effect.Effect<A, NoCopy> {
    const { holder } = this.part
    return Effect.mapError(
      isListing && entry.decoded === undefined ? this.codec.decodeText(entry.text ?? "") : this.codec.decode(entry),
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
    const [now, found] = [this.part.holder.now(), events.find((event) => event._tag === "Undecodable")]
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
      this.reader.chunks(undefined, "copy"),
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
    const released = Effect.as(holder.until(() => holder.table.entries === undefined), Option.none())
    return yield* Effect.raceFirst(released, Effect.as(collect, Option.some(all)))
  })
}

export const make = Effect.fnUntraced(function*<A, I>(label: string, schema: Schema.Codec<A, I>, settings: Settings) {
  const part = yield* StatePart.open(label + mapSuffix, label)
  const { holder } = part
  holder.provide(settings)
  const [codec, reader] = [new Codec(schema), new Reader(part)]
  const forwarder = new Forwarder(part, reader, yield* ClusterManager)
  const [reads, writes] = [new Reads(part, codec, reader), new Writes(part, codec, reader, forwarder)]
  yield* Effect.forkScoped(forwarder.run)
  return {
    get: (key: string) => reads.get(key),
    set: (key: string, value: A, options?: WriteOptions) => writes.put(key, Option.some(value), options),
    remove: (key: string) => writes.put(key, Option.none()),
    update: writes.update.bind(writes),
    modify: <B>(key: string, f: (value: Option.Option<A>) => readonly [B, Option.Option<A>]) => writes.modify(key, f),
    copy: reads.copy,
    changes: reads.changes,
    entries: reads.entries,
    losses: Stream.fromPubSub(holder.resources.losses),
    ready: holder.until(() => reader.isReady),
    isReady: Effect.sync(() => reader.isReady)
  }
})
