/** Which handlers stay warm on nodes that have room for twelve. */
import { assert, describe, it } from "@effect/vitest"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as SmallMachine from "../SmallMachine.ts"

const minute = 60_000
const named = (prefix: string, length: number) => Array.from({ length }, (_, at) => `${prefix}${at}`)

/** A call to `/N` responds after N milliseconds. */
const start = async (all: ReadonlyArray<string | Link.Version>, count = 1) => {
  const functions = all.map((each) => typeof each === "string" ? Fakes.manifestOf(each) : each)
  const apps = Object.fromEntries(functions.map(({ name }) => [name, { mb: name === "large" ? 300 : 32, bootMs: 200 }]))
  const machines: Array<ReturnType<typeof SmallMachine.install>> = []
  const nodes = await Nodes.simulate({
    count,
    functions,
    prepare: (executor, clock) => machines.push(SmallMachine.install(executor, clock, { totalMb: 580, apps })),
    handler: ({ url }, stream, { id }) => void nodes.clock.setTimer(Number(url.slice(1)), () => Fakes.reply(stream, id))
  })
  const started = () => nodes.nodes.flatMap(({ executor }) => executor.started)
  return {
    ...nodes,
    call: (name: string, waitMs = 0, node = nodes.first) => Nodes.call(node, `/function/${name}/${waitMs}`),
    running: () => started().filter(({ stopped }) => stopped === undefined),
    startsOf: (name: string) => started().filter(({ version }) => version === Fakes.manifestOf(name).version),
    kills: () => machines.flatMap(({ aborted, kernelKills }) => [...aborted, ...kernelKills])
  }
}

describe.runIf(process.platform === "linux")("an idle handler", () => {
  it("outlives the default timeout only if it has no work of its own and no setting says otherwise", async () => {
    const others = [
      Fakes.manifestOf("short", { idleMs: 60_000 }),
      { ...Fakes.manifestOf("fixed"), limits: { ...Fakes.manifestOf("fixed").limits, maxIdleMs: 5 * minute } },
      { ...Fakes.manifestOf("app"), options: { runtime: "process" as const } }
    ]
    await using nodes = await start(["plain", "timers", ...others])
    for (const name of ["plain", "timers", "short", "fixed", "app"]) await nodes.call(name)
    for (const instance of nodes.startsOf("timers")) instance.hasTimers = true
    await nodes.clock.advance(5.1 * minute)
    assert.deepStrictEqual(nodes.running(), nodes.startsOf("plain"))
    assert.strictEqual((await nodes.call("plain")).headers["x-shoal-start"], "warm")

    // The call has left a timer behind.
    for (const instance of nodes.running()) instance.hasTimers = true
    await nodes.clock.advance(5.1 * minute)
    assert.isEmpty(nodes.running())
  })

  it("leaves headroom, counts as free memory, and gives way to a start that evicts nothing", async () => {
    await using nodes = await start([...named("f", 12), "large"])
    for (const name of named("f", 12)) await nodes.call(name)
    await nodes.clock.advance(5.1 * minute)
    assert.lengthOf(nodes.running(), 9)
    const load = await nodes.first.control.link.ask("measure", undefined, 1000)
    assert.deepInclude(load, { instances: 0, freeMb: 396 })

    assert.strictEqual((await nodes.call("large")).status, 200)
    assert.isEmpty(nodes.kills())
    assert.deepStrictEqual(nodes.first.executor.started.flatMap(({ stopped }) => stopped?.match(/evicted/) ?? []), [])
  })

  it("stops once its version is replaced", async () => {
    await using nodes = await start(["plain"])
    await nodes.call("plain")
    await nodes.clock.advance(5.1 * minute)
    nodes.cluster.functions = nodes.cluster.functions.map((each) => ({ ...each, aliases: {} }))
    nodes.push()
    await nodes.clock.advance(2000)
    assert.isEmpty(nodes.running())
  })
})

describe("a full node", () => {
  it("serves a burst of rare functions without evicting the busy ones", async () => {
    const [busy, rare] = [named("busy", 7), named("rare", 40)]
    await using nodes = await start([...busy, ...rare, "crashed"])
    for (let round = 0; round < 5; round++) {
      await Promise.all([...busy, "crashed"].map((name) => nodes.call(name)))
      await nodes.clock.advance(5000)
    }
    await nodes.startsOf("crashed")[0]?.stop("gone")
    const burst = Promise.all(rare.map((name) => nodes.call(name, 500)))
    await nodes.clock.advance(300)
    assert.strictEqual((await nodes.call("crashed")).status, 200)
    const answers = await burst
    assert.deepStrictEqual(answers.map(({ status }) => status), rare.map(() => 200))
    assert.deepStrictEqual(busy.map((name) => nodes.startsOf(name)[0]?.stopped), busy.map(() => undefined))
    assert.isEmpty(nodes.kills())
  })

  it("evicts a busy function at once if nothing else could make room", async () => {
    await using nodes = await start([...named("busy", 12), "rare"])
    for (let round = 0; round < 5; round++) {
      for (const name of named("busy", 12)) await nodes.call(name)
      await nodes.clock.advance(2000)
    }
    const { headers, status } = await nodes.call("rare")
    assert.strictEqual(status, 200)
    assert.isBelow(Number(headers["x-shoal-start-wait"]), 500)
  })

  it("refuses the starts that it cannot serve in time, with a retryable error", async () => {
    const names = named("f", 200)
    await using nodes = await start(names)
    const answers = await Promise.all(names.map((name) => nodes.call(name, 1000)))
    const refused = answers.filter(({ status }) => status !== 200)
    assert.isAbove(answers.length - refused.length, 60)
    assert.isNotEmpty(refused)
    for (const answer of refused) assert.deepInclude(Nodes.errorOf(answer), { reason: "no-capacity", retryable: true })
    assert.isEmpty(nodes.kills())
  })

  it("fills the other nodes before it evicts anything", async () => {
    await using nodes = await start(named("f", 37), 3)
    for (const name of named("f", 36)) assert.strictEqual((await nodes.call(name)).status, 200)
    assert.lengthOf(nodes.running(), 36)
    assert.deepInclude((await nodes.call("f36")).headers, { "x-shoal-node": "n1" })
    assert.lengthOf(nodes.running(), 36)
  })

  it("reports thrashing, with the memory that would end it", async () => {
    await using nodes = await start(named("f", 16))
    for (const name of named("f", 16)) await nodes.call(name)
    assert.isEmpty(nodes.first.control.seen("thrashing"))
    for (let round = 0; round < 4; round++) {
      for (const name of named("f", 16)) await nodes.call(name)
      await nodes.clock.advance(20_000)
    }
    assert.deepInclude(nodes.first.control.seen("thrashing").at(-1)?.[0], { functions: 4, missingMb: 128 })
    const { text } = await Nodes.call(nodes.first, "/metrics")
    assert.match(text, /^shoal_function_evictions_total\{function="f0"\} [1-9]/m)
    assert.match(text, /^shoal_function_cold_starts_total\{function="f0"\} [2-9]/m)
  })
})

describe("a start", () => {
  it("is reported by every call that waited for it, on any node", async () => {
    await using nodes = await start(["f"], 2)
    const answers = await Promise.all([nodes.first, nodes.first, nodes.second].map((node) => nodes.call("f", 0, node)))
    assert.sameMembers(answers.map(({ headers }) => headers["x-shoal-start"]), ["prewarmed", "warm", "warm"])
    for (const { headers } of answers) assert.closeTo(Number(headers["x-shoal-start-wait"]), 200, 50)
    assert.notProperty((await nodes.call("f")).headers, "x-shoal-start-wait")
  })

  it("happens once ahead of a scheduled call, unless the idle timeout is set", async () => {
    const functions = [Fakes.manifestOf("due"), Fakes.manifestOf("set", { idleMs: 60_000 })]
    await using nodes = await start(functions, 3)
    for (const node of nodes.nodes) {
      for (const manifest of functions) node.control.link.notify("prewarm", manifest)
      await nodes.clock.advance(1000)
    }
    assert.deepStrictEqual([nodes.startsOf("due").length, nodes.startsOf("set").length], [1, 0])
  })
})
