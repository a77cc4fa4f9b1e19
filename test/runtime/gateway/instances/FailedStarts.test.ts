/** A start that fails or is canceled must not fail a call that another instance can serve. */
import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import * as Clock from "../../../../src/os/Clock.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const hello = Fakes.manifestOf("hello")
const handler: Fakes.Handler = (_head, stream, { id }) => Fakes.reply(stream, id)
const refused = new Executor.StartError({ reason: "import-failed", message: "the database refuses connections" })
const post = (node: Nodes.Node) => Nodes.call(node, "/function/hello", { method: "POST", body: "x" })

describe("A canceled start", () => {
  it("continues if the version had already passed its check", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [hello] })
    const { control, executor } = nodes.first
    executor.boot = () => Clock.sleep(nodes.clock, 7500)
    const request = { manifest: hello, isPrewarm: true }
    const check = control.link.request("startupCheck", request, { onChunk: () => {} }, () => {})
    await nodes.clock.advance(7000)
    check.cancel()
    await nodes.clock.advance(600)
    assert.strictEqual((await post(nodes.first)).headers["x-shoal-start"], "warm")
    assert.lengthOf(executor.started, 1)
  })

  it("neither fails the calls that queue behind it nor delays the next start", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [hello] })
    const { control, executor } = nodes.first
    const start = executor.start.bind(executor)
    executor.boot = () => Clock.sleep(nodes.clock, 1000)
    // A real instance takes a while to exit.
    executor.start = (spec) =>
      start(spec).catch((error) => Clock.sleep(nodes.clock, 500).then(() => Promise.reject(error)))
    const check = control.check(hello)
    await nodes.clock.advance(100)
    check.end()
    await nodes.clock.advance(100)
    const began = nodes.clock.now()
    const answers = await Promise.all([post(nodes.first), post(nodes.first)])
    assert.deepStrictEqual(answers.map(({ status }) => status), [200, 200])
    assert.isAtMost(nodes.clock.now() - began, 1400)
    assert.deepStrictEqual([control.count("crashed"), nodes.first.log.map(({ level }) => level)], [0, ["info"]])
  })
})

describe("A node that cannot start a function", () => {
  /** Runs the function on the first two nodes, and then loses the first node's instance. */
  const start = async () => {
    const kept = Fakes.manifestOf("hello", { minInstances: 2 })
    const nodes = await Nodes.simulate({ handler, functions: [kept], count: 3 })
    for (const node of [nodes.first, nodes.second]) node.control.link.notify("reserve", [["hello", 1]])
    await nodes.clock.advance(2000)
    for (const node of nodes.nodes) await post(node)
    for (const { executor } of nodes.nodes) executor.failure = refused
    nodes.first.executor.started[0]?.end({ kind: "crashed", message: "it lost its database" })
    return nodes
  }

  it("forwards its calls to a peer that runs it, before and during the backoff", async () => {
    await using nodes = await start()
    const served = new Set<string>()
    for (let i = 0; i < 100; i++) {
      for (const { text } of await Promise.all(nodes.nodes.map(post))) served.add(text)
      await nodes.clock.advance(137)
    }
    assert.deepStrictEqual([...served], ["n2-0"])
    assert.isAbove(nodes.first.control.count("crashed"), 3)
  })

  it("fails its calls once no peer runs it", async () => {
    await using nodes = await start()
    nodes.second.executor.started[0]?.end({ kind: "crashed", message: "it lost its database" })
    await nodes.clock.advance(0)
    for (let i = 0; i < 20; i++) {
      for (const answer of await Promise.all(nodes.nodes.map(post))) {
        assert.deepStrictEqual([answer.status, Nodes.errorOf(answer)["reason"]], [502, "start-failed"])
      }
      await nodes.clock.advance(137)
    }
  })
})
