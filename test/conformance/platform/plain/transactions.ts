/** What transactions and listings must do on every engine and under `TestFunctions`. Each case has its own keys. */
import assert from "node:assert/strict"
import type { Kv } from "shoal/kv"

const range = (length: number): Array<number> => Array.from({ length }, (_, i) => i)
const names = ({ keys }: Kv.Page): Array<string> => keys.map(({ name }) => name)

export const cases: Readonly<Record<string, (kv: Kv.Transactional) => Promise<void>>> = {
  "a transaction sees its own writes, and applies them together": async (kv) => {
    await kv.put("own/gone", "old")
    await kv.put("own/count", "5", { metadata: "kept" })
    const seen = await kv.transaction(async (tx) => {
      tx.put("own/new", `{"a":"é"}`, { metadata: [1], expiration: 4e9 })
      tx.put("own/bytes", Uint8Array.of(0, 255))
      tx.delete("own/gone")
      tx.increment("own/count", 2)
      assert.equal(await kv.get("own/new"), null)
      return Promise.all([tx.get("own/new", "json"), tx.get("own/gone"), tx.get("own/count")])
    })

    assert.deepEqual(seen, [{ a: "é" }, null, "7"])
    assert.deepEqual([...new Uint8Array(await kv.get("own/bytes", "arrayBuffer") ?? [])], [0, 255])
    assert.deepEqual((await kv.list({ prefix: "own/" })).keys, [
      { name: "own/bytes" },
      { name: "own/count", metadata: "kept" },
      { name: "own/new", metadata: [1], expiration: 4e9 }
    ])
  },

  "a transaction that throws writes nothing, and cannot be used afterward": async (kv) => {
    const leaked: Array<Kv.Transaction> = []
    const failing = kv.transaction((tx) => {
      leaked.push(tx)
      tx.put("thrown/a", "1")
      throw new RangeError("sold out")
    })
    await assert.rejects(failing, RangeError)
    assert.throws(() => leaked[0]?.put("thrown/b", "1"), /has ended/)
    await assert.rejects(async () => leaked[0]?.get("thrown/a"), /has ended/)
    assert.deepEqual(names(await kv.list({ prefix: "thrown/" })), [])
  },

  "a transaction rejects an idempotency key instead of ignoring it": async (kv) => {
    const values = [(tx: Kv.Transaction) => tx.increment("options/n"), { idempotencyKey: "x" }]
    await assert.rejects(Reflect.apply(Reflect.get(kv, "transaction"), kv, values), { code: "invalid" })
    assert.equal(await kv.get("options/n"), null)
  },

  "a transaction fails rather than ignore an argument, or the writes after an unfinished read": async (kv) => {
    const call = (method: keyof Kv.Transaction, ...values: ReadonlyArray<unknown>) => (tx: Kv.Transaction): unknown =>
      Reflect.apply(Reflect.get(tx, method), tx, ["strict/b", ...values])
    const mistakes = [
      call("put", "", { keepTtl: 1 }),
      call("put", "", null, "NX"),
      call("put", "", new Date()),
      call("increment", 1, {}, { idempotencyKey: "x" }),
      call("delete", undefined, "strict/c"),
      call("get", { typ: "json" }),
      (tx: Kv.Transaction) => void tx.get("strict/b")
    ]
    for (const mistake of mistakes) {
      const failing = kv.transaction((tx) => {
        tx.put("strict/a", "")
        return mistake(tx)
      })
      await assert.rejects(failing, { code: "invalid" })
    }
    assert.deepEqual(names(await kv.list({ prefix: "strict/" })), [])
  },

  "a transaction rejects a generator, which it would never run": async (kv) => {
    const failing = kv.transaction(function*(tx) {
      yield tx.put("generator/a", "")
    })
    await assert.rejects(failing, { code: "invalid", message: /generator/ })
  },

  "a write that the store rejects undoes the rest of its commit": async (kv) => {
    await kv.put("undo/text", "tea")
    const failing = kv.transaction((tx) => {
      tx.put("undo/a", "1")
      tx.increment("undo/text")
    })
    await assert.rejects(failing, { code: "not-a-counter" })
    assert.deepEqual(names(await kv.list({ prefix: "undo/" })), ["undo/text"])
  },

  "a result or an error from a stale read is never returned": async (kv) => {
    for (const [key, throws] of [["stale/result", false], ["stale/error", true]] as const) {
      const result = await kv.transaction(async (tx) => {
        const value = await tx.get(key)
        if (value === null) await kv.put(key, "fresh")
        if (value === null && throws) throw new Error("missing")
        return value
      })
      assert.equal(result, "fresh")
    }
  },

  "concurrent transfers keep every audit balanced": async (kv) => {
    const accounts = range(3).map((i) => `bank/${i}`)
    const read = (tx: Kv.Transaction) => Promise.all(accounts.map(async (key) => Number(await tx.get(key) ?? 100)))
    const transfer = (i: number) =>
      kv.transaction(async (tx) => {
        const [first = 0, second = 0, third = 0] = await read(tx)
        tx.put("bank/0", String(first - i))
        tx.put(`bank/${1 + i % 2}`, String((i % 2 === 0 ? second : third) + i))
        return first + second + third
      })

    assert.deepEqual(new Set(await Promise.all(range(20).map(transfer))), new Set([300]))
    assert.deepEqual(await kv.transaction(read), [-90, 190, 200])
  },

  "two transactions cannot each rely on the key that the other writes": async (kv) => {
    const leave = (own: string, other: string) =>
      kv.transaction(async (tx) => await tx.get(`skew/${other}`) === null && tx.put(`skew/${own}`, "off"))
    await Promise.all([leave("a", "b"), leave("b", "a")])
    assert.equal(names(await kv.list({ prefix: "skew/" })).length, 1)
  },

  "a transaction past a limit fails with its name, even if it catches the error": async (kv) => {
    const large = "x".repeat(65_536)
    const excesses: ReadonlyArray<readonly [RegExp, (tx: Kv.Transaction) => unknown]> = [
      [/1000 reads/, (tx) => Promise.all(range(1001).map((i) => tx.get(`limit/${i}`)))],
      [/1000 writes/, (tx) => range(1000).map((i) => tx.delete(`limit/${i}`))],
      [/a value .* 65536/, (tx) => tx.put("limit/large", `${large}x`)],
      [/keys and new values .* 1048576/, (tx) => range(16).map((i) => tx.put(`limit/${i}`, large))]
    ]
    for (const [message, exceed] of excesses) {
      const failing = kv.transaction(async (tx) => {
        tx.put("limit/first", "")
        await Promise.allSettled([(async () => exceed(tx))()])
      })
      await assert.rejects(failing, { code: "too-large", message })
    }
    assert.deepEqual(names(await kv.list({ prefix: "limit/" })), [])

    await kv.transaction((tx) => range(1000).map((i) => tx.put(`limit/${i}`, "x".repeat(1000))))
    assert.equal(names(await kv.list({ prefix: "limit/" })).length, 1000)
  },

  "a listing runs in either direction, from any key": async (kv) => {
    await kv.transaction((tx) =>
      ["order", "order/a", "order/b", "order/é", "order/😀", "order0"].map((key) => tx.put(key, ""))
    )
    const list = (options: Kv.ListOptions) => kv.list({ prefix: "order/", ...options })

    const first = await list({ reverse: true, limit: 3 })
    assert.deepEqual(names(first), ["order/😀", "order/é", "order/b"])
    assert.deepEqual(names(await list({ reverse: true, cursor: first.cursor })), ["order/a"])
    assert.deepEqual(names(await list({ after: "order/bb" })), ["order/é", "order/😀"])
    assert.deepEqual(names(await list({ after: "order/b", reverse: true })), ["order/a"])
    assert.deepEqual(names(await list({ after: "z", reverse: true, limit: 1 })), ["order/😀"])
    assert.deepEqual(names(await list({ after: "a", reverse: true })), [])
  },

  "a listing with values ends its pages at their size, and skips no key": async (kv) => {
    const sizes = [10, 60_000, 60_000, 60_000, 60_000, 60_000, 60_000, 300_000, 0]
    for (const [i, size] of sizes.entries()) await kv.put(`values/${i}`, JSON.stringify("x".repeat(size)))

    const pages: Array<Array<number>> = []
    for (let cursor: string | undefined = ""; cursor !== undefined;) {
      const page: Kv.Page = await kv.list({ prefix: "values/", values: "json", cursor })
      pages.push(page.keys.map(({ value }) => String(value).length))
      cursor = page.cursor
    }
    assert.deepEqual(pages, [sizes.slice(0, 6), sizes.slice(6, 8), [0]])
  }
}
