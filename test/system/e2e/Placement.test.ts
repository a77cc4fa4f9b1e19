/** Tests placement, pre-warming and `minInstances` on real nodes. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as Path from "node:path"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { ended, LocalCluster, shoal, waitUntil } from "./LocalCluster.ts"

let cluster: LocalCluster
beforeAll(async () => {
  cluster = await LocalCluster.start(4)
})
afterAll(() => cluster.stop())

const entry = () => cluster.node("n2")

const deploy = async (service: string, fields: object = {}, via = entry()): Promise<Schemas.Deployed> => {
  const { body, status } = await via.call("/system/functions", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ service, bundle: btoa(`export default () => new Response("${service}")`), ...fields })
  })
  assert.strictEqual(status, 200, body)
  return JSON.parse(body)
}

/** Lists the node of each instance of the live version. */
const hosts = async (name: string): Promise<ReadonlyArray<string>> => {
  const { load = [], version } = await entry().json<Schemas.Described>(`/system/functions/${name}`)
  return load.flatMap((pool) => pool.version === version ? Array<string>(pool.instances).fill(pool.node) : [])
}

describe("placement", () => {
  it("spreads deploys that arrive at one node, and serves their first calls warm", async () => {
    const nodes = new Set<string | undefined>()
    for (let i = 0; i < 8; i++) {
      nodes.add((await deploy(`f${i}`)).started?.node)
      assert.strictEqual((await entry().call(`/function/f${i}`)).headers["x-shoal-start"], "warm")
    }
    assert.strictEqual(nodes.size, 4)
  })

  it("pre-warms an active function before its node leaves", async () => {
    const leaving = cluster.node("n4")
    await deploy("moved", { node: "n4" })
    assert.strictEqual((await leaving.call("/function/moved")).headers["x-shoal-node"], "n4")
    leaving.kill("SIGTERM")
    await ended(leaving)
    assert.lengthOf(await hosts("moved"), 1)
  })

  const singles = ["bot-a", "bot-b", "bot-c"]
  const singleHosts = async () => (await Promise.all(singles.map(hosts))).join(" ")

  it("starts single instances on the oldest node", async () => {
    const fields = { limits: { minInstances: 1, idleMs: 1000 }, options: { singleInstance: true } }
    for (const name of singles) assert.strictEqual((await deploy(name, fields)).started?.node, "n1")
    assert.strictEqual(await singleHosts(), "n1 n1 n1")
  })

  it("keeps minInstances through a redeploy and the loss of the master, then releases them", async () => {
    const limits = { minInstances: 2, idleMs: 1000 }
    await deploy("kept", { limits, node: "n1" })
    await waitUntil("two nodes run it", async () => new Set(await hosts("kept")).size === 2)
    await deploy("kept", { limits, env: { VERSION: "2" } })
    assert.lengthOf(await hosts("kept"), 2)
    cluster.node("n1").kill("SIGKILL")
    await waitUntil("the survivors run it", async () => (await hosts("kept")).join() === "n2,n3")
    await cluster.settled(2)
    await deploy("kept", { limits: { idleMs: 1000 }, replace: true })
    await waitUntil(
      "all versions stop",
      async () => (await entry().json<Schemas.Described>("/system/functions/kept")).load?.length === 0
    )
  })

  it("moves single instances to one survivor without any traffic", async () => {
    await waitUntil("one survivor runs them", async () => /^(n[23]) \1 \1$/.test(await singleHosts()))
  })

  it("runs as much of an oversized minimum as fits, and reports the shortfall", async () => {
    const server = ["--server", entry().http]
    const file = Path.join(import.meta.dirname, "functions/hello.ts")
    const { stderr } = await shoal(["deploy", file, "--min-instances", "500", "--instances", "2", ...server])
    assert.include(stderr, "minInstances is 500, but the cluster has room for only 4")
    await waitUntil("four instances run", async () => (await hosts("hello")).length === 4)
    const { stdout } = await shoal(["functions", "hello", ...server])
    assert.match(stdout, /^n3 +\w{12} +2 +\d+% +0 +0 +0\.0 ms\n4 of the required 500/m)
    assert.include((await entry().call("/metrics")).body, `shoal_function_instances{function="hello"} 2`)
  })
})

it("moves the functions that a full node evicts to a node with room", async () => {
  // The limit on open files leaves room for only a few instances.
  const limited = ["sh", "-c", `ulimit -n 100 && exec "$@"`, "sh"] as const
  const small = await LocalCluster.start(2, {
    placeOf: (name) => ({ host: "127.0.0.1", command: name === "n1" ? limited : ["env"] })
  })
  try {
    const full = small.node("n1")
    const nodesOf = async (name: string) =>
      ((await full.json<Schemas.Described>(`/system/functions/${name}`)).load ?? []).map(({ node }) => node)
    const names: Array<string> = []
    let evicted: string | undefined
    while (evicted === undefined) {
      assert.isBelow(names.length, 64)
      await deploy(`f${names.length}`, { node: "n1" }, full)
      names.push(`f${names.length}`)
      for (const name of names) if (!(await nodesOf(name)).includes("n1")) evicted = name
    }
    const name = evicted
    await waitUntil("n2 runs it", async () => (await nodesOf(name)).includes("n2"))
    assert.include((await full.call(`/function/${name}`)).headers, { "x-shoal-start": "warm", "x-shoal-node": "n2" })
  } finally {
    await small.stop()
  }
})
