/** Effect's `KeyValueStore` on one of a function's key-value bindings. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as Schedule from "effect/Schedule"
import * as Kv from "./Kv.ts"

type Attempt<A> = Effect.Effect<A, KeyValueStore.KeyValueStoreError>

const attempt = <A>(method: string, run: () => Promise<A>): Attempt<A> =>
  Effect.tryPromise({
    try: run,
    catch: (cause) => new KeyValueStore.KeyValueStoreError({ method, message: String(cause), cause })
  })

const isConflict = ({ cause }: KeyValueStore.KeyValueStoreError): boolean =>
  cause instanceof Kv.KvError && cause.code === "condition-failed"

/** Adapts a binding. `modify` is atomic: after a conflict, it runs its function again, up to 100 times. Like `set`, it
 * clears the key's metadata and lifetime. The `cause` of an error is the `KvError`. */
export const make = (kv: Kv.Namespace): KeyValueStore.KeyValueStore => {
  const modify = <A extends Kv.Value>(key: string, change: (bytes: ArrayBuffer) => A): Attempt<A | undefined> =>
    Effect.gen(function*() {
      const { value, version } = yield* attempt("modify", () => kv.getWithMetadata(key, "arrayBuffer"))
      if (value === null) return undefined
      const next = change(value)
      yield* attempt("modify", () => kv.put(key, next, { ifVersion: version }))
      return next
    }).pipe(Effect.retry({ while: isConflict, times: 100, schedule: Schedule.jittered(Schedule.spaced(10)) }))

  const mapPages = <A>(method: string, prefix: string, use: (keys: Array<string>) => Attempt<A>): Attempt<Array<A>> =>
    Effect.gen(function*() {
      const results: Array<A> = []
      let cursor: string | undefined
      do {
        const page: Kv.Page = yield* attempt(method, () => kv.list({ prefix, cursor }))
        results.push(yield* use(page.keys.map(({ name }) => name)))
        cursor = page.cursor
      } while (cursor !== undefined)
      return results
    })

  const removeAll = (keys: Array<string>): Attempt<void> =>
    Effect.asVoid(attempt("clear", () => Promise.all(keys.map((key) => kv.delete(key)))))
  const clearPrefix = (prefix: string): Attempt<void> => Effect.asVoid(mapPages("clear", prefix, removeAll))

  return KeyValueStore.make({
    get: (key) => attempt("get", async () => await kv.get(key) ?? undefined),
    getUint8Array: (key) =>
      Effect.map(
        attempt("getUint8Array", () => kv.get(key, "arrayBuffer")),
        (bytes) => bytes === null ? undefined : new Uint8Array(bytes)
      ),
    set: (key, value) => attempt("set", () => kv.put(key, value)),
    remove: (key) => attempt("remove", () => kv.delete(key)),
    modify: (key, change) => modify(key, (bytes) => change(Buffer.from(bytes).toString())),
    modifyUint8Array: (key, change) => modify(key, (bytes) => change(new Uint8Array(bytes))),
    clear: clearPrefix(""),
    clearPrefix,
    keys: Effect.map(mapPages("keys", "", Effect.succeed), (pages) => pages.flat()),
    size: Effect.map(
      mapPages("size", "", ({ length }) => Effect.succeed(length)),
      (counts) => counts.reduce((sum, count) => sum + count, 0)
    )
  })
}

/** Provides the store of a binding that `"kv"` declares in `function.json`.
 *
 * @example
 * const Sessions = KvStore.layer("SESSIONS") */
export const layer = (binding: string): Layer.Layer<KeyValueStore.KeyValueStore> =>
  Layer.sync(KeyValueStore.KeyValueStore, () => make(Kv.open(binding)))
