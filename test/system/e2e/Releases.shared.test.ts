/** Tests function rollouts under load. `npm run test:extended -- release` runs 100 rounds. */
import { assert, describe, it } from "@effect/vitest"
import * as Http from "node:http"
import type * as Net from "node:net"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Load, none } from "./Load.ts"
import { waitUntil } from "./LocalCluster.ts"
import * as SharedCluster from "./SharedCluster.ts"

const rounds = Number(process.env["SHOAL_RELEASE_ROUNDS"] ?? 8)

const cluster = await SharedCluster.use()

const post = async (path: string, body: unknown, at = 0): Promise<Record<string, unknown>> => {
  const node = cluster.alive[at % cluster.alive.length]
  const json = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
  const answer = await (node ?? cluster.node("n1")).call(path, json)
  assert.strictEqual(answer.status, 200, answer.body)
  return JSON.parse(answer.body) as Record<string, unknown>
}

const deploy = (service: string, code: string, more: Record<string, unknown> = {}, at = 0) =>
  post("/system/functions", { service, bundle: Buffer.from(code).toString("base64"), ...more }, at)
const answering = (text: string): string => `export default () => new Response(${JSON.stringify(text)})`
const urls = (name: string): ReadonlyArray<string> => cluster.alive.map(({ http }) => `${http}/function/${name}`)

describe("a function under load", () => {
  it(`loses no call in ${rounds} deploys and rollbacks in turn, and none gets the former version after a rollback`, async () => {
    const { version: stable } = await deploy("turns", answering("stable"))
    // Calls that start after this time must reach the stable version.
    let onlyStableSince = Infinity
    let late = 0
    const load = new Load(urls("turns"), {
      clients: 8,
      onCall: ({ startedAt, version }) => {
        if (startedAt > onlyStableSince && version !== stable) late++
      }
    })
    for (let round = 0; round < rounds; round++) {
      const { version } = await deploy("turns", answering(`round ${round}`), {}, round)
      await sleep(100)
      const back = await post("/system/functions/turns/rollback", {}, round + 1)
      onlyStableSince = performance.now()
      assert.deepStrictEqual([back["version"], back["former"], back["unconfirmed"]], [stable, version, []])
      await sleep(100)
      onlyStableSince = Infinity
    }
    await load.stop()
    assert.deepStrictEqual(load.lost, none)
    assert.strictEqual(late, 0)
    assert.isAbove(load.answered, rounds * 8)
  })

  it("reports up-to-date call statistics from any node", async () => {
    await deploy("counted", answering("first"))
    await deploy("counted", answering("second"), { rollout: { shares: [50], byHand: true } })
    const countedAt = async (name: string): Promise<number> => {
      const { numbers: { former, next } } = await cluster.node(name).json<
        { readonly numbers: Record<"former" | "next", { readonly calls: number }> }
      >("/system/functions/counted/rollout")
      return former.calls + next.calls
    }
    for (let calls = 1; calls <= 5; calls++) {
      assert.strictEqual((await cluster.node("n2").call("/function/counted")).status, 200)
      await waitUntil("the node has counted its call", async () => await countedAt("n2") === calls)
      assert.strictEqual(await countedAt("n3"), calls)
    }
  })

  it("rolls back a canary with 20% errors and promotes a healthy one", async () => {
    const { version: first } = await deploy("judged", answering("first"))
    const load = new Load(urls("judged"), { clients: 8 })
    const steps = { rollout: { shares: [20, 60], holdMs: 500, calls: 40, deadlineMs: 600_000 } }
    const over = async () => {
      const rollout = await cluster.node("n3").json<Record<string, unknown>>("/system/functions/judged/rollout")
      return rollout["phase"] === "over" ? rollout["verdict"] as Record<string, unknown> : false
    }
    const failing = `let n = 0; export default () => new Response("", { status: ++n % 5 === 0 ? 500 : 200 })`
    await deploy("judged", failing, steps, 1)
    const bad = await waitUntil("it is given up", over)
    assert.deepInclude(bad, { outcome: "returned", reason: "errors" })
    for (const node of cluster.alive) {
      assert.strictEqual((await node.call("/function/judged")).headers["x-shoal-version"], first)
    }
    const { version } = await deploy("judged", answering("second"), steps, 2)
    const good = await waitUntil("it has all calls", over)
    assert.deepInclude(good, { outcome: "promoted", reason: "judged" })
    await load.stop()
    assert.deepStrictEqual(load.lost, none)
    for (const node of cluster.alive) {
      assert.strictEqual((await node.call("/function/judged")).headers["x-shoal-version"], version)
    }
  })

  it("keeps a key pinned to the canary on every node as its share grows", async () => {
    await deploy("keyed", answering("former"))
    await deploy("keyed", answering("next"), { rollout: { shares: [10], byHand: true } })
    const keys = Array.from({ length: 60 }, (_, i) => `user-${i}`)
    const moved = async () => {
      const found: Array<string> = []
      for (const key of keys) {
        const headers = { "x-shoal-version-key": key }
        const bodies = await Promise.all(cluster.alive.map((node) => node.call("/function/keyed", { headers })))
        assert.lengthOf([...new Set(bodies.map(({ body }) => body))], 1, key)
        if (bodies[0]?.body === "next") found.push(key)
      }
      return found
    }
    const few = await moved()
    await post("/system/functions/keyed/rollout", { action: "promote", share: 60 }, 1)
    const more = await moved()
    for (const key of few) assert.include(more, key)
    assert.isAbove(more.length, few.length)
    assert.isBelow(more.length, keys.length)
  })
})

describe("the load generator", () => {
  it("loses calls to a server that refuses connections for 50 ms", async () => {
    const server = Http.createServer((_, response) => void response.end("{}"))
    const listen = (port: number) => new Promise<void>((done) => void server.listen(port, "127.0.0.1", done))
    await listen(0)
    const { port } = server.address() as Net.AddressInfo
    const load = new Load([`http://127.0.0.1:${port}/`], { clients: 8 })
    await waitUntil("it is called", async () => load.answered > 20)
    await new Promise((done) => {
      server.close(done)
      server.closeAllConnections()
    })
    await sleep(50)
    await listen(port)
    await waitUntil("it has lost some", async () => load.lost.refused + load.lost.reset > 0)
    await load.stop()
    server.closeAllConnections()
    server.close()
    assert.isAbove(load.lost.refused, 0)
  })
})
