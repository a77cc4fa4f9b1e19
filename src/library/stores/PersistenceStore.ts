/** Implements the backing store of Effect's `Persistence`, with values as JSON. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Persistence from "effect/persistence/Persistence"
import { concurrency, type Failure, type TextStore } from "./TextStore.ts"

const toError = (method: string) => (cause: unknown): Persistence.PersistenceError =>
  new Persistence.PersistenceError({
    message: `${method} failed: ${cause instanceof Error ? cause.message : String(cause)}`,
    cause
  })

const failAs = (method: string) => Effect.mapError((cause: Failure) => toError(method)(cause))

// `Persistence` applies the schemas, and passes only their JSON values.
const parse = (text: string): object => JSON.parse(text)
const stringify = (value: object): string => JSON.stringify(value)

const open = (store: TextStore, storeId: string): Persistence.BackingPersistenceStore => {
  // No quoted ID is a prefix of another.
  const prefix = JSON.stringify(storeId)
  const get: Persistence.BackingPersistenceStore["get"] = (key) =>
    store.get(prefix + key).pipe(
      failAs("get"),
      Effect.flatMap((text) =>
        text === undefined
          ? Effect.undefined
          : Effect.try({ try: () => parse(text), catch: toError("get") })
      )
    )
  const remove: Persistence.BackingPersistenceStore["remove"] = (key) =>
    store.remove(prefix + key).pipe(failAs("remove"))
  const set: Persistence.BackingPersistenceStore["set"] = (key, value, ttl) =>
    ttl !== undefined && Duration.toMillis(ttl) <= 0 ? remove(key) : Effect.flatMap(
      Effect.try({ try: () => stringify(value), catch: toError("set") }),
      (text) => store.set(prefix + key, text, ttl).pipe(failAs("set"))
    )
  return {
    get,
    getMany: (keys) => Effect.forEach(keys, get, { concurrency }),
    set,
    // Concurrent writes have no order, so keep only the last for each key.
    setMany: (entries) =>
      Effect.forEach(new Map(entries.map((entry) => [entry[0], entry])).values(), (entry) => set(...entry), {
        concurrency,
        discard: true
      }),
    remove,
    clear: store.clear(prefix).pipe(failAs("clear"))
  }
}

export const make = (store: TextStore): Persistence.BackingPersistence["Service"] => ({
  make: (storeId) => Effect.sync(() => open(store, storeId))
})
