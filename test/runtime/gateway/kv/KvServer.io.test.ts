import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import * as Net from "node:net"
import { failure, maxValueBytes } from "../../../../src/contract/protocol/KvLink.ts"
import { maxOperations, transferMs } from "../../../../src/runtime/gateway/kv/KvSession.ts"
import { Client, makeShared } from "../../../../src/sdk/kv/Client.ts"
import * as Kv from "../../../../src/sdk/kv/Kv.ts"
import * as KvStore from "../../../../src/sdk/kv/KvStore.ts"
import * as Wire from "../../../../src/sdk/kv/Wire.ts"
import * as TestBinding from "../../../sdk/kv/TestBinding.ts"
import * as KvWorld from "./KvWorld.ts"

const times = <A>(length: number, make: (index: number) => Promise<A>) =>
  Promise.all(Array.from({ length }, (_, index) => make(index)))
const codeOf = (promise: Promise<unknown>) => promise.then(() => "none", ({ code }: Kv.KvError) => code)
const largest = new Uint8Array(maxValueBytes).fill(7)
const upgrade = `GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: ${Wire.protocol}`
const frame = (fields: object, value = Wire.noValue) =>
  Buffer.concat(Wire.encode([{ id: 1, head: JSON.stringify({ namespace: "KV", key: "a", ...fields }), value }]))

/** Sends a request, and pauses after the first bytes of the response. */
const begin = async ({ token, url }: { token: string; url: URL }, head: string, rest = Wire.noValue) => {
  const socket = Net.connect(Number(url.port), url.hostname)
  socket.write(Buffer.concat([Buffer.from(`${head}\r\nHost: kv\r\nAuthorization: Bearer ${token}\r\n\r\n`), rest]))
  const [first] = await once(socket, "data")
  return { socket: socket.pause(), first: String(first) }
}

describe("a binding", () => {
  it("reads the local copy only if it is asked to, like the HTTP API", async () => {
    await using world = await KvWorld.make()
    const { http, kv, seen } = world
    await kv.get("a")
    await kv.get("a", { consistent: false })
    for (const path of ["/KV/a", "/KV/a?consistent=false", "/KV", "/KV?consistent=false"]) await http("GET", path)
    expect(seen.map((read) => "allowsStale" in read && read.allowsStale === true))
      .toEqual([false, true, false, true, false, true])
  })

  it("commits unless its function forbids transactions", async () => {
    await using world = await KvWorld.make()
    const { http, kv } = await world.instance("plain", { KV: true }, false)
    expect(await codeOf(kv.transaction((tx) => tx.put("a", "")))).toBe("invalid")
    expect((await http("POST", "/KV", JSON.stringify({ writes: [{ op: "delete", key: "a" }] }))).status).toBe(400)
    expect(world.seen).toEqual([])

    await world.kv.transaction((tx) => tx.put("a", ""))
    expect(world.seen).toMatchObject([{ _tag: "Commit" }])
  })

  it("shares any Unicode with the HTTP API", async () => {
    await using world = await KvWorld.make()
    const { http, kv } = world
    const keys = ["\0", "\uFEFFa", "a/../b", "/", "...", "%2F%", "a b+c?d#e", "\r\n", "😀".repeat(128), "__proto__"]
    for (const key of keys) {
      const metadata = { key, odd: "\ud800\x7f" }
      await kv.put(key, key, { metadata })
      const path = `/KV/${encodeURIComponent(key)}`
      const read = await http("GET", path)
      const headers = { "x-metadata": read.headers.get("x-metadata"), "if-match": read.headers.get("etag") }
      expect((await http("PUT", path, await read.arrayBuffer(), headers)).status).toBe(204)
      expect(await kv.getWithMetadata(key)).toMatchObject({ value: key, metadata })
    }
    let cursor: string | undefined
    for (const name of keys.toSorted()) {
      const page = await kv.list({ limit: 1, cursor })
      expect(page.keys).toMatchObject([{ name }])
      cursor = page.cursor
    }
  })

  it("rejects bad input before it reaches the store", async () => {
    await using world = await KvWorld.make()
    const { kv } = world
    const endless = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(2 ** 20)) })
    const calls = {
      invalid: [
        ...["", ".", "\ud800"].map((key) => kv.get(key)),
        ...[0, -1, NaN, Infinity].map((expirationTtl) => kv.put("a", "", { expirationTtl })),
        ...[1, 2e12].map((expiration) => kv.put("a", "", { expiration })),
        ...[0.5, NaN, 2 ** 53].map((by) => kv.increment("a", by)),
        kv.put("a", "", { metadata: 1n }),
        kv.put("a", "", { ifVersion: "" }),
        kv.list({ cursor: "?" })
      ].map(codeOf),
      "too-large": [
        kv.get("é".repeat(257)),
        kv.put("a", new Uint8Array(maxValueBytes + 1)),
        kv.put("a", endless),
        kv.put("a", "", { metadata: "x".repeat(1023) }),
        kv.delete("a", { idempotencyKey: "x".repeat(257) })
      ].map(codeOf)
    }
    for (const [code, own] of Object.entries(calls)) expect(await Promise.all(own)).toEqual(own.map(() => code))
    expect(world.seen).toEqual([])
  })

  it("throws when a condition fails, and sends the bytes as they were at the call", async () => {
    await using world = await KvWorld.make()
    const bytes = Buffer.from("one")
    const put = world.kv.put("a", bytes, { ifVersion: null })
    bytes.fill(0)
    await put
    await expect(world.kv.put("a", "two", { ifVersion: null })).rejects
      .toMatchObject({ code: "condition-failed", retryable: false })
    expect(await world.kv.get("a")).toBe("one")
    expect(world.seen[0]).toHaveProperty("value.buffer.byteLength", 3)
  })

  it("reaches only its own namespaces, and only until it is revoked", async () => {
    await using world = await KvWorld.make()
    const blog = await world.instance("blog", { KV: true, BOTH: "logins" })
    await world.kv.put("a", "private")
    for (const name of ["shop/KV", "logins", "constructor"]) {
      expect(await codeOf(Kv.open(name, blog.env).put("a", "x".repeat(100_000)))).toBe("unbound")
    }
    expect([await blog.kv.get("a"), await Kv.open("BOTH", blog.env).get("a")]).toEqual([null, null])
    expect(world.seen.map(({ namespace }) => namespace)).toEqual(["shop/KV", "blog/KV", "logins"])
    blog.revoke()
    await expect.poll(() => codeOf(blog.kv.get("a"))).toBe("unauthorized")
    expect((await blog.http("GET", "/KV/a")).status).toBe(401)
    expect(await codeOf(Kv.open("KV", {}).get("a"))).toBe("unbound")
  })

  it("queues a flood of writes, which delays neither reads nor other functions", async () => {
    await using world = await KvWorld.make()
    const instances = [world, await world.instance("shop")]
    world.hold(({ _tag }) => _tag === "Put")
    const flood = Promise.all(instances.map(({ kv }) => times(10_000, (index) => kv.put(`k${index}`, "v"))))
    await expect.poll(() => world.held.length).toBe(maxOperations)
    expect([await world.kv.get("a"), await (await world.instance("blog")).kv.increment("n")]).toEqual([null, 1])
    expect(world.held.length).toBe(maxOperations)
    world.release()
    await flood
    expect(world.seen.length).toBe(20_002)
  })

  it("fails a backlog at once if the store is unavailable, and never repeats a write", async () => {
    await using world = await KvWorld.make()
    for (const fail of [() => world.release(failure("unavailable", "no holder")), world.revoke]) {
      world.hold(() => true)
      const flood = times(1000, () => codeOf(world.kv.increment("n")))
      await expect.poll(() => world.held.length).toBe(maxOperations)
      fail()
      expect(new Set(await flood)).toEqual(new Set(["unavailable"]))
      expect(world.seen.splice(0).length).toBe(maxOperations)
    }
  })

  it("moves two of the largest values at a time, beside small ones", async () => {
    await using world = await KvWorld.make()
    const all = await times(3, (index) => world.instance(`f${index}`))
    const write = (kv: Kv.Namespace) => kv.put("big", largest)
    const read = async (kv: Kv.Namespace) =>
      expect(Buffer.from(await kv.get("big", "arrayBuffer") ?? new ArrayBuffer(0)).equals(largest)).toBe(true)
    for (const move of [write, read]) {
      world.hold((each) => each._tag === "Put" || (each._tag === "Get" && each.maxBytes === maxValueBytes))
      const moved = Promise.all([...all, ...all].map(({ kv }) => move(kv)))
      await expect.poll(() => world.held.length).toBe(2)
      for (const { kv } of all) expect(String(await kv.increment("n"))).toBe(await kv.get("n"))
      expect(world.held.length).toBe(2)
      world.release()
      await moved
    }
  })

  it("backs an atomic KeyValueStore", async () => {
    await using world = await KvWorld.make()
    const store = KvStore.make(world.kv)
    await times(1500, (index) => Effect.runPromise(store.set(`k${index}`, "")))
    await times(10, () => Effect.runPromise(store.modify("k0", (text) => `${text}x`)))
    const steps = Effect.all([store.get("k0"), store.size, store.clear, store.size, store.getUint8Array("k0")])
    expect(await Effect.runPromise(steps)).toEqual(["x".repeat(10), 1500, undefined, 0, undefined])
  })
})

describe("a stalled client", () => {
  const put = `PUT /KV/a HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: ${maxValueBytes}`
  const stalls = [
    ["an HTTP upload", put, Wire.noValue],
    ["an HTTP download", "GET /KV/a HTTP/1.1", Wire.noValue],
    ["a binding's upload", upgrade, frame({ _tag: "Put" }, largest).subarray(0, 1000)],
    ["a binding's download", upgrade, frame({ _tag: "Get", maxBytes: maxValueBytes })]
  ] as const

  it.for(stalls)("loses the budget of %s when it times out or disconnects", async ([, head, rest]) => {
    await using world = await KvWorld.make()
    await world.kv.put("a", largest)
    for (const end of [() => world.clock.advance(transferMs), (socket: Net.Socket) => socket.destroy()]) {
      const { socket } = await begin(world, head, rest)
      const waiting = world.kv.put("b", "x".repeat(100_000))
      await (await world.instance("blog")).kv.put("a", largest)
      expect(await world.kv.get("b")).toBeNull()
      await end(socket)
      await waiting
      await world.kv.delete("b")
      socket.destroy()
    }
  })

  it("abandons its operations when it goes away", async () => {
    await using world = await KvWorld.make()
    await world.kv.put("done", "")
    world.hold(() => true)
    const calls = Promise.allSettled([world.kv.put("a", ""), world.http("PUT", "/KV/b", "")])
    await expect.poll(() => world.held).toHaveLength(2)
    world.revoke()
    await calls
    await expect.poll(() => world.abandoned).toHaveLength(2)
  })

  it("is disconnected after a malformed frame", async () => {
    await using world = await KvWorld.make()
    const { socket } = await begin(world, upgrade)
    socket.resume().write(Buffer.alloc(12, 255))
    await once(socket, "close")
    expect(world.logs).toMatchObject([{ fields: { function: "shop", reason: "a frame was malformed" } }])
  })
})

describe("the HTTP API", () => {
  it("counts, lists, deletes and accepts chunks", async () => {
    await using world = await KvWorld.make()
    const { http } = world
    const counted = await http("POST", "/KV/a/n?increment=-2&expirationTtl=1", null, { "idempotency-key": "once" })
    expect(await counted.json()).toBe(-2)
    expect(world.seen).toMatchObject([{ key: "a/n", ttlMs: 1000, idempotencyKey: "once" }])
    await http("PUT", "/KV/b", new Blob(["chunked"]).stream())
    expect(await world.kv.get("b")).toBe("chunked")
    expect(await (await http("GET", "/KV?prefix=a")).json()).toEqual({ keys: [{ name: "a/n" }], list_complete: true })
    expect([(await http("DELETE", "/KV/b")).status, (await http("GET", "/KV/b")).status]).toEqual([204, 404])
    const { first } = await begin(world, "GET /KV/a/n HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c")
    expect(first).toMatch(/^HTTP\/1.1 200/)
  })

  it("keeps a lifetime under a second, and the digits of metadata in a listing", async () => {
    await using world = await KvWorld.make()
    await world.http("PUT", "/KV/a?expirationTtl=0.5", "", { "x-metadata": "[9007199254740993]" })
    expect(world.seen).toMatchObject([{ ttlMs: 500 }])
    expect(await (await world.http("GET", "/KV")).text()).toContain(`"metadata":[9007199254740993]`)
  })

  it("rejects bad requests, and changes nothing", async () => {
    await using world = await KvWorld.make()
    await world.kv.put("a", "kept")
    for (
      const [status, path, headers] of [
        [400, "/KV", {}],
        [400, "/KV/%ff", {}],
        [400, "/KV/a?ttl=5", {}],
        [400, "/KV/a?expirationTtl=", {}],
        [400, "/KV/a", { "x-metadata": "{" }],
        [400, "/KV/a", { "if-match": "" }],
        [400, "/KV/a", { "if-none-match": `"v.0"` }],
        [401, "/KV/a", { authorization: "" }],
        [403, "/OTHER/a", {}],
        [412, "/KV/a", { "if-none-match": "*" }]
      ] as const
    ) expect((await world.http("PUT", path, "new", headers)).status, path).toBe(status)
    expect((await world.http("PUT", "/KV/a", new Blob([largest, "x"]).stream())).status).toBe(413)
    const { first } = await begin(world, `PUT /KV/a HTTP/1.1\r\nContent-Length: ${maxValueBytes + 1}`)
    expect(first).toMatch(/^HTTP\/1.1 413/)
    expect(await world.kv.get("a")).toBe("kept")
  })
})

describe("a shared connection", () => {
  const openGroup = (world: Awaited<ReturnType<typeof KvWorld.make>>) => {
    const shared = makeShared()
    return async (...values: Parameters<typeof world.instance>) => {
      const pass = await world.instance(...values)
      const client = new Client(pass, shared)
      return { ...pass, client, kv: TestBinding.make("KV", client.run) }
    }
  }

  it("gives each member only its own namespaces, and outlives the one that opened it", async () => {
    await using world = await KvWorld.make()
    const join = openGroup(world)
    const [a, b] = [await join("a", { KV: true, EXTRA: true }), await join("b")]
    await Promise.all([a.kv.put("key", "a"), b.kv.put("key", "b")])
    expect(await Promise.all([a.kv.get("key"), b.kv.get("key")])).toEqual(["a", "b"])
    for (const name of ["EXTRA", "a/KV"]) {
      expect(await codeOf(TestBinding.make(name, b.client.run).get("key"))).toBe("unbound")
    }

    world.hold(() => true)
    const pending = b.kv.get("key")
    await expect.poll(() => world.held.length).toBe(1)
    a.revoke()
    expect(await codeOf(a.kv.get("key"))).toBe("unauthorized")
    world.release()
    expect(await pending).toBe("b")
  })

  it("serves a neighbor beside a flood and a large value", async () => {
    await using world = await KvWorld.make()
    const join = openGroup(world)
    const [first, second, neighbor] = [await join("a"), await join("a"), await join("b")]
    world.hold(({ namespace }) => namespace === "a/KV")
    const floods = Promise.all([first, second].map(({ kv }, at) => times(1000, () => kv.increment(`n${at}`))))
    const large = first.kv.put("large", largest)
    await expect.poll(() => world.held.length).toBe(maxOperations + 1)
    expect([await neighbor.kv.increment("n"), await neighbor.kv.get("n")]).toEqual([1, "1"])

    world.release()
    await large
    for (const counts of await floods) expect(counts).toEqual(Array.from({ length: 1000 }, (_, at) => at + 1))
  })

  it("neither resumes an unloaded member nor sends its backlog", async () => {
    await using world = await KvWorld.make()
    const join = openGroup(world)
    const [a, b] = [await join("a"), await join("b")]
    let settled = 0
    world.hold(() => true)
    void times(1000, () => a.kv.increment("n").finally(() => settled++))
    await expect.poll(() => world.held.length).toBe(maxOperations)
    expect([a.client.isBusy, b.client.isBusy]).toEqual([true, false])

    a.client.close()
    world.release()
    for (const count of [1, 2]) expect(await b.kv.increment("n")).toBe(count)
    expect([settled, world.seen.length]).toEqual([0, maxOperations + 2])
  })
})
