/** On a node that is cut off, only an ordinary read may succeed. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Stream } from "effect"
import * as KvRequest from "../../../src/runtime/gateway/kv/KvRequest.ts"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import { Platform } from "../../../src/sdk/effect/Platform.ts"
import * as KvStore from "../../../src/sdk/kv/KvStore.ts"
import type { Binding } from "../../../src/sdk/kv/Namespace.ts"
import { MemoryStore } from "../../../src/testing/functions/MemoryStore.ts"
import type { Timeline } from "../../../src/testing/functions/Timeline.ts"

const consistent = true

const open = async () => {
  const store = new MemoryStore({ now: () => 1e12 } as Timeline)
  const kv = store.open("DATA", { name: "shop" })
  return { store, kv, version: await kv.set("a", "1", { expirationTtl: 60, metadata: "m" }) }
}

const run = <A, E>(kv: Binding, effect: Effect.Effect<A, E, Platform>) =>
  Effect.runPromise(Effect.provideService(effect, Platform, { kv: () => kv } as never))

const Current = KvNamespace.counters("DATA", { consistent })

const strict: Record<string, (kv: Binding) => Promise<unknown>> = {
  get: (kv) => kv.get("a", { consistent }),
  "a bulk get": (kv) => kv.get(["a", "b"], { type: "json", consistent }),
  getWithMetadata: (kv) => kv.getWithMetadata("b", { consistent }),
  list: (kv) => kv.list({ consistent }),
  "an unchanged update": (kv) => kv.update("a", () => "1"),
  "an update that leaves a key missing": (kv) => kv.update("b", () => null),
  "KvNamespace.get": (kv) => run(kv, Current.get("a")),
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

it("still serves ordinary reads there, but does not let an update decide from one", async () => {
  const { kv, store } = await open()
  store.fault = { cutOff: true }
  expect([await kv.get("a"), await run(kv, KvNamespace.counters("DATA").get("a"))]).toEqual(["1", Option.some(1)])
  await expect(kv.update("a", () => expect.fail("taken"))).rejects.toMatchObject({ code: "unavailable" })
})

it("confirms an update in a full store", async () => {
  const { kv, store } = await open()
  store.fault = { code: "full" }
  expect(await kv.update("a", (text) => text)).toBe("1")
})

it("runs an unchanged update again if the key has changed since the read", async () => {
  const { kv } = await open()
  const updated = await kv.update("a", (text) => {
    if (text === "1") void kv.put("a", "2")
    return text
  })
  expect(updated).toBe("2")
})

it("runs a throwing update at most twice, on a key that never stops changing", async () => {
  const { kv } = await open()
  let runs = 0
  const refused = kv.update("a", () => {
    void kv.increment("a")
    throw new RangeError(`run ${++runs}`)
  })
  await expect(refused).rejects.toThrow("run 2")
})

it("does not run it again after a renewal", async () => {
  const { kv } = await open()
  let runs = 0
  await kv.update("a", (text) => {
    runs++
    void kv.touch("a", { expirationTtl: 90 })
    return text
  })
  expect(runs).toBe(1)
})

it.each(["/DATA/a", "/DATA"])("takes the option in GET %s", (path) => {
  const parse = (query: string) => KvRequest.parse({ method: "GET", url: path + query, headers: {} })["isConsistent"]
  expect(["", "?consistent=false", "?consistent=true"].map(parse)).toEqual([false, false, true])
  expect(() => parse("?consistent=1")).toThrow("consistent must be true or false")
})
