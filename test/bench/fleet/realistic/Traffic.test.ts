import { hash } from "node:crypto"
import { describe, expect, it } from "vitest"
import { type Call, checkOrders, Traffic } from "./Traffic.ts"

/** Calls one function, which responds with `body`, after a rotation from `old` to `new`. */
const problemOf = async (body: { name: string; key: string; value: string }, isRevoked = false) => {
  const reply = { status: 200, headers: {}, ms: 1, body: JSON.stringify({ ...body, key: hash("sha256", body.key) }) }
  const member = { name: "shop", kind: "hono", intervalMs: 1000, hasSecret: true } as const
  const traffic = new Traffic({ call: async (name) => ({ ...reply, name }) }, [member])
  traffic.acceptKey("old")
  traffic.acceptKey("new")
  if (isRevoked) traffic.revokeOldKeys()
  await traffic.callAll()
  return (await traffic.take())[0]?.problem
}

describe("the realistic scenario's checks", () => {
  const right = { name: "shop", key: "old", value: "item 0" }

  it("catch a response from another function or for another call", async () => {
    expect(await problemOf(right)).toBeUndefined()
    expect(await problemOf({ ...right, name: "bank" })).toBeDefined()
    expect(await problemOf({ ...right, value: "item 1" })).toBeDefined()
  })

  it("catch the old key once it is revoked", async () => {
    expect(await problemOf(right, true)).toBe("used a revoked key")
    expect(await problemOf({ ...right, key: "new" }, true)).toBeUndefined()
  })

  it("catch a POST that was lost or repeated", () => {
    const calls = [1, 2, 3].map((order): Call => ({
      name: "shop",
      order,
      sentAt: 0,
      endedAt: 0,
      hasWaited: false,
      problem: undefined
    }))
    expect(checkOrders(calls, [1, 3, 3]).map(({ problem }) => problem))
      .toEqual([undefined, "a POST ran 0 times", "a POST ran 2 times"])
  })
})
