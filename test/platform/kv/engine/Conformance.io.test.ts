/** Both engines of the key-value store give the same results. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import { setTimeout as sleep } from "node:timers/promises"
import { maxValueBytes } from "../../../../src/contract/protocol/KvLink.ts"
import * as Paths from "../../../../src/platform/kv/Paths.ts"
import type { Run } from "../../../../src/sdk/kv/Client.ts"
import * as Commits from "../../../../src/sdk/kv/Commits.ts"
import * as NodeBinding from "../../../../src/sdk/kv/NodeBinding.ts"
import { fingerprint } from "../../../../src/sdk/kv/Operations.ts"
import { cases } from "../../../conformance/platform/plain/cases.ts"
import { LocalPostgres } from "../../jobs/store/LocalPostgres.ts"
import * as KvNode from "./KvNode.ts"

const missing = { _tag: "Missing" }
const failed = { reason: "condition-failed" }
const random = (size: number) => randomBytes(size).toString("latin1")
const postgres = new LocalPostgres()
beforeAll(() => postgres.start())
afterAll(() => postgres.remove())

describe.each(["embedded", "postgres"])("the %s engine", (name) => {
  let node: KvNode.KvNode
  beforeAll(async () => {
    node = await KvNode.start()
    expect(await node.move(name === "postgres" ? postgres.url : name)).toMatchObject({ name, failure: null })
  })
  afterAll(() => node[Symbol.asyncDispose]())
  const usage = async (namespace: string) => (await node.run(node.kv.namespaces)).find((_) => _.namespace === namespace)

  it("stores any bytes with their metadata and lifetime", async () => {
    const { get, put, remove } = node.in("values")
    const attributes = { metadata: JSON.stringify({ a: "\0é'" }), expiresAt: 4_000_000_000_123 }
    for (const value of [0, 1, 65_536, 65_537, 1_200_000, 3].map(random)) {
      await put("key", value, attributes)
      expect(await get("key")).toMatchObject({ value, ...attributes })
    }
    await put("key", "plain")
    expect(await get("key")).toMatchObject({ metadata: undefined, expiresAt: undefined })
    expect(await usage("values")).toMatchObject({ keys: 1, bytes: 79 })
    await remove("key")
    expect([await get("key"), await usage("values")]).toEqual([missing, undefined])
  })

  it("lists any keys in the order of their bytes", async () => {
    const { list, put, scan } = node.in("keys")
    const keys = ["\0", "\x01\x02", " ", "%", "'", "<b>", "B", "\\x", "a", "a\0b", "a_", "é", "\ufeffa", "\uffff", "😀"]
    await Promise.all([...keys.toReversed().map((key) => put(key, "")), node.in("keys-2").put("a", "")])
    expect(await list("", 15)).toEqual({ _tag: "Page", keys: keys.map((key) => ({ key })) })
    expect(await list("%")).toEqual({ _tag: "Page", keys: [{ key: "%" }] })
    expect(await list("a", 2)).toEqual({ _tag: "Page", keys: [{ key: "a" }, { key: "a\0b" }], next: "a\0b" })
    expect(await list("a", 2, "a\0b")).toEqual({ _tag: "Page", keys: [{ key: "a_" }] })
    expect((await scan()).map(({ key }) => key)).toEqual(keys)
    expect([await usage("keys"), await usage("keys-2")]).toMatchObject([{ keys: 15 }, { keys: 1 }])
  })

  const bindingOf = (namespace: string) => {
    const run: Run = async (head, value) => {
      const whole = head._tag === "Get" ? { ...head, maxBytes: maxValueBytes } : head
      const operation = Commits.assemble(whole, value, Date.now)
      return operation._tag === "Failure" ? operation : node.call(operation)
    }
    return NodeBinding.make(namespace, {
      run,
      awaitChange: (request, done) => node.kv.awaitChange({ _tag: "Await", namespace, ...request }, done)
    })
  }

  it.each(Object.entries(cases))("%s", (_, run) => run(bindingOf("bank")))

  it("keeps a watch through a move to the other engine and back", async () => {
    const kv = bindingOf("moved")
    const seen: Array<string | null> = []
    const watching = (async () => {
      for await (const value of kv.watch("key")) if (seen.push(value) && value === "last") break
    })()
    const other = new LocalPostgres()
    await other.start()
    try {
      for (
        const [value, to] of name === "postgres"
          ? [["a", "embedded"], ["last", postgres.url]]
          : [["a", other.url], ["last", name]]
      ) {
        expect(await node.move(String(to))).toMatchObject({ failure: null })
        await kv.put("key", String(value))
        await expect.poll(() => seen.at(-1)).toBe(value)
      }
    } finally {
      await other.remove()
    }
    await watching
    expect(seen.filter((value, at) => value !== seen[at - 1])).toEqual([null, "a", "last"])
  })

  it("applies no part of a commit that exceeds its namespace's limit", async () => {
    const value = new Uint8Array(600)
    const commit = (...keys: ReadonlyArray<string>) =>
      node.call({
        _tag: "Commit",
        namespace: "tight",
        checks: [],
        writes: keys.map((key) => ({ _tag: "Put", namespace: "tight", key, value }))
      })
    await node.in(Paths.limits).put("tight", "", { metadata: "1000" })
    expect(await commit("a", "b")).toMatchObject({ reason: "full" })
    expect(await usage("tight")).toBeUndefined()
    expect(await commit("b")).toMatchObject({ _tag: "Written" })
    await node.in(Paths.limits).remove("tight")
  })

  it("reads consistently", async () => {
    const { put } = node.in("confirmed")
    const target = { namespace: "confirmed" }
    for (const value of ["small", random(70_000)]) {
      const written = await put("key", value)
      expect(await node.run(node.kv.run({ _tag: "Get", key: "key", ...target })))
        .toMatchObject({ ...written, _tag: "Found" })
    }

    const page = await node.run(node.kv.run({ _tag: "List", prefix: "", limit: 9, ...target }))
    expect(page).toEqual({ _tag: "Page", keys: [{ key: "key" }] })
  })

  it("lets one of several conditional writes win, and never repeats a version", async () => {
    const { get, put, remove } = node.in("conditions")
    const results = await Promise.all(["a", "b", "c"].map((value) => put("key", value, { ifVersion: null })))
    const versions = results.flatMap((result) => result._tag === "Written" ? result.version : [])
    expect(versions).toHaveLength(1)
    const [ifVersion] = versions
    expect(await get("key")).toMatchObject({ version: ifVersion })
    expect(await remove("key", { ifVersion })).toMatchObject({ _tag: "Written" })
    await put("key", "a")
    expect([await put("key", "b", { ifVersion }), await remove("key", { ifVersion })]).toMatchObject([failed, failed])
  })

  it("counts each increment once", async () => {
    const { get, increment, put } = node.in("counters")
    const key = random(256)
    await Promise.all(Array.from({ length: 1200 }, (_, i) => increment(key, { idempotencyKey: `${i % 700}` })))
    expect(await get(key)).toMatchObject({ value: "700" })
    await put("text", "1.5")
    expect(await increment("text")).toMatchObject({ reason: "not-a-counter" })
  })

  it("keeps a namespace and its receipts within its limit, and leaves the others alone", async () => {
    const { increment, put, remove } = node.in("limited")
    await node.in(Paths.limits).put("limited", "", { metadata: "10000" })
    await put("page", random(4000))
    const results = await Promise.all(Array.from({ length: 100 }, (_, i) => increment("n", { idempotencyKey: `${i}` })))
    expect(results.filter(({ _tag }) => _tag === "Written").length).toBeGreaterThan(20)
    expect((await usage("limited"))?.bytes).toSatisfy((bytes: number) => bytes > 9700 && bytes <= 10_000)

    expect(await put("more", random(300))).toMatchObject({ reason: "full" })
    expect(await increment("n", { idempotencyKey: "0" })).toMatchObject({ count: 1 })
    expect(await node.in("unlimited").put("more", random(20_000))).toMatchObject({ _tag: "Written" })
    await remove("page", { idempotencyKey: "last" })
    expect(await put("more", random(300))).toMatchObject({ _tag: "Written" })
    await Promise.all([remove("more"), remove("n")])
    expect(await usage("limited")).toSatisfy(({ bytes, keys }) => keys === 0 && bytes > 5000)
  })

  it("hides expired keys, and sweeps them", async () => {
    const { get, increment, list, put, scan } = node.in("lifetimes")
    await put("past", "7", { expiresAt: 1 })
    expect([await get("past"), await list(""), await scan()]).toEqual([missing, { _tag: "Page", keys: [] }, []])
    expect(await increment("past", { ttlMs: 200 })).toMatchObject({ count: 1 })
    await expect.poll(() => usage("lifetimes")).toBeUndefined()
  })

  it("accepts another version only if it has the expected content", async () => {
    const { put } = node.in("contents")
    const condition = { ifVersion: "old.1", orContent: fingerprint(Buffer.from("a"), "1") }
    for (const [value, metadata] of [["a", "2"], ["b", "1"], ["a", "1"]] as const) {
      expect(await put("key", "c", condition)).toMatchObject(failed)
      await put("key", value, { metadata })
    }
    expect(await put("key", "c", condition)).toMatchObject({ _tag: "Written" })
  })

  it("keeps and renews a lifetime, and revives no key", async () => {
    const { get, put, remove, touch } = node.in("renewals")
    await put("key", "a", { expiresAt: 4e12, keepsLifetime: true })
    await put("key", "b", { expiresAt: 5e12, keepsLifetime: true, metadata: "1" })
    expect(await touch("key", { expiresAt: 5e12, ifVersion: "old.1" })).toMatchObject(failed)
    expect(await get("key")).toMatchObject({ value: "b", expiresAt: 4e12 })

    const touched = await touch("key", { expiresAt: 6e12 })
    expect(await get("key")).toMatchObject({ ...touched, _tag: "Found", value: "b", metadata: "1", expiresAt: 6e12 })
    await put("key", random(70_000), { keepsLifetime: true })
    expect([await touch("key", { ttlMs: 1 }), await get("key")]).toMatchObject([
      { reason: "too-large" },
      { expiresAt: 6e12 }
    ])

    await Promise.all([remove("key"), put("past", "", { expiresAt: 1 })])
    for (const key of ["key", "past"]) {
      expect([await touch(key, { ttlMs: 60_000 }), await get(key)]).toEqual([missing, missing])
    }
  })

  it("scans a namespace as it was when the scan began", async () => {
    const { put, remove, scan } = node.in("snapshot")
    const entries = Array.from(
      { length: 2500 },
      (_, i) => ({ key: `${1000 + i}`, value: random(i > 2495 ? 600_000 : 9) })
    )
    await Promise.all(entries.map(({ key, value }) => put(key, value)))
    const changeAll = async () => {
      await Promise.all(entries.map(({ key }, i) => i % 3 === 0 ? remove(key) : put(i % 3 === 1 ? key : `${key}+`, "")))
      await Promise.all(entries.slice(-30).map(({ key }) => put(key, "again")))
      // A holder frees replaced values after six seconds.
      if (name === "embedded") await sleep(7500)
    }
    expect(await scan(changeAll)).toEqual(entries)
    expect(await scan()).toHaveLength((await usage("snapshot"))?.keys ?? 0)
  })
})
