import { describe, expect, it } from "@effect/vitest"
import { maxConnections } from "../../../../src/runtime/gateway/kv/KvSession.ts"
import { httpUnits, maxWatches } from "../../../../src/runtime/gateway/kv/KvWatches.ts"
import * as Kv from "../../../../src/sdk/kv/Kv.ts"
import * as KvWorld from "./KvWorld.ts"

const done = { done: true, value: undefined }
const range = (length: number) => Array.from({ length }, (_, index) => index)

/** Opens a watch, and leaves it waiting for its second value. */
const park = async (kv: Kv.Transactional, key: string) => {
  const watch = kv.watch(key)
  await watch.next()
  return { watch, next: watch.next() }
}

describe("a binding's watches", () => {
  it("share one request for each key, which ends with the last of them", async () => {
    await using world = await KvWorld.make()
    const parked = await Promise.all(range(100).map((index) => park(world.kv, `key${index % 2}`)))
    await expect.poll(() => world.waiting.size).toBe(2)
    await world.kv.put("key0", "new")
    expect(await parked[98]?.next).toEqual({ done: false, value: "new" })

    for (const { watch } of parked) await watch.return?.()
    await expect.poll(() => world.waiting.size).toBe(0)
  })

  it("end without an error while their instance drains, but not those of another", async () => {
    await using world = await KvWorld.make()
    const other = await world.instance("shop")
    const [ours, theirs] = [await park(world.kv, "key"), await park(other.kv, "key")]
    world.watches.setDraining(true)
    expect(await ours.next).toEqual(done)
    expect(await Array.fromAsync(world.kv.watch("key"))).toEqual([null])

    world.watches.setDraining(false)
    const resumed = await park(world.kv, "key")
    await world.kv.put("key", "new")
    for (const { next } of [theirs, resumed]) expect((await next).value).toBe("new")
  })

  it("have a quota of their own, which a lost connection returns", async () => {
    await using world = await KvWorld.make()
    const other = await world.instance("shop")
    const parked = await Promise.all(range(maxWatches).map((index) => park(world.kv, `key${index}`)))
    const ends = Promise.allSettled(parked.map(({ next }) => next))
    await expect.poll(() => world.waiting.size).toBe(maxWatches)

    await expect(other.kv.watch("more").next()).rejects.toMatchObject({ code: "overloaded", message: /10000 watched/ })
    expect(await world.kv.get("key0")).toBeNull()

    // A new watch takes the unit that an old one gives up at a change.
    await world.kv.put("key1", "new")
    const newcomers = range(10).map((index) => other.kv.watch(`more${index}`))
    await Promise.allSettled(newcomers.map((watch) => watch.next()))
    const late = world.kv.watch("key1")
    await Promise.allSettled([late.next()])
    await late.return?.()
    const following = parked[1]?.watch.next()
    await world.kv.put("key1", "newer")
    expect((await following)?.value).toBe("newer")
    for (const watch of newcomers) await watch.return?.()
    expect((await (await world.instance("blog")).kv.watch("key").next()).value).toBeNull()

    world.revoke()
    expect((await ends)[0]).toMatchObject({ reason: { code: "unavailable" } })
    await expect.poll(() => world.waiting.size).toBe(1)
    expect((await other.kv.watch("more").next()).value).toBeNull()
  })

  it("explain that they need the node's client", async () => {
    await using world = await KvWorld.make()
    const kv = Kv.open("KV", { ...world.env, SHOAL_KV_CLIENT: undefined })
    await expect(kv.watch("key").next()).rejects.toThrow(/need the node's variable SHOAL_KV_CLIENT/)
    await expect(Kv.open("KV", {}).watch("key").next()).rejects.toMatchObject({ code: "unbound" })
  })
})

describe("a read that waits", () => {
  const waitFor = (world: Awaited<ReturnType<typeof KvWorld.make>>, etag?: string | null) =>
    world.http("GET", "/KV/key?wait=60", null, etag ? { "if-none-match": etag } : {})

  it("responds to a change, a timeout and a drain", async () => {
    await using world = await KvWorld.make()
    const missing = await waitFor(world)
    const created = waitFor(world, missing.headers.get("etag"))
    await expect.poll(() => world.waiting.size).toBe(1)
    await world.kv.put("key", "new")
    expect([missing.status, await (await created).text()]).toEqual([404, "new"])

    const etag = (await created).headers.get("etag")
    const unchanged = waitFor(world, `W/${etag}`)
    await expect.poll(() => world.waiting.size).toBe(1)
    await world.clock.advance(60_000)
    expect([(await unchanged).status, (await unchanged).headers.get("etag")]).toEqual([304, etag])
    await expect.poll(() => world.waiting.size).toBe(0)

    const drained = waitFor(world, etag)
    await expect.poll(() => world.waiting.size).toBe(1)
    world.watches.setDraining(true)
    expect(await (await drained).json()).toMatchObject({ code: "draining" })
    for (const wait of ["0", "301", "soon"]) expect((await world.http("GET", `/KV/key?wait=${wait}`)).status).toBe(400)
  })

  it("never calls an outdated version unchanged, however short its wait", async () => {
    await using world = await KvWorld.make()
    await world.kv.put("key", "new")
    const response = world.http("GET", "/KV/key?wait=0.001", null, { "if-none-match": "old" })
    await world.clock.advance(10)
    expect(await (await response).text()).toBe("new")
  })

  it("leaves room for other requests, and ends with its connection", async () => {
    await using world = await KvWorld.make()
    const limit = maxWatches / httpUnits
    const waits = Promise.allSettled(range(limit).map(() => waitFor(world, "none")))
    await expect.poll(() => world.waiting.size).toBe(limit)
    expect((await waitFor(world, "none")).status).toBe(429)

    world.hold(() => true)
    const count = maxConnections - limit + 10
    const reads = Promise.all(range(count).map(() => world.http("GET", "/KV/key")))
    await expect.poll(() => world.held.length).toBe(count)
    world.release()
    expect(new Set((await reads).map(({ status }) => status))).toEqual(new Set([404]))

    world.revoke()
    await waits
    await expect.poll(() => world.waiting.size).toBe(0)
  })
})
