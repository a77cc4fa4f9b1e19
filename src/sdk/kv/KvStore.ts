/** Effect's `KeyValueStore` on one of a function's key-value bindings. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import { tokenVariable } from "../../contract/protocol/KvNames.ts"
import { Platform } from "../effect/Platform.ts"
import { CurrentTransaction } from "../effect/Transactions.ts"
import * as Binding from "./Binding.ts"
import * as Kv from "./Kv.ts"
import { Updater } from "./Updater.ts"

type Attempt<A> = Effect.Effect<A, KeyValueStore.KeyValueStoreError>

const attempt = <A>(method: string, run: (signal: AbortSignal) => Promise<A>): Attempt<A> =>
  CurrentTransaction.use((current) =>
    Effect.tryPromise({
      try: async (signal) => current?.refuse("a KvStore cannot join a transaction: use KvNamespace") ?? run(signal),
      catch: (cause) => new KeyValueStore.KeyValueStoreError({ method, message: String(cause), cause })
    })
  )

const updaters = new WeakMap<Kv.Namespace, Updater<Buffer | null>>()

/** Stores on one binding share an updater, because a program may build its layer for each call. */
const updaterOf = (binding: Kv.Namespace): Updater<Buffer | null> => {
  const kv = Binding.identify(binding, ["getWithMetadata", "put", "delete"])
  const updater = updaters.get(kv) ?? new Updater<Buffer | null>({
    now: () => Date.now(),
    read: async (key) => {
      const { value, version } = await kv.getWithMetadata(key, "arrayBuffer")
      return [value && Buffer.from(value), version]
    },
    write: async (key, bytes, ifVersion) => {
      await (bytes === null ? kv.delete(key, { ifVersion }) : kv.put(key, bytes, { ifVersion }))
    }
  })
  updaters.set(kv, updater)
  return updater
}

/** Adapts a binding. `modify` is atomic: an instance's calls for one key wait for each other, and after a conflict
 * with another instance, it runs its function again, up to 100 times. Like `set`, it clears the key's metadata and
 * lifetime. The `cause` of an error is the `KvError`. */
export const make = (kv: Kv.Namespace): KeyValueStore.KeyValueStore => {
  const modify = <A extends string | Uint8Array>(key: string, change: (bytes: Buffer) => A): Attempt<A | undefined> =>
    Effect.flatten(
      attempt("modify", (signal) =>
        updaterOf(kv).update(key, (bytes): [Buffer | null, Attempt<A | undefined>] => {
          if (bytes === null || signal.aborted) return [bytes, Effect.undefined]
          try {
            const next = change(bytes)
            return [Buffer.from(next), Effect.succeed(next)]
          } catch (defect) {
            return [bytes, Effect.die(defect)]
          }
        }))
    )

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
    modify: (key, change) => modify(key, (bytes) => change(bytes.toString())),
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

/** Provides the store of a binding that `"kv"` declares in `function.json`. Outside a function, it uses
 * `Functions.Platform`.
 *
 * @example
 * const Sessions = KvStore.layer("SESSIONS") */
export const layer = (binding: string): Layer.Layer<KeyValueStore.KeyValueStore> =>
  Layer.effect(KeyValueStore.KeyValueStore)(
    Effect.map(Effect.serviceOption(Platform), (platform) =>
      // A function's token also works in its commands and child processes, which have no `env`.
      make(Option.isNone(platform) || tokenVariable in process.env ? Kv.open(binding) : platform.value.kv(binding)))
  )
