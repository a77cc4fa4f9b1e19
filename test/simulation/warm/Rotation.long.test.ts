/** Secret rotations on a node with many functions. */
import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as Fakes from "../../runtime/gateway/Fakes.ts"
import { WarmCluster } from "./WarmCluster.ts"

/** The node has room for 35 functions, and each takes four seconds to start. */
const start = async (count: number, limits = {}, options = {}, mb = 18) => {
  const names = Array.from({ length: count }, (_, at) => `f${at}`)
  const functions = names.map((name) => ({
    ...Fakes.manifestOf(name, limits),
    options: { ...options, secrets: { TOKEN: "TOKEN" } }
  }))
  const apps = Object.fromEntries(names.map((name) => [name, { mb, bootMs: 4000 }]))
  const cluster = await WarmCluster.start(1, { functions, apps })
  cluster.setSecret("old", 1)
  for (const manifest of functions) await cluster.deploy(manifest, "n1")
  const { control, executor } = cluster.node("n1")
  return {
    cluster,
    names,
    executor,
    values: () => executor.started.filter(({ isClosed }) => !isClosed).map(({ env }) => env["TOKEN"]),
    tokenOf: async (name: string) => (await cluster.call(name)).headers["x-token"],
    outdated: async () => (await control.link.ask("measure", undefined))?.pools.filter((pool) => pool.outdated).length,
    unstarted: async () => (await control.link.ask("measure", undefined))?.unstarted?.map(({ name }) => name),
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]()
  }
}

describe.runIf(process.platform === "linux")("A rotation", () => {
  it.for([20, 35])("stops all %d old instances within two seconds, and then warms them up again", async (count) => {
    await using node = await start(count)
    const { cluster } = node
    cluster.setSecret("new", 2)
    await cluster.clock.advance(2000)
    assert.notInclude(node.values(), "old")
    assert.strictEqual(await node.tokenOf(node.names.at(-1) ?? ""), "new")
    await cluster.clock.advance(40_000)
    assert.deepStrictEqual(node.values(), Array(count).fill("new"))
    assert.deepStrictEqual([cluster.failures, cluster.warnings, cluster.kernelKills], [[], [], 0])
  })

  it("warms up the functions that a wrong value has stopped, once it is corrected", async () => {
    await using node = await start(6)
    node.executor.failure = new Executor.StartError({ reason: "import-failed", message: "wrong password" })
    node.cluster.setSecret("typo", 2)
    await node.cluster.clock.advance(30_000)
    assert.isEmpty(node.values())
    node.executor.failure = undefined
    node.cluster.setSecret("new", 3)
    await node.cluster.clock.advance(5000)
    assert.deepStrictEqual(node.values(), Array(6).fill("new"))
  })

  it("does not start a function again that a call has started on another node", async () => {
    await using node = await start(20)
    await node.cluster.join("n2")
    node.cluster.setSecret("new", 2)
    await node.cluster.clock.advance(2000)
    await node.cluster.call("f0", "n2")
    await node.cluster.clock.advance(12_000)
    assert.deepStrictEqual(node.cluster.hostsOf("f0"), ["n2"])
  })

  it("keeps the functions that have outlived their idle timeout", async () => {
    await using node = await start(28)
    await node.cluster.clock.advance(400_000)
    node.cluster.setSecret("new", 1)
    await node.cluster.clock.advance(120_000)
    assert.deepStrictEqual(node.values(), Array(28).fill("new"))
  })
})

describe.runIf(process.platform === "linux")("A gradual rotation", () => {
  it.for([20, 35])("replaces %d instances, busiest first, and no busy function waits", async (count) => {
    await using node = await start(count)
    const { cluster, names } = node
    const busy = names.slice(-4)
    const stopVisits = cluster.visit(busy, 1000)
    await cluster.clock.advance(15_000)
    cluster.setSecret("new", 1)
    await cluster.clock.advance(1000)
    assert.deepStrictEqual([await node.tokenOf(busy[0] ?? ""), await node.outdated()], ["old", count])
    await cluster.clock.until(() => node.values().filter((value) => value === "new").length >= busy.length)
    await cluster.clock.advance(10)
    for (const name of busy) assert.strictEqual(await node.tokenOf(name), "new")
    await cluster.clock.advance(180_000)
    await stopVisits()
    assert.deepStrictEqual([node.values(), await node.outdated()], [Array(count).fill("new"), 0])
    assert.deepStrictEqual([cluster.failures, [...cluster.waited], cluster.warnings], [[], [], []])
  })

  it("keeps the old instance while its successor fails, and retries", async () => {
    await using node = await start(1)
    node.executor.failure = new Executor.StartError({ reason: "import-failed", message: "wrong password" })
    node.cluster.setSecret("new", 1)
    await node.cluster.clock.advance(60_000)
    assert.strictEqual(await node.tokenOf("f0"), "old")
    assert.include(node.cluster.warnings, "a function has not started with the new value of a secret")
    assert.isAtMost(node.cluster.starts, 6)
    node.executor.failure = undefined
    await node.cluster.clock.advance(60_000)
    assert.deepStrictEqual(node.values(), ["new"])
  })

  it("is unfinished until the function has started, even after its old instance has stopped", async () => {
    await using node = await start(1, { idleMs: 8000 })
    node.executor.failure = new Executor.StartError({ reason: "import-failed", message: "wrong password" })
    node.cluster.setSecret("typo", 1)
    await node.cluster.clock.advance(60_000)
    assert.deepStrictEqual([node.values(), await node.unstarted()], [[], ["f0"]])
    node.cluster.setSecret("another typo", 1)
    await node.cluster.clock.advance(60_000)
    assert.deepStrictEqual(await node.unstarted(), ["f0"])
    node.executor.failure = undefined
    node.cluster.setSecret("new", 1)
    await node.cluster.clock.advance(5000)
    assert.deepStrictEqual([node.values(), await node.unstarted()], [["new"], undefined])
  })

  it("loses none of a full node's functions to a wrong value", async () => {
    await using node = await start(35)
    const stopVisits = node.cluster.visit(node.names, 2000)
    await node.cluster.clock.advance(15_000)
    node.executor.failure = new Executor.StartError({ reason: "import-failed", message: "wrong password" })
    node.cluster.setSecret("typo", 1)
    await node.cluster.clock.advance(90_000)
    await stopVisits()
    assert.deepStrictEqual([node.values(), node.cluster.failures], [Array(35).fill("old"), []])
  })

  it("stops an idle function to make room for large successors, but never a busy one", async () => {
    await using node = await start(6, {}, {}, 105)
    const { cluster, names } = node
    const [stopIdle, stopBusy] = [cluster.visit(names.slice(0, 1), 2000), cluster.visit(names.slice(1), 2000)]
    await cluster.clock.advance(15_000)
    cluster.setSecret("new", 1)
    await cluster.clock.advance(30_000)
    assert.deepStrictEqual(node.values(), Array(6).fill("old"))
    assert.include(cluster.warnings, "a function has not started with the new value of a secret")
    await stopIdle()
    await cluster.clock.advance(180_000)
    await stopBusy()
    assert.deepStrictEqual([node.values(), cluster.failures, [...cluster.waited]], [Array(6).fill("new"), [], []])
  })

  it("keeps a single instance until its successor is ready", async () => {
    await using node = await start(1, {}, { singleInstance: true })
    node.cluster.setSecret("new", 1)
    await node.cluster.clock.advance(3000)
    assert.strictEqual(await node.tokenOf("f0"), "old")
    await node.cluster.clock.advance(2000)
    assert.deepStrictEqual(node.values(), ["new"])
  })

  it.for(["new", "newer"])("ends within two seconds if the secret is set to %s without the option", async (value) => {
    await using node = await start(20)
    node.cluster.setSecret("new", 1)
    await node.cluster.clock.advance(5000)
    assert.includeMembers(node.values(), ["old", "new"])
    node.cluster.setSecret(value, 2)
    await node.cluster.clock.advance(2000)
    assert.isEmpty(node.values().filter((each) => each !== value))
    await node.cluster.clock.advance(40_000)
    assert.deepStrictEqual(node.values(), Array(20).fill(value))
  })
})
