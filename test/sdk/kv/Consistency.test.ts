/** On a node that is cut off, only a read that asks for the local copy may succeed. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import * as KvRequest from "../../../src/runtime/gateway/kv/KvRequest.ts"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import { Platform } from "../../../src/sdk/effect/Platform.ts"
import * as KvStore from "../../../src/sdk/kv/KvStore.ts"
import type { Binding } from "../../../src/sdk/kv/Namespace.ts"
import * as Operations from "../../../src/sdk/kv/Operations.ts"
import { MemoryStore } from "../../../src/testing/functions/MemoryStore.ts"
import type { Timeline } from "../../../src/testing/functions/Timeline.ts"

const open = async () => {
  const store = new MemoryStore({ now: () => 1e12 } as Timeline)
  const kv = store.open("DATA", { name: "shop" })
  return { store, kv, version: await kv.set("a", "1", { expirationTtl: 60, metadata: "m" }) }
}

const run = <A, E>(kv: Binding, effect: Effect.Effect<A, E, Platform>) =>
  Effect.runPromise(Effect.provideService(effect, Platform, { kv: () => kv } as never))

const Current = KvNamespace.counters("DATA")

const strict: Record<string, (kv: Binding) => Promise<unknown>> = {
  get: (kv) => kv.get("a"),
  "a get that asks for consistency": (kv) => kv.get("a", { consistent: true }),
  "a bulk get": (kv) => kv.get(["a", "b"], "json"),
  getWithMetadata: (kv) => kv.getWithMetadata("b"),
  list: (kv) => kv.list(),
  "an unchanged update": (kv) => kv.update("a", () => "1"),
  "an update that leaves a key missing": (kv) => kv.update("b", () => null),
  "KvNamespace.get": (kv) => run(kv, Current.get("a")),
  "KvNamespace.getEntry": (kv) => run(kv, Current.getEntry("a")),
  "KvNamespace.entries": (kv) => run(kv, Stream.runCollect(Current.entries())),
  "KvStore.get": (kv) => Effect.runPromise(KvStore.make(kv).get("a")).catch(({ cause }) => Promise.reject(cause)),
  "KvNamespace.keys": (kv) => run(kv, Stream.runCollect(Current.keys())),
  "KvStore.modify of a missing key": (kv) =>
    Effect.runPromise(KvStore.make(kv).modify("b", (text) => text)).catch(({ cause }) => Promise.reject(cause))
}

describe.each(Object.entries(strict))("%s", (_, use) => {
  it("changes nothing", async () => {
    const { kv, version } = await open()
    await use(kv)
    expect(await kv.getWithMetadata("a")).toMatchObject({ version, metadata: "m", expiration: 1e9 + 60 })
  })

  it("fails on a node that is cut off", async () => {
    const { kv, store } = await open()
    store.fault = { cutOff: true }
    await expect(use(kv)).rejects.toMatchObject({ code: "unavailable" })
  })
})

it("still serves the reads that ask for the local copy there, but does not let an update decide from one", async () => {
  const { kv, store } = await open()
  store.fault = { cutOff: true }
  const consistent = false
  expect(await kv.get("a", { consistent })).toBe("1")
  expect(await kv.get(["a"], { consistent })).toEqual(new Map([["a", "1"]]))
  expect(await kv.getWithMetadata("a", { consistent })).toMatchObject({ value: "1" })
  expect(await kv.list({ consistent })).toMatchObject({ keys: [{ name: "a" }] })

  const Cached = KvNamespace.counters("DATA", { consistent })
  expect(await run(kv, Cached.get("a"))).toEqual(Option.some(1))
  expect(await run(kv, Stream.runCollect(Cached.keys()))).toEqual(["a"])
  await expect(run(kv, Cached.update("a", () => expect.fail("taken")))).rejects.toMatchObject({ code: "unavailable" })
})

it("allows an unchanged update in a full store", async () => {
  const { kv, store } = await open()
  store.fault = { code: "full" }
  expect(await kv.update("a", (text) => text)).toBe("1")
})

it("runs a throwing update once, on a key that never stops changing", async () => {
  const { kv } = await open()
  let runs = 0
  const refused = kv.update("a", () => {
    void kv.increment("a")
    throw new RangeError(`run ${++runs}`)
  })
  await expect(refused).rejects.toThrow("run 1")
})

const allowsStale = (fields: Operations.Fields): boolean => {
  const head = Operations.parse(fields, "shop/DATA", 0)
  return "allowsStale" in head && head.allowsStale === true
}

it.each(["Get", "List"] as const)(
  "does not take a %s from a bundle of 0.11.0 for a request for the local copy",
  (_tag) => {
    const fields = { _tag, key: "a", prefix: "", limit: 10 }
    expect(allowsStale({ ...fields, isConsistent: false })).toBe(false)
    expect(allowsStale({ ...fields, ...Operations.freshness(false) })).toBe(true)
  }
)

it.each(["/DATA/a", "/DATA"])("takes the option in GET %s", (path) => {
  const parse = (query: string) => allowsStale(KvRequest.parse({ method: "GET", url: path + query, headers: {} }))
  expect(["", "?consistent=false", "?consistent=true"].map(parse)).toEqual([false, true, false])
  expect(() => parse("?consistent=1")).toThrow("consistent must be true or false")
})
