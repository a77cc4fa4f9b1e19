/** Builds the service of `layerState`: one value, which is copied whole. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import type { InDoubt, NotMaster } from "../cluster/ClusterError.ts"
import * as Version from "../cluster/state/Version.ts"
import { Codec } from "./Codec.ts"
import type { Entry } from "./Entries.ts"
import { type Draft, type Settings, summary, wholeKey } from "./Holder.ts"
import * as Outlook from "./Outlook.ts"
import { NoCopy } from "./Reader.ts"
import * as StatePart from "./StatePart.ts"

/** Leaves room for the rest of the RPC frame. */
const maxBytes = 15 * 1024 * 1024
const encoder = new TextEncoder()

class Value<A> implements Draft {
  /** The master's latest value, until it has been encoded. */
  pending: { readonly value: A } | undefined
  private failure: string | null = null
  /** The last entry that this member wrote, if it has only the fields that this member knows. */
  private plain: Entry | undefined
  private readonly part: StatePart.StatePart
  private readonly codec: Codec<A>
  private readonly initial: A

  constructor(part: StatePart.StatePart, codec: Codec<A>, initial: A) {
    this.part = part
    this.codec = codec
    this.initial = initial
  }

  isPending(): boolean {
    return this.pending !== undefined
  }

  problem(): string | null {
    return this.failure
  }

  discard(): void {
    this.pending = undefined
    this.failure = null
  }

  /** The value, unless it has yet to be decoded. */
  peek(): { readonly value: A } | undefined {
    return this.pending ?? this.cached(this.part.writer.get(wholeKey))
  }

  private cached(entry: Entry | undefined): { readonly value: A } | undefined {
    return entry === undefined || entry.text === null
      ? { value: this.initial }
      : this.codec.cached(entry)
  }

  /** Fails with the problem. Under a lease, a pending value has yet to be acknowledged, so reads do not see it. */
  decode(entry = this.part.writer.get(wholeKey)): Effect.Effect<A, string> {
    const known = (this.part.holder.settings.isLeased ? undefined : this.pending) ?? this.cached(entry)
    return known !== undefined || entry === undefined ?
      Effect.succeed(known ? known.value : this.initial) :
      Effect.mapError(
        this.codec.decode(entry),
        (why) => `does not match the schema on ${this.part.holder.actor.self.id}: ${why}`
      )
  }

  readonly verify: Draft["verify"] = Effect.suspend(() =>
    Effect.mapBoth(this.decode(), {
      onSuccess: () => undefined,
      onFailure: (problem) => this.part.holder.fail(problem)
    })
  )

  readonly flush: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { codec, part: { holder, writer }, pending } = this
    if (pending === undefined) return
    const stored = writer.get(wholeKey)
    const decoded = stored && codec.cached(stored)
    const keep = stored?.text && decoded && stored !== this.plain
      ? codec.unknownFields(stored.text, decoded.value)
      : undefined
    const text = yield* codec.encode(pending.value).pipe(
      Effect.mapError((why) => `does not match the master's schema: ${why}`),
      Effect.catchDefect((defect) => Effect.fail(`could not be encoded: ${summary(String(defect))}`)),
      Effect.map((text) => keep?.(text) ?? text),
      Effect.filterOrFail((text) => encoder.encode(text).length <= maxBytes, () => "is larger than 15 MiB"),
      Effect.result
    )
    const isReported = this.failure !== null
    this.failure = Result.isFailure(text) ? text.failure : null
    if (Result.isFailure(text)) {
      return isReported
        ? undefined
        : yield* holder.lose("invalid", `${text.failure}; replicas keep the last valid value`)
    }
    if (this.pending === pending) this.pending = undefined
    const entry = writer.write(wholeKey, text.success)
    entry.decoded = { value: pending.value, codec }
    this.plain = keep === undefined ? entry : undefined
  })

  /** A master that cannot decode the value keeps it, and passes its role to a member that can. */
  readonly stepAside: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    const { holder, master } = this.part
    yield* holder.until(() => master.isServing && this.peek() === undefined)
    while (master.hasRole) {
      const decoded = yield* Effect.result(this.decode())
      if (Result.isSuccess(decoded)) break
      const remedy = "Deploy a release whose schema accepts the value, or use another service key to start over."
      yield* holder.track("undecodable", { problem: decoded.failure, remedy })
      for (const { id } of holder.actor.peek(Outlook.heirs)) {
        // A refusal means that the member cannot decode the value either, which it reports itself if it is ever master.
        yield* Effect.ignore(holder.actor.ask({ _tag: "HandoverAsked", to: id }))
      }
      yield* Effect.timeoutOption(holder.until(() => !master.hasRole), "5 seconds")
    }
    yield* holder.track("undecodable")
  })).pipe(Effect.ensuring(Effect.suspend(() => this.part.holder.track("undecodable"))))
}

export const make = Effect.fnUntraced(
  function*<A, I>(name: string, schema: Schema.Codec<A, I>, initial: A, settings: Settings) {
    const part = yield* StatePart.open(name, name)
    const { holder, master, reader, writer } = part
    const value = new Value(part, new Codec(schema), initial)
    yield* holder.provide(settings, value)
    yield* Background.fork(`schema check of ${name}`, value.stepAside)
    const onMaster = <B>(f: (value: A) => B): Effect.Effect<B, InDoubt | NotMaster> =>
      master.whenOpen((): Effect.Effect<B, string | InDoubt | NotMaster> => {
        // Once the layer has been built again, an update through this service would never be stored.
        if (holder.draft !== value) return Effect.fail(master.notMaster())
        const known = value.peek()
        return known === undefined ? Effect.andThen(value.decode(), onMaster(f)) : Effect.succeed(f(known.value))
      }).pipe(
        Effect.mapError((error) => typeof error !== "string" && error._tag === "InDoubt" ? error : master.notMaster())
      )
    const modify = <B>(f: (value: A) => readonly [B, A]): Effect.Effect<B, InDoubt | NotMaster> =>
      onMaster((current) => {
        const [result, next] = f(current)
        value.pending = { value: next }
        writer.touch()
        return result
      })
    const read: Effect.Effect<A, NoCopy> = Effect.flatMap(
      reader.read(wholeKey),
      (entry) =>
        Effect.mapError(
          value.decode(entry),
          (problem) => new NoCopy({ detail: holder.describe(problem), reason: "undecodable" })
        )
    )
    const latest = read.pipe(
      Effect.retry({
        while: ({ reason }) => reason === "unavailable",
        schedule: Schedule.spaced("100 millis")
      }),
      Effect.tapError(({ detail }) =>
        Effect.annotateLogs(Effect.logWarning("skipped a value that cannot be decoded"), { cause: detail })
      ),
      Effect.option
    )
    return {
      get: Effect.mapError(onMaster((current) => current), () => master.notMaster()),
      modify,
      update: (f: (value: A) => A) => modify((current) => [undefined, f(current)]),
      copy: Effect.flatMap(
        Effect.andThen(master.settled, holder.actor.view),
        ({ role }) => {
          if (master.isServing) return Effect.option(read)
          return role !== "worker" && !master.copies.isInDoubt && Version.isWritten(holder.table.held)
            ? Effect.option(value.decode())
            : Effect.succeedNone
        }
      ),
      read,
      changes: Stream.suspend(() => {
        reader.start()
        return reader.chunks(holder.table.mark, "cache")
      }).pipe(
        Stream.mapEffect(() => latest),
        Stream.flatMap((found) => Stream.fromIterable(Option.toArray(found))),
        Stream.changesWith(Object.is)
      ),
      losses: Stream.fromPubSub(holder.resources.losses),
      ready: holder.until(() => reader.isReady),
      isReady: Effect.sync(() => reader.isReady)
    }
  }
)
