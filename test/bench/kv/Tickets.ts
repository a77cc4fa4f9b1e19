/** Runs `examples/tickets` on three nodes under buyers who retry, through planned changes and faults. It fails if a seat,
 * an acknowledged order, a payment or a refund is lost or duplicated, or if the shop stops selling. */
import assert from "node:assert/strict"
import * as Http from "node:http"
import { setTimeout as sleep } from "node:timers/promises"
import type { Count } from "../../../src/platform/api/WorkflowSchemas.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Disruptions from "./Disruptions.ts"
import { nodes, range } from "./Engines.ts"
import * as Store from "./Store.ts"

export const defaults = { ...Disruptions.defaults, buyers: 6 }

interface Order {
  readonly id: string
  readonly seats: ReadonlyArray<number>
  readonly state: string
}

const below = (count: number): number => Math.floor(Math.random() * count)
const sorted = (seats: ReadonlyArray<number>) => seats.toSorted((a, b) => a - b)

const secret = "test"

const send = async (path: string, body?: object, user = ""): Promise<string> => {
  const headers = { "content-type": "application/json", secret, user }
  const reply = await Disruptions.send(`/function/tickets/${path}`, { body: body && JSON.stringify(body), headers })
  return reply.body
}

/** What the buyers have been told. */
const expected = { orders: new Map<string, Order>(), users: new Map<string, string>(), refunds: 0 }

const buy = async (signal: AbortSignal): Promise<void> => {
  while (!signal.aborted) {
    const user = crypto.randomUUID()
    await send("users", { id: user, email: `${user}@example.com` })
    const first = 1 + below(198)
    const cart = { id: crypto.randomUUID(), user, seats: range(1 + below(3)).map((index) => first + index) }
    let order: Order = JSON.parse(await send("orders", cart))

    // Most seats are returned, so that the hall never fills up.
    const fate = below(20)
    if (fate > 0) await send("payments", { order: order.id, payment: order.id })
    if (fate > 0 && order.state === "held") order = { ...order, state: "paid" }
    if (fate > 1 && order.state === "paid") order = JSON.parse(await send("returns", { id: order.id, user }))

    expected.refunds += Number(fate > 0 && order.state !== "paid")
    expected.orders.set(order.id, order)
    expected.users.set(order.id, user)
    await sleep(500)
  }
}

const readMap = (node: number): Promise<ReadonlyArray<number>> =>
  new Promise((resolve, reject) => {
    const request = Http.get(
      `${Fleet.urlOf(node)}/function/tickets/seats`,
      (response) =>
        response.once("data", (chunk) => {
          request.destroy()
          resolve(JSON.parse(/data: (.*)/.exec(String(chunk))?.[1] ?? "null"))
        })
    ).on("error", reject)
  })

const check = async (): Promise<void> => {
  const orders = [...expected.orders.values()]
  for (const order of orders) {
    assert.deepEqual(JSON.parse(await send("orders", undefined, expected.users.get(order.id))), [order])
  }

  const open = orders.filter(({ state }) => state === "held" || state === "paid")
  const taken = sorted(open.flatMap(({ seats }) => seats))
  assert.equal(new Set(taken).size, taken.length, "a seat was sold twice")
  for (const node of nodes) assert.deepEqual(sorted(await readMap(node)), taken)

  const countOf = (state: string): number => orders.filter((order) => order.state === state).length
  assert.ok(countOf("returned") > 0, "no order was paid and returned")
  const counts = {
    "Checkout waiting": orders.length - countOf("rejected"),
    "Checkout succeeded": countOf("rejected"),
    "GiveBack succeeded": countOf("returned"),
    "Refund succeeded": expected.refunds
  }
  await waitUntil("every workflow has caught up", async () => {
    const found = (await Store.inspect<ReadonlyArray<Count>>(0, "/system/workflows")).filter(({ count }) => count > 0)
    assert.deepEqual(
      Object.fromEntries(found.map(({ count, state, workflow }) => [`${workflow} ${state}`, count])),
      counts
    )
    return true
  }, 360_000)
  console.log(`${orders.length} orders, ${taken.length} seats taken, ${expected.refunds} refunds`)
}

export const run = ({ buyers, ...options }: typeof defaults): Promise<void> =>
  Disruptions.run({
    name: "tickets",
    entry: "index.ts",
    secrets: { WEBHOOK_SECRET: secret },
    install: (project) => Disruptions.linkPackages(project, ["effect", "shoal"]),
    load: (signal) => Promise.all(range(buyers).map(() => buy(signal))),
    progress: () => expected.orders.size,
    check
  }, options)
