/** Runs `examples/tickets` on three nodes under buyers who retry, through planned changes and faults. It fails if a seat,
 * an acknowledged order, a payment or a refund is lost or duplicated, or if the shop stops selling. */
import assert from "node:assert/strict"
import { execFile, execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Http from "node:http"
import { createRequire } from "node:module"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import type { Count } from "../../../src/platform/api/WorkflowSchemas.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { nodes, range } from "./Engines.ts"
import * as Store from "./Store.ts"

export const defaults = { steps: "restart,rollback,partition,kill", buyers: 6, seconds: 8 }

interface Order {
  readonly id: string
  readonly seats: ReadonlyArray<number>
  readonly state: string
}

const project = `${Fleet.scratch}/tickets`
const below = (count: number): number => Math.floor(Math.random() * count)
const sorted = (seats: ReadonlyArray<number>) => seats.toSorted((a, b) => a - b)

const shoal = (...args: ReadonlyArray<string>) =>
  promisify(execFile)(process.execPath, [Fleet.cli, ...args], {
    cwd: project,
    env: { ...process.env, SHOAL_SERVER: Fleet.urlOf(0), SHOAL_KEY_FILE: `${Fleet.scratch}/key` }
  })

const deploy = async (): Promise<void> => {
  Fs.cpSync(new URL("../../../examples/tickets", import.meta.url), project, { recursive: true })
  Fs.mkdirSync(`${project}/node_modules`)
  for (const name of ["effect", "shoal"]) {
    const manifest = createRequire(Fleet.cli).resolve(`${name}/package.json`)
    Fs.symlinkSync(Path.dirname(manifest), `${project}/node_modules/${name}`)
  }
  const secret = shoal("secret", "set", "WEBHOOK_SECRET")
  secret.child.stdin?.end("test")
  await secret
  await shoal("deploy")
}

let retries = 0

/** Repeats a request through any node until it gets an answer from the app. */
const send = async (path: string, body?: object, user = ""): Promise<string> => {
  const headers = { "content-type": "application/json", secret: "test", user }
  const end = performance.now() + 120_000
  while (true) {
    const text = body && JSON.stringify(body)
    const signal = AbortSignal.timeout(10_000)
    const reply = await Fleet.request(below(3), `/function/tickets/${path}`, text, headers, undefined, signal)
    if (reply.status === 200 || reply.status === 204) return reply.body

    const mayPass = reply.status === 0 || reply.status === 429 || reply.status >= 500
    if (!mayPass || performance.now() > end) throw new Error(`${path} failed: ${Fleet.describe(reply)}`)
    retries++
    await sleep(100)
  }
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

/** Drops the packets of all of a node's sockets, except those of its HTTP port. */
const cutOff = (node: number): void => {
  const isOwn = (line: string): boolean => Fleet.pidsOf(node).some((pid) => line.includes(`pid=${pid},`))
  const sockets = execFileSync("ss", ["-Htuanp"], { encoding: "utf8" }).split("\n").filter(isOwn)
  const ports = new Set(sockets.flatMap((line) => /127\.0\.0\.1:(\d+)/.exec(line)?.[1] ?? []))
  ports.delete(new URL(Fleet.urlOf(node)).port)

  for (const port of ports) {
    for (const match of ["udp --sport", "udp --dport", "tcp --sport", "tcp --dport"]) {
      execFileSync("iptables", `-A INPUT -p ${match} ${port} -j DROP`.split(" "))
    }
  }
}

const findMaster = async (): Promise<number> => {
  const members = await Store.inspect<ReadonlyArray<Record<"id" | "role", string>>>(0, "/system/members")
  return Number(members.find(({ role }) => role === "master")?.id.slice(1))
}

const rejoin = async (node: number): Promise<void> => {
  await Store.join(node, (node + 1) % 3)
  await Store.awaitHolders(nodes)
}

const steps: Readonly<Record<string, (seconds: number) => Promise<unknown>>> = {
  restart: () => Fleet.inTurn(nodes, (node) => Fleet.stop(node).then(() => rejoin(node))),
  rollback: async (seconds) => {
    Fs.appendFileSync(`${project}/index.ts`, `\nconsole.log("the second version")\n`)
    await shoal("deploy")
    await sleep(1000 * seconds)
    await shoal("rollback", "--project=tickets")
  },
  partition: async (seconds) => {
    const primary = await Store.awaitHolders(nodes)
    cutOff(primary)
    await waitUntil(
      "another primary",
      () => Store.awaitHolders(nodes.filter((node) => node !== primary)).then(() => true)
    )
    await sleep(2000 * seconds)
    execFileSync("iptables", ["-F", "INPUT"])
    await Store.awaitHolders(nodes)
  },
  kill: async (seconds) => {
    const master = await findMaster()
    await Store.kill([master])
    await sleep(1000 * seconds)
    await rejoin(master)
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
  console.log(`${orders.length} orders, ${taken.length} seats taken, ${expected.refunds} refunds, ${retries} retries`)
}

export const run = async ({ buyers, seconds, ...options }: typeof defaults): Promise<void> => {
  const plan = options.steps.split(",").map((name) => ({
    name,
    step: steps[name] ?? assert.fail(`unknown step ${name}; use ${Object.keys(steps).join(", ")}`)
  }))
  for (const node of nodes) await Store.join(node, 0)
  await deploy()

  const closing = new AbortController()
  const buying = Promise.all(range(buyers).map(() => buy(closing.signal)))
  const sell = async (when: string): Promise<void> => {
    const before = expected.orders.size
    await Promise.race([buying, sleep(1000 * seconds)])
    assert.ok(expected.orders.size > before, `no order was completed in the ${seconds} s ${when}`)
  }
  await sell("after the deploy")
  for (const { name, step } of plan) {
    await Promise.race([buying, step(seconds)])
    console.log(`after the ${name}: ${expected.orders.size} orders, ${retries} retries`)
    await sell(`after the ${name}`)
  }
  closing.abort()
  await buying
  await check()
}
