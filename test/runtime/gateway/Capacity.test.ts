/** Eviction and overflow at a node's instance limit. */
import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as Clock from "../../../src/os/Clock.ts"
import type * as Mux from "../../../src/runtime/mux/Mux.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const places = 4
const names = Array.from({ length: 3 * places }, (_, at) => `f${at}`)
const functions = names.map((name) => Fakes.manifestOf(name))

/** Calls to `/keep` never respond. Calls to `/stream` start a response and never end it. */
const start = async (options: Partial<Parameters<typeof Nodes.simulate>[0]> = {}) => {
  const kept: Array<Mux.MuxStream> = []
  const nodes = await Nodes.simulate({
    functions,
    handler: (head, stream, instance) => {
      if (head.url === "/") return Fakes.reply(stream, instance.id)
      kept.push(stream)
      if (head.url === "/stream") stream.head(Fakes.bytesOf("{\"status\":200,\"headers\":[]}"))
    },
    ...options
  })
  nodes.first.executor.places = places
  const call = (name: string, url = "") => Nodes.call(nodes.first, `/function/${name}${url}`)
  const stopped = () => nodes.first.executor.started.filter((instance) => instance.stopped !== undefined)
  return { nodes, kept, call, stopped }
}

describe("a node at its instance limit", () => {
  it("evicts the instance that is least likely to be called next", async () => {
    const { call, nodes, stopped } = await start()
    await using _ = nodes
    for (const name of ["f0", "f1", "f2", "f3", "f0", "f1"]) {
      assert.strictEqual((await call(name)).status, 200)
      await nodes.clock.advance(2000)
    }
    for (const [name, ended] of [["f4", 2], ["f5", 3], ["f6", 4]] as const) {
      const before = stopped()
      assert.strictEqual((await call(name)).status, 200)
      assert.deepStrictEqual(stopped().filter((one) => !before.includes(one)), [nodes.first.executor.started[ended]])
    }
    assert.strictEqual(nodes.first.control.count("stopped"), 3)
    const warnings = nodes.first.log.filter(({ message }) => message.includes("evicting idle instances"))
    assert.deepStrictEqual(warnings.map(({ fields }) => fields?.["remedy"]), ["add places"])
  })

  it("makes room for many new functions at once", async () => {
    const { call, nodes } = await start()
    await using _ = nodes
    for (const name of names.slice(0, places)) await call(name)
    const answers = await Promise.all(names.slice(places, 2 * places).map((name) => call(name)))
    assert.deepStrictEqual(answers.map(({ status }) => status), answers.map(() => 200))
  })

  it("never evicts a busy instance, and returns 503 until one is idle", async () => {
    const { call, kept, nodes, stopped } = await start()
    await using _ = nodes
    const open = [call("f0", "/keep"), call("f1", "/stream"), call("f2", "/keep"), call("f3", "/keep")]
    await nodes.clock.until(() => kept.length === places)
    for (let attempt = 0; attempt < 3; attempt++) {
      const refused = await call("f4")
      assert.deepInclude(Nodes.errorOf(refused), { reason: "no-capacity", retryable: true })
      assert.strictEqual(refused.status, 503)
    }
    assert.deepStrictEqual(stopped(), [])
    const warnings = nodes.first.log.filter(({ message }) => message.includes("at capacity"))
    assert.deepStrictEqual(warnings.map(({ fields }) => fields?.["remedy"]), ["add places"])
    kept.splice(0, 1).forEach((stream) => Fakes.reply(stream, "kept"))
    await open[0]
    assert.strictEqual((await call("f4")).status, 200)
    assert.deepStrictEqual(stopped().map(({ id }) => id), ["n1-0"])
    kept.forEach((stream) => Fakes.reply(stream, "kept"))
    await Promise.all(open)
  })

  it("evicts an idle function so that a busy one can scale", async () => {
    const single = { concurrency: 1 }
    const busy = Fakes.manifestOf("busy", single)
    const { call, kept, nodes } = await start({ functions: [busy, ...functions] })
    await using _ = nodes
    for (const name of ["f0", "f1", "f2", "busy"]) await call(name)
    const open = Array.from({ length: places }, () => call("busy", "/keep"))
    await nodes.clock.until(() => kept.length === places)
    kept.forEach((stream) => Fakes.reply(stream, "kept"))
    for (const { status } of await Promise.all(open)) assert.strictEqual(status, 200)
  })

  it("evicts nothing when a start fails for another reason", async () => {
    const { call, nodes, stopped } = await start()
    await using _ = nodes
    await call("f0")
    nodes.first.executor.failure = new Executor.StartError({
      reason: "capacity",
      message: "too many starts are waiting"
    })
    assert.strictEqual((await call("f1")).status, 503)
    assert.deepStrictEqual(stopped(), [])
  })

  it("never stops an instance that has background work", async () => {
    const brief = names.map((name) => Fakes.manifestOf(name, { idleMs: 1000 }))
    const { call, nodes, stopped } = await start({ functions: brief })
    await using _ = nodes
    for (const name of names.slice(0, places)) await call(name)
    const [first, second] = nodes.first.executor.started
    if (first === undefined || second === undefined) throw new Error("they run")
    first.working = true
    assert.strictEqual((await call("f4")).status, 200)
    assert.deepStrictEqual(stopped(), [second])
    await nodes.clock.until(() => stopped().length === places)
    assert.isUndefined(first.stopped)
    first.working = false
    await nodes.clock.until(() => first.stopped === "idle")
  })

  it("handles more consecutive deploys than its limit", async () => {
    const { nodes } = await start({ functions: [] })
    await using _ = nodes
    const { control } = nodes.first
    for (const manifest of functions) {
      const check = control.check(manifest)
      assert.strictEqual((await check.result)._tag, "Started")
      check.end("live")
    }
  })

  it("renews the lease of a slow start for a call, but not for a deploy's check", async () => {
    const { call, nodes } = await start()
    await using _ = nodes
    const { control, executor } = nodes.first
    executor.boot = () => Clock.sleep(nodes.clock, 500)

    const check = control.check(Fakes.manifestOf("next"))
    await nodes.clock.until(() => executor.started.length === 1)
    check.end("live")
    assert.strictEqual(control.count("leaseRenew"), 0)

    assert.strictEqual((await call("f0")).status, 200)
    assert.isAtLeast(control.count("leaseRenew"), 4)
  })

  it("asks peers to start functions that do not fit", async () => {
    const { call, kept, nodes } = await start({ count: 2 })
    await using _ = nodes
    const open = names.slice(0, places).map((name) => call(name, "/keep"))
    await nodes.clock.until(() => kept.length === places)
    const answer = await call("f5")
    assert.deepInclude(answer, { status: 200, text: "n2-0" })
    kept.forEach((stream) => Fakes.reply(stream, "kept"))
    await Promise.all(open)
  })
})

describe("a node that can no longer start functions", () => {
  it("asks peers to start them", async () => {
    const { call, nodes } = await start({ count: 2 })
    await using _ = nodes
    assert.strictEqual((await call("f0")).status, 200)
    nodes.first.executor.isAble = false
    nodes.first.executor.failure = new Executor.StartError({ reason: "host-crash", message: "it cannot be started" })
    for (const name of ["f1", "f2", "f1"]) assert.match((await call(name)).text, /^n2-/)
  })

  it("releases the start lease that its lookup was granted", async () => {
    const { call, nodes } = await start({ count: 2 })
    await using _ = nodes
    await call("f0")
    nodes.first.executor.isAble = false
    assert.match((await call("f1")).text, /^n2-/)
    assert.deepStrictEqual(nodes.first.control.seen("leaseEnd").map(([version]) => version), [functions[1]?.version])
  })
})
