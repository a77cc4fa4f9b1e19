import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const path = "/function/work"
const functions = [Fakes.manifestOf("work", { instances: 2 }), Fakes.manifestOf("quiet")]

/** Starts nodes whose instances take 25 ms per call, and report a fully busy event loop. */
const startBusy = async (options: Partial<Parameters<typeof Nodes.simulate>[0]> = {}) => {
  const handler: Fakes.Handler = (_, stream, instance) => {
    if (!("backlog" in instance)) {
      Object.defineProperty(instance, "backlog", { get: () => instance.inflight })
      Object.assign(instance, { costMs: 25, utilization: 1 })
    }
    nodes.clock.setTimer(25, () => Fakes.reply(stream, instance.id))
  }
  const nodes: Nodes.Simulation = await Nodes.simulate({ handler, functions, ...options })
  return nodes
}

/** Keeps 24 calls in flight until `isDone` accepts the set of instances that have responded. */
const load = async (node: Nodes.Node, isDone: (instances: ReadonlySet<string>) => boolean) => {
  const instances = new Set<string>()
  await Promise.all(Array.from({ length: 24 }, async () => {
    while (!isDone(instances)) {
      const { status, text } = await Nodes.call(node, path)
      assert.strictEqual(status, 200, text)
      instances.add(text)
    }
  }))
  return [...instances].sort()
}

describe("a CPU-bound function", () => {
  it("spreads to every node within its instance limit, even if the entry node was cold", async () => {
    await using nodes = await startBusy({ count: 3 })
    await Nodes.call(nodes.second, path)
    const used = await load(nodes.first, ({ size }) => size >= 6)
    assert.deepStrictEqual(used, ["n1-0", "n1-1", "n2-0", "n2-1", "n3-0", "n3-1"])
  })

  it("loses no calls to a node that cannot start it, and asks that node once", async () => {
    await using nodes = await startBusy({ count: 3 })
    nodes.second.executor.failure = new Executor.StartError({ reason: "import-failed", message: "broken" })
    assert.deepStrictEqual(await load(nodes.first, ({ size }) => size >= 4), ["n1-0", "n1-1", "n3-0", "n3-1"])
    assert.strictEqual(nodes.second.control.count("bundle"), 1)
  })

  it("does not spread while it is crashing", async () => {
    await using nodes = await startBusy({ count: 2 })
    await Nodes.call(nodes.first, path)
    nodes.first.executor.started[0]?.end({ kind: "crashed", message: "it exited" })
    let calls = 0
    assert.deepStrictEqual(await load(nodes.first, () => ++calls > 20), ["n1-1"])
  })

  it("gives up an instance when another function needs room", async () => {
    await using nodes = await startBusy()
    nodes.first.executor.places = 2
    let status = 0
    const running = load(nodes.first, () => status !== 0)
    await nodes.clock.until(() => nodes.first.executor.isFull)
    status = (await Nodes.call(nodes.first, "/function/quiet")).status
    await running
    assert.strictEqual(status, 200)
  })
})

describe("a function at its concurrency limit", () => {
  it("keeps its queued calls when an instance crashes", async () => {
    await using nodes = await Nodes.simulate({
      handler: (_, stream, instance) => instance.id === "n1-0" ? undefined : Fakes.reply(stream, "ok"),
      functions: [Fakes.manifestOf("work", { concurrency: 1, instances: 1 })]
    })
    const calls = Promise.all([1, 2, 3].map(() => Nodes.call(nodes.first, path)))
    await nodes.clock.until(() => nodes.first.executor.started[0]?.inflight === 1)
    assert.match((await Nodes.call(nodes.first, "/metrics")).text, /_queued 2$/m)
    nodes.first.executor.started[0]?.end({ kind: "crashed", message: "it exited" })
    assert.sameMembers((await calls).map(({ status }) => status), [502, 200, 200])
  })

  it("queues a short burst", async () => {
    const serial = Fakes.manifestOf("work", { concurrency: 1, instances: 1 })
    await using nodes = await startBusy({ functions: [serial] })
    const responses = await Promise.all([1, 2, 3].map(() => Nodes.call(nodes.first, path)))
    assert.deepStrictEqual(responses.map(({ status }) => status), [200, 200, 200])
  })
})
