/** Traffic splitting during an upgrade. `n1` and `n2` run the baseline release. */
import { assert, describe, it } from "@effect/vitest"
import * as CallHistogram from "../../../src/contract/protocol/CallHistogram.ts"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Clock from "../../../src/os/Clock.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const hello = Fakes.manifestOf("hello")
const path = "/function/hello"
const told: Link.Canaries = { nodes: ["n3"], share: 2000, release: "2.0.0", stage: "s", isPromoted: false }

const start = async (options: Partial<Parameters<typeof Nodes.simulate>[0]> = {}) => {
  const nodes = await Nodes.simulate({
    functions: [hello],
    count: 3,
    handler: (_head, stream, { id }) => Fakes.reply(stream, id),
    ...options
  })
  const [, , third = nodes.first] = nodes.nodes
  nodes.cluster.members.forEach((member) => {
    Object.assign(member, { release: member.id === "n3" ? "2.0.0" : "1.0.0" })
  })
  const divide = (change: Partial<Link.Canaries> = {}) => {
    nodes.cluster.canaries = { ...told, ...change }
    nodes.push()
  }
  /** Sends calls to the first node and counts where they run. */
  const called = async (count: number, asking?: (at: number) => Nodes.Asking) => {
    const seen: Record<string, number> = {}
    for (let at = 0; at < count; at++) {
      const { headers, status } = await Nodes.call(nodes.first, path, { method: "POST", body: "x", ...asking?.(at) })
      const where = status === 200 ? String(headers["x-shoal-node"]) : String(status)
      seen[where] = (seen[where] ?? 0) + 1
    }
    return seen
  }
  /** Waits for the call and error counts of the baseline and the canary. */
  const counted = async (calls: number) => {
    let found: ReadonlyArray<CallHistogram.Sum & { readonly name: string }> = []
    await nodes.clock.until(() => {
      nodes.first.control.link.request("totals", ["s/former", "s/next"], {}, (tallies = []) => {
        found = tallies.map((tally) => ({ name: tally.name, ...CallHistogram.sum(tally) }))
      })
      return found.reduce((sum, { total }) => sum + total, 0) >= calls
    })
    return Object.fromEntries(found.map(({ errors, name, total }) => [name, [total, errors]]))
  }
  return { ...nodes, third, divide, called, counted, [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose]() }
}

describe("Calls during a canary upgrade", () => {
  it("are split by share and counted for the release that ran them", async () => {
    await using nodes = await start()
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
    nodes.divide()
    assert.deepStrictEqual(await nodes.called(5), { n1: 5 })
    await nodes.clock.advance(10)
    assert.deepStrictEqual(await nodes.called(100), { n1: 80, n3: 20 })
    assert.strictEqual(nodes.third.executor.started.length, 1)
    assert.deepStrictEqual(await nodes.counted(105), { "s/former": [85, 0], "s/next": [20, 0] })
    nodes.cluster.canaries = undefined
    nodes.push()
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
  })

  it("run on the baseline while the canary starts its copy", async () => {
    await using nodes = await start()
    await Nodes.call(nodes.second, path)
    nodes.third.executor.boot = () => Clock.sleep(nodes.clock, 3000)
    nodes.divide({ share: 5000 })
    const began = nodes.clock.now()
    assert.deepStrictEqual(await nodes.called(10), { n2: 10 })
    assert.isBelow(nodes.clock.now() - began, 100)
    await nodes.clock.advance(3100)
    assert.deepStrictEqual(await nodes.called(10), { n2: 5, n3: 5 })
  })

  it("start on the canary if they would be cold anywhere", async () => {
    await using nodes = await start()
    nodes.divide({ share: 9999 })
    const withKey = () => ({ headers: { "x-shoal-version-key": "customer" } })
    assert.deepStrictEqual(await nodes.called(1, withKey), { n3: 1 })
  })

  it("evict nothing on a full canary, and then count for neither release", async () => {
    const other = Fakes.manifestOf("other")
    await using nodes = await start({ functions: [hello, other] })
    await Nodes.call(nodes.third, "/function/other")
    await nodes.called(1)
    nodes.third.executor.places = 1
    nodes.divide({ share: 5000 })
    await nodes.called(2)
    await nodes.clock.advance(10)
    assert.deepStrictEqual(await nodes.called(20), { n1: 20 })
    await nodes.clock.advance(2000)
    assert.deepStrictEqual(await nodes.counted(2), { "s/former": [2, 0] })
    assert.deepStrictEqual(nodes.third.executor.started.map(({ stopped }) => stopped), [undefined])
  })

  it("avoid canaries unless assigned to them, even if only a canary is warm", async () => {
    await using nodes = await start()
    await Nodes.call(nodes.third, path)
    nodes.divide({ share: 0 })
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
  })

  it("stay on the canary by affinity key as its share grows", async () => {
    await using nodes = await start()
    const withKey = (at: number) => ({ headers: { "x-shoal-version-key": `customer ${at}` } })
    const where = async (share: number) => {
      nodes.divide({ share })
      const seen: Array<boolean> = []
      for (let at = 0; at < 50; at++) seen.push((await nodes.called(1, () => withKey(at)))["n3"] === 1)
      return seen
    }
    const [first, second] = [await where(2000), await where(6000)]
    assert.isTrue(first.every((isNext, at) => !isNext || second[at] === true))
    assert.isAbove(second.filter(Boolean).length, first.filter(Boolean).length)
  })

  it("fall back to the baseline after a failed start, which counts against the canary", async () => {
    await using nodes = await start()
    nodes.divide({ share: 5000 })
    nodes.third.executor.failure = new Executor.StartError({ reason: "crashed", message: "broken release" })
    assert.deepStrictEqual(await nodes.called(20), { n1: 20 })
    assert.deepStrictEqual(await nodes.counted(30), { "s/former": [20, 0], "s/next": [10, 10] })
  })

  it("fall back to the baseline when the canary dies", async () => {
    await using nodes = await start()
    nodes.divide({ share: 5000 })
    await nodes.called(2)
    await nodes.clock.advance(10)
    assert.deepStrictEqual(await nodes.called(10), { n1: 5, n3: 5 })
    nodes.third.kill()
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
  })

  it("prefer a warm canary", async () => {
    for (const warm of ["n2", "n3"]) {
      await using nodes = await start()
      await Nodes.call(nodes.nodes.find(({ id }) => id === warm) ?? nodes.first, path)
      assert.deepStrictEqual(await nodes.called(1), { [warm]: 1 })
      nodes.divide({ nodes: ["n2", "n3"], share: 5000 })
      assert.deepStrictEqual(await nodes.called(10), { n1: 5, [warm]: 5 })
    }
  })

  it("fall back to the baseline when the canary is unresponsive, without counting an error", async () => {
    let held = 0
    await using nodes = await start({
      handler: (_head, stream, { id }) => id.startsWith("n3") ? void held++ : Fakes.reply(stream, id)
    })
    nodes.divide({ share: 9999 })
    assert.deepStrictEqual(await nodes.called(2), { n1: 2 })
    await nodes.clock.advance(10)
    const calling = nodes.called(1, () => ({ method: "GET" }))
    await nodes.clock.until(() => held === 1)
    nodes.third.freeze(true)
    assert.deepStrictEqual(await calling, { n1: 1 })
    assert.deepStrictEqual(await nodes.counted(3), { "s/former": [3, 0] })
  })

  it("fall back to the baseline when the canary leaves", async () => {
    await using nodes = await start()
    nodes.divide({ share: 5000 })
    await nodes.called(2)
    await nodes.third.gateway.drain()
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
  })
})

describe("Calls during an upgrade rollback", () => {
  const back: Link.Canaries = { nodes: [], share: 10_000, release: "1.0.0", isPromoted: true }

  it("run on the baseline even if they arrive at a canary", async () => {
    await using nodes = await start()
    await Nodes.call(nodes.third, path)
    nodes.divide(back)
    assert.deepStrictEqual(await nodes.called(10), { n1: 10 })
    const { headers } = await Nodes.call(nodes.third, path)
    assert.include(["n1", "n2"], headers["x-shoal-node"])
  })

  it("go only to baseline nodes that responded recently", async () => {
    await using nodes = await start({ tuning: { pingAfterIdleMs: 0 } })
    await Nodes.call(nodes.second, path)
    nodes.divide(back)
    const ask = async () => {
      const { headers, status } = await Nodes.call(nodes.third, path, { method: "POST", body: "x" })
      return [status, headers["x-shoal-node"]]
    }
    const [, before] = await ask()
    const [chosen, other] = before === "n1" ? [nodes.first, nodes.second] : [nodes.second, nodes.first]
    assert.deepStrictEqual(await ask(), [200, chosen.id])
    chosen.freeze(true)
    assert.deepStrictEqual(await ask(), [200, other.id])
  })

  it("run locally if no baseline node accepts them", async () => {
    await using nodes = await start()
    await Nodes.call(nodes.third, path)
    nodes.divide(back)
    nodes.first.kill()
    nodes.second.kill()
    assert.strictEqual((await Nodes.call(nodes.third, path)).headers["x-shoal-node"], "n3")
  })
})

describe("Functions after an upgrade is promoted", () => {
  const names = ["a", "b", "c", "d"]
  const functions = names.map((name) => Fakes.manifestOf(name))
  const startsOf = (node: Nodes.Node) => node.executor.started.length

  it("start only on upgraded nodes", async () => {
    await using nodes = await start({ functions })
    nodes.divide({ nodes: [], share: 0, isPromoted: true })
    for (const name of names) assert.strictEqual((await Nodes.call(nodes.first, `/function/${name}`)).status, 200)
    assert.deepStrictEqual(nodes.nodes.map(startsOf), [0, 0, 4])
  })

  it("start on an old node if the upgraded ones have no room", async () => {
    await using nodes = await start({ functions })
    nodes.third.executor.places = 1
    nodes.divide({ nodes: [], share: 0, isPromoted: true })
    for (const name of names) assert.strictEqual((await Nodes.call(nodes.first, `/function/${name}`)).status, 200)
    assert.deepStrictEqual(nodes.nodes.map(startsOf), [3, 0, 1])
  })

  it("keep their warm instances until their node is replaced", async () => {
    await using nodes = await start({ functions })
    for (const name of names) await Nodes.call(nodes.second, `/function/${name}`)
    nodes.divide({ nodes: [], share: 5000, isPromoted: true })
    for (const name of [...names, ...names]) {
      assert.strictEqual((await Nodes.call(nodes.first, `/function/${name}`)).headers["x-shoal-node"], "n2")
    }
    await nodes.clock.advance(1000)
    assert.deepStrictEqual(nodes.nodes.map(startsOf), [0, 4, 0])
  })
})
