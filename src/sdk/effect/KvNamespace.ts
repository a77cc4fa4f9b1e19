/** Typed values and counters in the key-value store. For Effect's `KeyValueStore`, see `KvStore`. */
import * as Array from "effect/Array"
import * as Context from "effect/Context"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as KnownOptions from "../KnownOptions.ts"
import * as Arguments from "../kv/Arguments.ts"
import { type Code, isRetryable, KvError } from "../kv/KvError.ts"
import type { PutOptions } from "../kv/Namespace.ts"
import { Platform } from "./Platform.ts"
import * as Transactions from "./Transactions.ts"

/** An operation failed. `code` is that of the `KvError`, or `schema` if a value does not match the schema. After
 * `unavailable`, a write may have taken effect. Otherwise, nothing changed. */
export class NamespaceError extends Schema.TaggedError<NamespaceError>()("NamespaceError", {
  code: Schema.Literals([
    "schema",
    "invalid",
    "too-large",
    "unbound",
    "unauthorized",
    "condition-failed",
    "not-a-counter",
    "full",
    "overloaded",
    "unavailable"
  ]),
  retryable: Schema.Boolean,
  message: Schema.String
}) {}

/** The result of an operation. */
export type Operation<A> = Effect.Effect<A, NamespaceError, Platform>

/** The options of `make` and `counters`. */
export interface Options {
  /** Is added to every key, so that several schemas can share a binding. */
  readonly prefix?: string | undefined
  /** By default, a read sees every acknowledged write, or fails as `unavailable`. With `false`, a node that is cut off from
   * the others reads its own copy, however old that is. */
  readonly consistent?: boolean | undefined
}

/** When a key expires. */
export interface Lifetime {
  /** With `Duration.infinity`, the key never expires. */
  readonly timeToLive?: Duration.Input | undefined
  /** Applies `timeToLive` only to a new key, and otherwise keeps the lifetime. */
  readonly keepTtl?: boolean | undefined
}

/** The conditions of a write. */
export interface Conditions {
  /** The version that the key must have, or null if it must not exist. */
  readonly ifVersion?: string | null | undefined
  /** For an hour, repeating the write with this text changes nothing, and gets the first result. */
  readonly idempotencyKey?: string | undefined
}

/** A value and its attributes. */
export interface Entry<A> {
  readonly value: A
  readonly version: string
  /** Rounded down to a second. */
  readonly expiresAt: DateTime.Utc | undefined
}

/** Selects a part of a listing. */
export interface Range {
  /** Starts after this key, which need not exist. */
  readonly after?: string | undefined
  /** Lists from the last key to the first. */
  readonly reverse?: boolean | undefined
  /** The most keys to list. Default: all. */
  readonly limit?: number | undefined
}

/** Keys whose values have the type `A`. */
export interface KvNamespace<A> {
  readonly get: (key: string) => Operation<Option.Option<A>>
  readonly getEntry: (key: string) => Operation<Option.Option<Entry<A>>>
  /** Replaces the value and the lifetime, and returns the new version, which is empty in a transaction. */
  readonly set: (key: string, value: A, options?: Conditions & Lifetime) => Operation<string>
  /** Atomically replaces the value, and returns the new one. The lifetime stays unless `options` has one. `change` runs
   * again if another instance has written the key, so it must be pure. */
  readonly update: (key: string, change: (value: Option.Option<A>) => A, options?: Lifetime) => Operation<A>
  /** Like `update`, with a separate result. `None` removes the key. */
  readonly modify: <B>(
    key: string,
    change: (value: Option.Option<A>) => readonly [result: B, value: Option.Option<A>],
    options?: Lifetime
  ) => Operation<B>
  /** Replaces the lifetime, and returns the new version. A missing key stays missing. */
  readonly touch: (key: string, timeToLive: Duration.Input, options?: Conditions) => Operation<Option.Option<string>>
  readonly remove: (key: string, options?: Conditions) => Operation<void>
  /** Reads several keys, in their order. Outside a transaction, each is read separately. */
  readonly getAll: (keys: ReadonlyArray<string>) => Operation<ReadonlyArray<Option.Option<A>>>
  /** Emits the value, and then the latest value after each write, removal or expiry. It may skip values, but never goes
   * back. It ends when the instance begins to drain. */
  readonly watch: (key: string) => Stream.Stream<Option.Option<A>, NamespaceError, Platform>
  /** Lists the keys that start with `prefix`, in UTF-8 order. */
  readonly keys: {
    (prefix: string | undefined, range: Range | undefined): Stream.Stream<string, NamespaceError, Platform>
    (prefix?: string): Stream.Stream<string, NamespaceError, Platform>
  }
  /** Like `keys`, with each key's value. */
  readonly entries: (
    prefix?: string,
    range?: Range
  ) => Stream.Stream<readonly [key: string, value: A], NamespaceError, Platform>
}

/** Keys whose values are integers. */
export interface Counters extends KvNamespace<number> {
  /** Atomically adds `by`, 1 by default, and returns the sum. `timeToLive` applies only to a new key. */
  readonly increment: (
    key: string,
    by?: number,
    options?: Pick<Conditions & Lifetime, "idempotencyKey" | "timeToLive">
  ) => Operation<number>
}

type Rest = ReadonlyArray<unknown>

const { flag, unchecked } = KnownOptions

const duration: KnownOptions.Rule = {
  accepts: (value) => Option.isSome(Duration.fromInput(value as Duration.Input)),
  expected: `a duration in units up to weeks, such as "30 days"`
}
const declaration: KnownOptions.KnownOptions<Options> = {
  prefix: { accepts: (value) => typeof value === "string", expected: "a string" },
  consistent: flag
}
const lifetime: KnownOptions.KnownOptions<Lifetime> = { timeToLive: duration, keepTtl: flag }
const conditions: KnownOptions.KnownOptions<Conditions> = { ifVersion: unchecked, idempotencyKey: unchecked }
const range: KnownOptions.KnownOptions<Range> = {
  after: KnownOptions.text,
  reverse: flag,
  limit: { accepts: (value) => typeof value === "number" && !Number.isNaN(value), expected: "a number" }
}

/** The options of each method. */
const known: Readonly<Record<keyof Counters, KnownOptions.KnownOptions>> = {
  get: {},
  getEntry: {},
  getAll: {},
  watch: {},
  set: { ...lifetime, ...conditions },
  update: lifetime,
  modify: lifetime,
  touch: conditions,
  remove: conditions,
  increment: { timeToLive: duration, idempotencyKey: unchecked },
  keys: range,
  entries: range
}

/** The types allow a method that needs one argument as the callback of `Effect.forEach` or `map`, which add an index. */
const withoutIndex = (rest: Rest): Rest => typeof rest[0] === "number" ? [] : rest

/** The latest expiration that the store accepts, in Unix seconds. It is in the year 5138. */
const never = 1e11

/** `forever` replaces an infinite lifetime. */
const toOptions = (options: (Conditions & Lifetime) | undefined, forever: PutOptions = {}): PutOptions => {
  const { timeToLive, ...rest } = options || {}
  if (timeToLive === undefined) return rest
  if (!duration.accepts(timeToLive, rest)) throw new KvError("invalid", `timeToLive must be ${duration.expected}`)

  const expirationTtl = Duration.toSeconds(Duration.fromInputUnsafe(timeToLive))
  return { ...rest, ...expirationTtl === Infinity ? forever : { expirationTtl } }
}

/** An update or a renewal can replace a lifetime but cannot remove it, so `never` stands for none. */
const toRenewal = (options?: Conditions & Lifetime): PutOptions => toOptions(options, { expiration: never })

const makeError = (binding: string, code: Code | "schema", problem: string): NamespaceError =>
  new NamespaceError({ code, retryable: code !== "schema" && isRetryable(code), message: `${binding}: ${problem}` })

const toOperation = <A>(binding: string, run: (signal: AbortSignal) => Promise<A>): Effect.Effect<A, NamespaceError> =>
  Effect.catchDefect(Effect.promise(run), (cause) => {
    if (cause instanceof KvError) return Effect.fail(makeError(binding, cause.code, cause.message))
    return Schema.is(NamespaceError)(cause) ? Effect.fail(cause) : Effect.die(cause)
  })

const makeAttempt =
  (binding: string) => <A>(run: (kv: Transactions.Operations, signal: AbortSignal) => Promise<A>): Operation<A> =>
    Platform.use(({ kv }) =>
      Transactions.CurrentTransaction.use((current) =>
        toOperation(binding, async (signal) => run(Transactions.select(kv(binding), binding, current), signal))
      )
    )

/** Fails unless the method understands its last arguments. In a transaction, that fails the transaction too. */
const check = (binding: string, method: keyof Counters, rest: Rest): Effect.Effect<void, NamespaceError> => {
  const problem = KnownOptions.findProblem(`${method}()`, known[method], rest)
  if (problem === undefined) return Effect.void

  return Transactions.CurrentTransaction.use((current) =>
    toOperation(binding, async () => current?.refuse(problem) ?? Promise.reject(new KvError("invalid", problem)))
  )
}

const watch = <A>(
  binding: string,
  key: string,
  decode: (text: string | null) => A
): Stream.Stream<A, NamespaceError, Platform> =>
  Stream.unwrap(Effect.gen(function*() {
    const signal = yield* Effect.abortSignal
    const values = yield* makeAttempt(binding)(async (kv) => kv.watch(key, signal)[Symbol.asyncIterator]())
    const next = toOperation(binding, async (): Promise<readonly [ReadonlyArray<A>, Option.Option<void>]> => {
      const { done, value } = await values.next()
      return done === true ? [[], Option.none()] : [[decode(value)], Option.void]
    })
    return Stream.paginate<void, A, NamespaceError>(undefined, () => next)
  }))

const maxBulkKeys = 100
const maxPageKeys = 1000

/** Runs an effect as a transaction, which the operations on that binding join. Any failure rolls it back. After a
 * conflict, the effect runs again, so it must have no other effects.
 *
 * `getEntry`, `touch`, listings, watches, conditions, `KvStore` and writes to other bindings fail as `invalid` inside it.
 *
 * @example
 * const Balances = KvNamespace.counters("DATA")
 * const transfer = KvNamespace.transaction("DATA", Effect.all([Balances.increment("ada", -5), Balances.increment("bob", 5)])) */
export const transaction = <A, E, R>(
  binding: string,
  effect: Effect.Effect<A, E, R>,
  ...rest: ReadonlyArray<never>
): Effect.Effect<A, E | NamespaceError, Platform | R> =>
  Effect.flatMap(Effect.context<Platform | R>(), (context) => {
    const kv = Context.get(context, Platform).kv(binding)
    return Effect.flatten(
      toOperation(binding, (signal) => Transactions.run(effect, { kv, binding, context, signal, rest }))
    )
  })

/** Declares the values in a binding. They are stored as JSON, and the schema must be synchronous. Throws `KvError` for
 * an unknown option.
 *
 * @example
 * const Carts = KvNamespace.make("DATA", Schema.Array(Schema.String), { prefix: "cart/" })
 * const save = Carts.set("ada", ["tea"], { timeToLive: "7 days" }) */
export const make = <A>(
  binding: string,
  schema: Schema.Codec<A, unknown>,
  options?: Options
): KvNamespace<A> => {
  const { consistent, prefix = "" } = Arguments.toOptions<Options>("a KvNamespace", declaration, [options])
  const attempt = makeAttempt(binding)
  const codec = Schema.fromJsonString(Schema.toCodecJson(schema))
  const orThrow = (subject: string) =>
    Result.getOrThrowWith(({ message }: Schema.SchemaError) =>
      makeError(binding, "schema", `${subject}${prefix && ` under ${prefix}`} does not match the schema: ${message}`)
    )
  const decode = (text: string): A => orThrow("a stored value")(Schema.decodeResult(codec)(text))
  const encode = (value: A): string => orThrow("a new value")(Schema.encodeResult(codec)(value))

  const toOption = (text: string | null | undefined): Option.Option<A> => Option.map(Option.fromNullishOr(text), decode)

  const getEntry: KvNamespace<A>["getEntry"] = (key) =>
    attempt(async (kv) => {
      const { expiration, value, version } = await kv.readEntry(prefix + key, consistent)
      if (value === null || version === null) return Option.none()
      const expiresAt = expiration === undefined || expiration === never
        ? undefined
        : DateTime.makeUnsafe(expiration * 1000)
      return Option.some({ value: decode(value), version, expiresAt })
    })

  const modify: KvNamespace<A>["modify"] = (key, change, options) =>
    attempt(async (kv, signal) => {
      let last = Option.none<ReturnType<typeof change>[0]>()
      await kv.update(prefix + key, (text) => {
        signal.throwIfAborted()
        const [result, next] = change(Option.map(Option.fromNullOr(text), decode))
        last = Option.some(result)
        return Option.getOrNull(Option.map(next, encode))
      }, toRenewal(options))
      return Option.getOrThrow(last)
    })

  const list = (start: string, { after, limit = Infinity, reverse }: Range, values?: "text") => {
    const options = { prefix: prefix + start, consistent, after: after && prefix + after, reverse, values }
    const readPage = ({ cursor, left }: { readonly cursor: string; readonly left: number }) =>
      attempt(async (kv) => {
        const page = await kv.list({ ...options, cursor, limit: left < maxPageKeys ? left : undefined })
        const rest = left - page.keys.length
        const next = page.cursor === undefined || rest <= 0
          ? Option.none()
          : Option.some({ cursor: page.cursor, left: rest })
        return [page.keys.map(({ name, value }) => [name.slice(prefix.length), value] as const), next] as const
      })
    return limit <= 0 ? Stream.empty : Stream.paginate({ cursor: "", left: limit }, readPage)
  }

  const checked = <B>(method: keyof Counters, rest: Rest, operation: Operation<B>): Operation<B> =>
    Effect.andThen(check(binding, method, rest), operation)
  const checkedStream = <B>(
    method: keyof Counters,
    rest: Rest,
    open: () => Stream.Stream<B, NamespaceError, Platform>
  ) => Stream.unwrap(Effect.map(check(binding, method, rest), open))

  const get = (key: string) => attempt(async (kv) => toOption(await kv.read(prefix + key, consistent)))
  const getAll = (keys: ReadonlyArray<string>) =>
    attempt(async (kv) => {
      const chunks = Array.chunksOf(keys.map((key) => prefix + key), maxBulkKeys)
      return (await Promise.all(chunks.map((chunk) => kv.readAll(chunk, consistent)))).flat().map(toOption)
    })

  return {
    get: (key, ...rest: Rest) => checked("get", withoutIndex(rest), get(key)),
    getEntry: (key, ...rest: Rest) => checked("getEntry", withoutIndex(rest), getEntry(key)),
    getAll: (keys, ...rest: Rest) => checked("getAll", withoutIndex(rest), getAll(keys)),
    set: (key, value, ...rest) =>
      checked("set", rest, attempt(async (kv) => kv.set(prefix + key, encode(value), toOptions(rest[0])))),
    modify: (key, change, ...rest) => checked("modify", rest, modify(key, change, rest[0])),
    update: (key, change, ...rest) => {
      const replace = (old: Option.Option<A>): readonly [A, Option.Option<A>] => {
        const value = change(old)
        return [value, Option.some(value)]
      }
      return checked("update", rest, modify(key, replace, rest[0]))
    },
    touch: (key, timeToLive, ...rest) => {
      const renew = attempt((kv) => kv.touch(prefix + key, toRenewal({ ...rest[0], timeToLive })))
      return checked("touch", rest, Effect.map(renew, Option.fromNullOr))
    },
    remove: (key, ...rest) => checked("remove", rest, attempt((kv) => kv.delete(prefix + key, rest[0]))),
    watch: (key, ...rest: Rest) =>
      checkedStream("watch", withoutIndex(rest), () => watch(binding, prefix + key, toOption)),
    keys: (start: string = "", ...rest: [range?: Range | undefined]) =>
      checkedStream("keys", withoutIndex(rest), () => Stream.map(list(start, rest[0] || {}), ([key]) => key)),
    entries: (start = "", ...rest) =>
      checkedStream("entries", rest, () =>
        Stream.mapEffect(
          list(start, rest[0] || {}, "text"),
          ([key, text]) => attempt(async () => [key, decode(String(text))] as const)
        ))
  }
}

/** Declares the counters in a binding.
 *
 * @example
 * const Logins = KvNamespace.counters("DATA", { prefix: "logins/" })
 * const inLastMinute = Logins.increment("ada", 1, { timeToLive: "1 minute" }) */
export const counters = (binding: string, options?: Options): Counters => ({
  ...make(binding, Schema.Int, options),
  increment: (key, by, ...rest) =>
    Effect.andThen(
      check(binding, "increment", rest),
      makeAttempt(binding)((kv) => kv.increment((options?.prefix ?? "") + key, by, toOptions(rest[0])))
    )
})
