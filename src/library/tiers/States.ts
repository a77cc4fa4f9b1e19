/** Builds the services that applications use: a single value, and a map. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { NoMaster, NotMaster, PartUnavailable } from "../cluster/ClusterError.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Version from "../cluster/state/Version.ts"
import type { Rejections } from "../cluster/StateRpc.ts"
import { summary, wholeKey } from "./Holder.ts"
import * as StatePart from "./StatePart.ts"
import * as Table from "./Table.ts"
import * as WriteBatcher from "./WriteBatcher.ts"

/** A write was rejected because its key or value cannot be replicated. Nothing changed, and retrying will not help. */
export class InvalidEntry extends Schema.TaggedError<InvalidEntry>()("InvalidEntry", { detail: Schema.String }) {
  override get message(): string {
    return this.detail
  }
}

/** No member with a usable copy responded within five seconds. It is safe to retry. */
export class NoCopy extends Schema.TaggedError<NoCopy>()("NoCopy", { detail: Schema.String }) {
  override get message(): string {
    return this.detail
  }
}

/** A change to a map. After `Reset`, any key may have changed. */
export type Change<A> =
  | { readonly _tag: "Set"; readonly key: string; readonly value: A }
  | { readonly _tag: "Remove"; readonly key: string }
  | { readonly _tag: "Reset" }

interface Options<A, I> {
  readonly schema: Schema.Codec<A, I>
  readonly replicateEvery?: Duration.Input | undefined
}

const maxEntrySize = 1024 * 1024
const maxMapSize = 256 * 1024 * 1024

const jsonOf = <A, I>(schema: Schema.Codec<A, I>): Schema.Codec<A, string> =>
  Schema.fromJsonString(Schema.toCodecJson(schema))

const toOption = <A>(entry: Table.Entry<A> | undefined): Option.Option<A> =>
  entry === undefined || entry.text === null ? Option.none() : Option.some(entry.value as A)

const read = <A>({ follower }: StatePart.StatePart<A>, key: string): Effect.Effect<Option.Option<A>, NoCopy> =>
  Effect.suspend(() => {
    const entry = follower.isReading ? follower.peek(key) : undefined
    return entry !== undefined
      ? Effect.succeed(toOption(entry))
      : Effect.mapBoth(follower.read(key), { onSuccess: toOption, onFailure: ({ detail }) => new NoCopy({ detail }) })
  })

const watch = <A, B>(
  { follower, holder }: StatePart.StatePart<A>,
  f: (changes: ReadonlyArray<Table.Entry<A>> | undefined) => B
): Stream.Stream<B> =>
  Stream.suspend(() => {
    const { mark } = holder.table
    follower.startReading()
    return holder.batches(mark, f)
  })

export const makeValue = Effect.fnUntraced(function*<A, I>(
  name: string,
  { initial, replicateEvery = "1 second", schema }: Options<A, I> & { readonly initial: A }
) {
  const part = yield* StatePart.make(
    { name, label: name, json: jsonOf(schema), isWhole: true, interval: Duration.toMillis(replicateEvery) },
    ({ holder }) => () => Effect.fail(holder.fail("is not a map"))
  )
  const { holder: { actor, losses, table }, master } = part
  const orInitial = Option.getOrElse(() => initial)
  const current = (): A => master.draft ? master.draft.value : orInitial(toOption(table.entries.get(wholeKey)))
  const modify = <B>(f: (value: A) => readonly [B, A]): Effect.Effect<B, NotMaster> =>
    master.whenOpen(() => {
      const [result, value] = f(current())
      master.write({ value })
      return Effect.succeed(result)
    })
  const latest = Effect.map(read(part, wholeKey), orInitial)
  return {
    get: master.whenOpen(() => Effect.succeed(current())),
    modify,
    update: (f: (value: A) => A) => modify((value) => [undefined, f(value)]),
    copy: Effect.map(
      Effect.andThen(master.settled, actor.view),
      ({ role }) =>
        master.isServing || (role !== "worker" && Version.isWritten(table.held))
          ? Option.some(current())
          : Option.none()
    ),
    read: latest,
    changes: watch(part, () => undefined).pipe(
      Stream.mapEffect(() => Effect.eventually(latest)),
      Stream.changesWith(Object.is)
    ),
    losses: Stream.fromPubSub(losses)
  }
})

/** Applies a write on the master, unless it would exceed the map's size limit. */
const store = <A>(
  { holder, master }: StatePart.StatePart<A>,
  entry: Table.Entry<A>
): Result.Result<void, PartUnavailable> => {
  const added = Table.sizeOf(entry) - Table.sizeOf(holder.table.entries.get(entry.key))
  if (added > 0 && holder.table.size + master.growth + added > maxMapSize) {
    return Result.fail(holder.fail("would be larger than 256 MiB; remove some keys"))
  }
  master.write(entry)
  return Result.void
}

/** Applies a batch in one step, so that a handover cannot make its sender repeat a part of it. */
const storeAll = <A>(
  part: StatePart.StatePart<A>,
  entries: ReadonlyArray<Result.Result<Table.Entry<A>, PartUnavailable>>
): Effect.Effect<Rejections, NotMaster> =>
  part.master.whenOpen(() =>
    Effect.succeed(entries.map((decoded) => {
      const stored = Result.flatMap(decoded, (entry) => store(part, entry))
      return Result.isFailure(stored) ? stored.failure.detail : null
    }))
  )

/** Sends writes to whichever member is master. A local master calls `take` only once it accepts writes, so that those
 * interrupted during the wait are left out. */
const sendTo = <A>({ masterCall }: ClusterManager["Service"], part: StatePart.StatePart<A>): WriteBatcher.Send<A> => {
  const { actor, options: { name } } = part.holder
  return (take) =>
    masterCall(
      (to) =>
        to.id === actor.self.id
          ? part.master.whenOpen(() => storeAll(part, take().map(Result.succeed)))
          : part.holder.call(
            to,
            undefined,
            (client) => client.StateSet({ name, entries: take().map(({ key, text }) => [key, text]) })
          ),
      { retryOn: (error) => error._tag === "PartUnavailable" && error.isTransient }
    )
}

export const makeMap = Effect.fnUntraced(function*<A, I>(
  label: string,
  { replicateEvery = "100 millis", schema }: Options<A, I>
) {
  const [name, json] = [`${label}[]`, jsonOf(schema)]
  const part = yield* StatePart.make(
    { name, label, json, isWhole: false, interval: Duration.toMillis(replicateEvery) },
    (part) => (entries) =>
      Effect.flatMap(
        Effect.forEach(entries, ([key, text]) => Effect.result(part.holder.decode(key, text))),
        (decoded) => storeAll(part, decoded)
      )
  )
  const { follower, holder, master } = part
  const encode = Schema.encodeResult(json)
  /** Keys are stored as JSON too, so that any string survives the network. */
  const toEntry = (key: string, value: Option.Option<A>): Result.Result<Table.Entry<A>, PartUnavailable> => {
    const reject = (why: string) => holder.fail(`cannot store the key ${JSON.stringify(key.slice(0, 50))}: ${why}`)
    return Result.flatMap(
      Option.isNone(value)
        ? Result.succeed(null)
        : Result.mapError(encode(value.value), ({ message }) => reject(summary(message))),
      (text) =>
        key.length + (text?.length ?? 0) > maxEntrySize
          ? Result.fail(reject("a key and its value are limited to 1 MiB"))
          : Result.succeed({ key: JSON.stringify(key), text, value: Option.getOrUndefined(value) })
    )
  }
  const forward = WriteBatcher.make(sendTo(yield* ClusterManager, part))
  const invalid = ({ detail }: PartUnavailable) => Effect.fail(new InvalidEntry({ detail }))
  const put = (key: string, value: Option.Option<A>): Effect.Effect<void, InvalidEntry | NoMaster> =>
    Effect.suspend(() => Effect.fromResult(toEntry(key, value))).pipe(
      Effect.flatMap(forward),
      Effect.catchTag("PartUnavailable", invalid)
    )
  const toChange = (entry: Table.Entry<A>): Change<A> => {
    const key = JSON.parse(entry.key) as string
    return entry.text === null ? { _tag: "Remove", key } : { _tag: "Set", key, value: entry.value as A }
  }
  return {
    get: (key: string) => read(part, JSON.stringify(key)),
    set: (key: string, value: A) => put(key, Option.some(value)),
    remove: (key: string) => put(key, Option.none()),
    modify: <B>(key: string, f: (value: Option.Option<A>) => readonly [B, Option.Option<A>]) =>
      master.whenOpen(() => {
        const [result, value] = f(toOption(follower.peek(JSON.stringify(key))))
        return Effect.as(Effect.fromResult(Result.flatMap(toEntry(key, value), (entry) => store(part, entry))), result)
      }).pipe(Effect.catchTag("PartUnavailable", invalid)),
    copy: Effect.map(Effect.andThen(master.settled, master.flush), () =>
      holder.table.isFull
        ? Option.some(
          new Map(
            Array.from(holder.table.entries.values(), ({ key, value }) => [JSON.parse(key) as string, value as A])
          )
        )
        : Option.none()),
    changes: Stream.flattenIterable(
      watch(part, (changes): ReadonlyArray<Change<A>> => changes?.map(toChange) ?? [{ _tag: "Reset" }])
    ),
    losses: Stream.fromPubSub(holder.losses)
  }
})
