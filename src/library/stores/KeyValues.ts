/** Implements Effect's `KeyValueStore`. The first character of a stored text says whether it is a string or Base64, so
 * that values convert as they do in Effect's memory store. */
import * as Effect from "effect/Effect"
import * as Base64 from "effect/encoding/Base64"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as Result from "effect/Result"
import * as UndefinedOr from "effect/UndefinedOr"
import type { Failure, TextStore } from "./TextStore.ts"

const encoder = new TextEncoder()

const encode = (value: string | Uint8Array): string =>
  typeof value === "string" ? `s${value}` : `b${Base64.encode(value)}`

const asString = (text: string): string => text.slice(1)

const asBytes = (text: string): Uint8Array =>
  text.startsWith("b") ? Result.getOrThrow(Base64.decode(asString(text))) : encoder.encode(asString(text))

const failAs = (method: string, key?: string) =>
  Effect.mapError((cause: Failure) =>
    new KeyValueStore.KeyValueStoreError({
      method,
      message: cause.message,
      cause,
      ...(key === undefined ? {} : { key })
    })
  )

export const make = (store: TextStore): KeyValueStore.KeyValueStore =>
  KeyValueStore.make({
    get: (key) => store.get(key).pipe(Effect.map(UndefinedOr.map(asString)), failAs("get", key)),
    getUint8Array: (key) => store.get(key).pipe(Effect.map(UndefinedOr.map(asBytes)), failAs("getUint8Array", key)),
    set: (key, value) => Effect.suspend(() => store.set(key, encode(value))).pipe(failAs("set", key)),
    remove: (key) => store.remove(key).pipe(failAs("remove", key)),
    modify: (key, f) =>
      store.modify(key, (text) => encode(f(asString(text)))).pipe(
        Effect.map(UndefinedOr.map(asString)),
        failAs("modify", key)
      ),
    modifyUint8Array: (key, f) =>
      store.modify(key, (text) => encode(f(asBytes(text)))).pipe(
        Effect.map(UndefinedOr.map(asBytes)),
        failAs("modifyUint8Array", key)
      ),
    clear: store.clear("").pipe(failAs("clear")),
    clearPrefix: (prefix) => store.clear(prefix).pipe(failAs("clearPrefix")),
    keys: store.keys.pipe(failAs("keys")),
    size: store.keys.pipe(Effect.map(({ length }) => length), failAs("size"))
  })
