import { expect, it } from "@effect/vitest"
import { TestFunctions } from "shoal/testing"

const ada = crypto.randomUUID()

const open = async () => {
  const options = { bundle: true, silent: true, env: { WEBHOOK_SECRET: "test" } }
  const functions = await TestFunctions.start(import.meta.dirname, options)
  const post = (path: string, body: object, secret = "test") => {
    const headers = { "content-type": "application/json", secret }
    return functions.fetch(`tickets/${path}`, { method: "POST", headers, body: JSON.stringify(body) })
  }
  await post("users", { id: ada, email: "ada@example.com" })

  const orders = async (): Promise<Array<{ id: string; seats: Array<number>; state: string }>> =>
    (await functions.fetch("tickets/orders", { headers: { user: ada } })).json() as never
  return {
    ...functions,
    post,
    orders,
    order: async (seats: Array<number>, id: string = crypto.randomUUID()) => {
      await post("orders", { id, user: ada, seats })
      await functions.advance("1 second")
      return id
    },
    states: async () => (await orders()).map(({ state }) => state),
    taken: async () => await functions.kv("SHOP").get<Array<number>>("hall/main", "json") ?? [],
    sent: () => [...new Set(functions.logs().flatMap(({ text }) => /(remind|refund) [\w-]+/.exec(text)?.[0] ?? []))]
  }
}

it("gives an address to one user", async () => {
  await using shop = await open()
  const users = ["bob@example.com", "Bob@example.com"].map((email) => ({ id: crypto.randomUUID(), email }))
  const responses = await Promise.all(users.map((user) => shop.post("users", user)))
  expect(responses.map(({ status }) => status).sort((a, b) => a - b)).toEqual([204, 409])
})

it("sells all of an order's seats or none, and lists the newest order first", async () => {
  await using shop = await open()
  await Promise.all([shop.order([1, 2]), shop.order([2, 3])])
  await shop.order([9])

  expect((await shop.orders())[0]).toEqual({ id: expect.any(String), seats: [9], state: "held" })
  expect((await shop.states()).sort()).toEqual(["held", "held", "rejected"])
  expect(await shop.taken()).toHaveLength(3)
})

it("keeps the map of seats live", async () => {
  await using shop = await open()
  const { body } = await shop.fetch("tickets/seats")
  const events = body?.pipeThrough(new TextDecoderStream()).getReader()
  expect((await events?.read())?.value).toContain("data: []")

  await shop.order([4, 5])
  expect((await events?.read())?.value).toContain("data: [4,5]")
  await events?.cancel()
})

it("keeps a user's orders live", async () => {
  await using shop = await open()
  const id = await shop.order([4])
  const { body } = await shop.fetch("tickets/seats", { headers: { cookie: `user=${ada}` } })
  const events = body?.pipeThrough(new TextDecoderStream()).getReader()
  const expectState = async (state: string) => {
    const expected = `event: orders\ndata: ${JSON.stringify([{ id, seats: [4], state }])}`
    for (let text = ""; !text.includes(expected);) text += (await events?.read())?.value ?? expect.unreachable(text)
  }

  await expectState("held")
  await shop.post("payments", { order: id, payment: "card" })
  await expectState("paid")
  await events?.cancel()
})

it("reminds, expires and refunds over two months", async () => {
  await using shop = await open()
  const [kept, returned, late] = [await shop.order([1]), await shop.order([2]), await shop.order([3])]
  expect((await shop.post("payments", { order: late, payment: "forged" }, "guess")).status).toBe(401)
  await shop.post("payments", { order: kept, payment: "kept" })
  await shop.post("payments", { order: returned, payment: "returned" })

  await shop.advance("10 days")
  await shop.post("returns", { id: returned, user: ada })
  await shop.advance("1 minute")
  expect(shop.sent()).toEqual([`remind ${late}`, "refund returned"])

  await shop.advance("50 days")
  await shop.post("payments", { order: late, payment: "late" })
  await shop.post("returns", { id: kept, user: ada })
  await shop.advance("1 day")
  expect(shop.sent().slice(2)).toEqual(["refund late"])
  expect([await shop.states(), await shop.taken()]).toEqual([["expired", "returned", "final"], [1]])
})

it.each([false, true])("keeps no seat without its money, wherever an order stops (applied: %s)", async (applied) => {
  // An order ends with one of these states, seats and refunds.
  const unplaced = [[], [], []]
  const kept = [["final"], [1, 2], []]
  const returned = [["returned"], [], ["refund card"]]

  const results = []
  for (let step = 1, isReached = true; isReached; step++) {
    await using shop = await open()
    const failure = shop.failStep(step, { applied })
    const recover = async () => {
      if (failure.isReached) shop.restoreStore()
      await shop.advance("10 minutes")
    }

    // The buyer never retries, but the provider does.
    const id = await shop.order([1, 2])
    await recover()
    const isPlaced = (await shop.states()).length > 0
    for (let turn = 0; isPlaced && turn < 2; turn++) {
      await shop.post("payments", { order: id, payment: "card" })
      await recover()
    }
    await shop.post("returns", { id, user: ada })
    await recover()
    isReached = failure.isReached
    shop.restoreStore()
    await shop.advance("10 minutes")
    const refunds = shop.sent()
    await shop.advance("61 days")

    const result = [await shop.states(), await shop.taken(), refunds]
    expect([unplaced, kept, returned], `step ${step}`).toContainEqual(result)
    results.push(result)
  }

  // The last run had no fault. A shop that sells nothing would pass every check above.
  expect(results.at(-1)).toEqual(returned)
  expect(results.length).toBeGreaterThan(30)
})
