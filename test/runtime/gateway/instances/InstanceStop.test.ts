import { assert, describe, it } from "@effect/vitest"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const timeoutMs = 5000

const start = async () => {
  const nodes = await Nodes.simulate({
    functions: [Fakes.manifestOf("hello", { timeoutMs, idleMs: 60_000 })],
    handler: (_head, stream) => Fakes.reply(stream, "x")
  })
  await Nodes.call(nodes.first, "/function/hello")
  const [instance] = nodes.first.executor.started
  assert.isDefined(instance)

  const drain = async (): Promise<number> => {
    const began = nodes.clock.now()
    await nodes.first.gateway.drain()
    return nodes.clock.now() - began
  }
  const warnings = () => nodes.first.log.filter(({ level }) => level === "warn").map(({ fields }) => fields["cause"])
  return { ...nodes, instance, drain, warnings }
}

describe("stopping an instance", () => {
  it("makes a node wait for its waitUntil tasks", async () => {
    await using node = await start()
    node.instance.tasks = { running: 2, overdue: 0 }
    node.clock.setTimer(3000, () => node.instance.tasks = { running: 0, overdue: 0 })
    assert.closeTo(await node.drain(), 3000, 50)
    assert.deepStrictEqual(node.warnings(), [])
  })

  it("waits for one call timeout, and logs the tasks that remain", async () => {
    await using node = await start()
    node.instance.tasks = { running: 2, overdue: 1 }
    assert.closeTo(await node.drain(), timeoutMs, 50)
    assert.match(node.warnings().join("\n"), /^cut off 3 waitUntil tasks .*the node is stopping[^\n]*$/)
  })

  it("does not make a node wait for an abandoned call", async () => {
    await using node = await start()
    node.instance.working = true
    assert.strictEqual(await node.drain(), 0)
  })

  it("counts an overdue task that an idle instance loses", async () => {
    await using node = await start()
    node.instance.tasks = { running: 0, overdue: 1 }
    await node.clock.advance(62_000)
    assert.strictEqual(node.instance.stopped, "idle")
    assert.match(node.warnings().join(), /^cut off 1 waitUntil task /)
    assert.match((await Nodes.call(node.first, "/metrics")).text, /^shoal_gateway_cut_off_total{kind="task"} 1$/m)
  })
})
