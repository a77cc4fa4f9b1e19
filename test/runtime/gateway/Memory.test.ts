/** Nodes with less memory than their functions could use. */
import { assert, describe, it } from "@effect/vitest"
import type * as Manifest from "../../../src/contract/Manifest.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"
import * as SmallMachine from "./SmallMachine.ts"

interface Options extends Partial<SmallMachine.Options> {
  readonly count?: number
  readonly limits?: Manifest.PartialLimits
}

/** A call to `/N` responds after N milliseconds. */
const start = async (apps: SmallMachine.Options["apps"], { count = 1, limits, ...options }: Options = {}) => {
  const machines: Array<ReturnType<typeof SmallMachine.install>> = []
  const functions = Object.keys(apps).map((name) => ({
    ...Fakes.manifestOf(name, { memoryMb: 512, ...limits }),
    options: { runtime: "process" as const }
  }))
  const nodes = await Nodes.simulate({
    count,
    functions,
    prepare: (executor, clock) =>
      machines.push(SmallMachine.install(executor, clock, { totalMb: 850, apps, ...options })),
    handler: ({ url }, stream, { id }) => void nodes.clock.setTimer(Number(url.slice(1)), () => Fakes.reply(stream, id))
  })
  return {
    ...nodes,
    call: (name: string, waitMs = 0, node = nodes.first) => Nodes.call(node, `/function/${name}/${waitMs}`),
    kernelKills: () => machines.flatMap(({ kernelKills }) => kernelKills),
    aborted: () => machines.flatMap(({ aborted }) => aborted),
    shortages: () => nodes.first.control.seen("shortage").map(([{ message }]) => message)
  }
}

const app = (mb: number, more?: Partial<SmallMachine.App>) => ({ mb, bootMs: 1000, ...more })

describe("a node with little memory", () => {
  it("evicts idle apps to start others", async () => {
    const names = Array.from({ length: 8 }, (_, i) => `f${i}`)
    await using nodes = await start(Object.fromEntries(names.map((name) => [name, app(150)])))
    for (const name of [...names, ...names]) assert.strictEqual((await nodes.call(name)).status, 200)
    assert.deepStrictEqual([nodes.kernelKills(), nodes.aborted(), nodes.shortages()], [[], [], []])
    assert.lengthOf(nodes.first.executor.started.filter(({ stopped }) => stopped === undefined), 4)
  })

  it("sheds a busy app's calls instead of evicting apps that are in use", async () => {
    await using nodes = await start({ busy: app(200), a: app(200), b: app(200) }, { limits: { concurrency: 2 } })
    for (const name of ["busy", "a", "b"]) await nodes.call(name)
    const answers = await Promise.all(Array.from({ length: 8 }, () => nodes.call("busy", 3000)))
    assert.sameMembers([...new Set(answers.map(({ status }) => status))], [200, 429])
    assert.lengthOf(nodes.first.executor.started, 3)
  })

  it("gives a waiting app's instance more calls, instead of starting copies", async () => {
    await using nodes = await start({ slow: app(50) })
    const answers = await Promise.all(Array.from({ length: 400 }, () => nodes.call("slow", 8000)))
    assert.deepStrictEqual([...new Set(answers.map(({ text }) => text))], ["n1-0"])
    assert.lengthOf(nodes.first.executor.started, 1)
  })

  it.each([
    ["its concurrency is set", { concurrency: 99 }, {}],
    ["its concurrency is set to the default", { concurrency: 100, maxConcurrency: 100 }, {}],
    ["its event loop is busy", {}, { utilization: 0.9 }],
    ["its server may be synchronous", {}, { backlog: undefined }]
  ])("starts a copy of a waiting app if %s", async (_, limits, load) => {
    await using nodes = await start({ slow: app(50) }, { limits })
    await nodes.call("slow")
    Object.assign(nodes.first.executor.started[0] ?? {}, load)
    await nodes.clock.advance(2000)
    const answers = await Promise.all(Array.from({ length: 150 }, () => nodes.call("slow", 8000)))
    assert.sameMembers([...new Set(answers.map(({ text }) => text))], ["n1-0", "n1-1"])
  })

  it("uses a peer if its own apps are busy", async () => {
    await using nodes = await start({ a: app(300), b: app(300), c: app(300) }, { count: 2 })
    for (const name of ["a", "b"]) await nodes.call(name)
    const busy = [nodes.call("a", 9000), nodes.call("b", 9000)]
    assert.deepInclude(await nodes.call("c"), { status: 200, text: "n2-0" })
    await Promise.all(busy)
  })

  it("refuses an app that is larger than the node, and then stops evicting for it", async () => {
    await using nodes = await start({ small: app(100), huge: app(900, { bootMs: 3000 }) })
    await nodes.call("small")
    assert.strictEqual((await nodes.call("huge")).status, 503)
    const { text } = await nodes.call("small")
    await nodes.clock.advance(1000)
    assert.strictEqual((await nodes.call("huge")).status, 503)
    assert.deepInclude(await nodes.call("small"), { status: 200, text })
    assert.deepStrictEqual([nodes.kernelKills(), nodes.aborted()], [[], ["huge"]])
    assert.match(nodes.shortages().at(-1) ?? "", /huge needs at least [78]\d\d MiB, but only 545 of the node's 850/)
  })

  it("stops an app that keeps growing, rather than a larger one", async () => {
    await using nodes = await start({ large: app(450), leak: app(40, { mbPerSecond: 50 }) })
    await nodes.call("large")
    const answers = await Promise.all([nodes.call("large", 9000), nodes.call("leak", 9000)])
    assert.deepStrictEqual(answers.map(({ status }) => status), [200, 502])
    assert.deepStrictEqual([nodes.kernelKills(), nodes.aborted()], [[], ["leak"]])
    assert.match(nodes.shortages()[0] ?? "", /^leak was using \d+ MiB when the node ran out of memory/)
    assert.strictEqual(nodes.first.control.count("crashed"), 0)
  })

  it("evicts an idle app for a minimum instance", async () => {
    await using nodes = await start({ idle: app(600), kept: app(200) }, { limits: { minInstances: 1 } })
    await nodes.call("idle")
    nodes.first.control.link.notify("reserve", [["kept", 1]])
    await nodes.clock.until(() => nodes.first.executor.started.length === 2)
    assert.include(nodes.first.executor.started[0]?.stopped, "evicted")
  })
})
