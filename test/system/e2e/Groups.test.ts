/** Visitors of a group's members, while a neighbor misbehaves. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster
const post = (name: string, body = "") => cluster.node("n1").call(`/function/${name}`, { method: "POST", body })

const deploy = async (name: string, code: string): Promise<void> => {
  const path = Path.join(cluster.folder, `${name}.js`)
  Fs.writeFileSync(path, code)
  const run = await shoal(["deploy", path, "--group", "g", "--timeout", "2m", "--server", cluster.node("n1").http])
  assert.strictEqual(run.code, 0, run.stderr)
}

/** Responds with its process ID, after blocking for as long as its request says. */
const blocker = (version: number) => `export default async (request) => {
  for (const end = Date.now() + Number(await request.text()); Date.now() < end;);
  return Response.json({ pid: process.pid, version: ${version} })
}`

const pidOf = async (name: string, blockMs = 0): Promise<number> => {
  const { body, status } = await post(name, String(blockMs))
  assert.strictEqual(status, 200, body)
  return JSON.parse(body).pid
}

beforeAll(async () => {
  cluster = await LocalCluster.start(1)
  await deploy(
    "orders",
    `let calls = 0
    export default async (request) => {
      const order = await request.text()
      if (order !== "0") process.getBuiltinModule("fs").appendFileSync("${cluster.folder}/orders", order + "\\n")
      return Response.json({ pid: process.pid, calls: ++calls })
    }`
  )
})
afterAll(() => cluster.stop())

describe("a group", () => {
  it("keeps a member's state while its neighbor is deployed and replaced", async () => {
    const before = JSON.parse((await post("orders", "0")).body)
    for (const version of [1, 2]) {
      await deploy("report", blocker(version))
      assert.deepStrictEqual(JSON.parse((await post("report")).body), { pid: before.pid, version })
    }
    assert.deepStrictEqual(JSON.parse((await post("orders", "0")).body), { ...before, calls: before.calls + 1 })
  })

  it("moves out a member that keeps blocking, without failing a call or resetting the others", async () => {
    const shared = await pidOf("orders")
    for (let calls = 0; await pidOf("report", 300) === shared; calls++) assert.isBelow(calls, 200)
    assert.strictEqual(await pidOf("orders"), shared)
  })

  it("runs each POST exactly once while a neighbor stalls the process", async () => {
    await deploy("report", blocker(3))
    const shared = await pidOf("report")
    let isOver = false
    const stalled = pidOf("report", 9000).finally(() => isOver = true)
    const orders = []
    while (!isOver) {
      orders.push(post("orders", `order-${orders.length}`))
      await sleep(20)
    }
    assert.deepStrictEqual((await Promise.all(orders)).filter(({ status }) => status !== 200), [])
    assert.strictEqual(await stalled, shared)
    assert.notStrictEqual(await pidOf("orders"), shared)
    await waitUntil("the old process exits", () => !Fs.existsSync(`/proc/${shared}`))
    const placed = Fs.readFileSync(`${cluster.folder}/orders`, "utf8").trim().split("\n")
    assert.sameMembers(placed, orders.map((_, at) => `order-${at}`))
  })
})
