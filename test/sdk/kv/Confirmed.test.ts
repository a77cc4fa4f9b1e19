import { describe, expect, it } from "@effect/vitest"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import * as Commits from "../../../src/sdk/kv/Commits.ts"
import type { Transaction } from "../../../src/sdk/kv/Namespace.ts"
import * as TestBinding from "./TestBinding.ts"

/** A store of versioned values that counts its reads. */
const start = () => {
  const rows = new Map<string, { readonly value: Uint8Array; readonly version: string }>()
  const state = { now: 0, reads: 0, commits: 0 }
  const run: Run = async (head, value) => {
    const operation = Commits.assemble(head, value, () => state.now)
    if (operation._tag === "Get") {
      state.reads++
      const row = rows.get(operation.key)
      return row === undefined ? { _tag: "Missing" } : { _tag: "Found", ...row }
    }
    if (operation._tag !== "Commit") throw new Error(`unexpected ${operation._tag}`)

    const version = `v${++state.commits}`
    const check = operation.checks.findIndex((each) => each.version !== (rows.get(each.key)?.version ?? null))
    if (check >= 0) return { _tag: "Failure", reason: "condition-failed", message: "", check }
    for (const write of operation.writes) {
      if (write._tag === "Delete") rows.delete(write.key)
      else rows.set(write.key, { value: write._tag === "Put" ? write.value : Buffer.from("incremented"), version })
    }
    return { _tag: "Written", version }
  }
  const connect = () => TestBinding.make("KV", run, () => state.now)
  return { state, kv: connect(), other: connect() }
}

const append = (text: string, cacheTtl?: number) => async (tx: Transaction) => {
  const next = (await tx.get<"text">("key", { cacheTtl }) ?? "") + text
  tx.put("key", next)
  return next
}

describe("cacheTtl in a transaction", () => {
  it("skips the read of a value that the instance has committed within that time", async () => {
    const { kv, state } = start()
    await kv.transaction(append("a", 60))
    expect([await kv.transaction(append("b", 60)), state.reads]).toEqual(["ab", 1])
    expect([await kv.transaction(append("c")), state.reads]).toEqual(["abc", 2])

    state.now += 61_000
    expect([await kv.transaction(append("d", 60)), state.reads]).toEqual(["abcd", 3])
  })

  it("runs again if another instance has written the key", async () => {
    const { kv, other } = start()
    await kv.transaction(append("a", 60))
    await other.transaction(append("b"))
    expect(await kv.transaction(append("c", 60))).toBe("abc")

    await other.transaction((tx) => tx.delete("key"))
    expect(await kv.transaction((tx) => tx.get("key", { cacheTtl: 60 }))).toBe(null)
  })

  it.each<[string, (tx: Transaction) => unknown, string]>([
    ["a transaction that threw", (tx) => [tx.put("key", "wrong"), JSON.parse("")], "1!"],
    ["an increment", (tx) => tx.increment("key"), "incremented!"],
    ["a deletion", (tx) => tx.delete("key"), "!"]
  ])("has the stored value after %s", async (_, change, expected) => {
    const { kv } = start()
    await kv.transaction(append("1", 60))
    await Promise.allSettled([kv.transaction((tx) => tx.get("key").then(() => change(tx)))])
    expect(await kv.transaction(append("!", 60))).toBe(expected)
  })
})

it("hands a busy key's value from one turn to the next", async () => {
  const { kv, state } = start()
  const results = await Promise.all(Array.from({ length: 20 }, () => kv.transaction(append("x"))))

  expect(new Set(results).size).toBe(20)
  // Each reads once before it finds that the key is busy, and so do the first two turns.
  expect(state.reads).toBeLessThanOrEqual(22)
})
