import { assert, describe, it } from "@effect/vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const hello = Fakes.manifestOf("hello")
const other = Fakes.manifestOf("other")
const handler: Fakes.Handler = (_head, stream) => Fakes.reply(stream, "x")

describe("StartupProbe", () => {
  it("starts an unpublished version and reuses the instance once it is live", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [] })
    const { control, executor } = nodes.first
    const check = control.check(hello)
    assert.deepStrictEqual(await check.result, { _tag: "Started", tookMs: 2 })
    assert.strictEqual(control.count("started"), 1)
    // An unrelated catalog update arrives in the meantime.
    nodes.push()
    check.end("live")
    nodes.cluster.functions = [Fakes.functionOf(hello)]
    nodes.push()
    const answer = await Nodes.call(nodes.first, "/function/hello")
    assert.deepStrictEqual([answer.status, answer.headers["x-shoal-start"]], [200, "warm"])
    assert.strictEqual(executor.started.length, 1)
  })

  it("stops the instance and removes its route if the deploy fails", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [other] })
    const check = nodes.first.control.check(hello)
    await check.result
    check.end()
    await nodes.clock.until(() => nodes.first.control.count("stopped") === 1)
    assert.strictEqual(nodes.first.executor.started[0]?.stopped, "idle")
  })

  it("reports a failed start and keeps serving the live version", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [other] })
    nodes.first.executor.failure = new Executor.StartError({ reason: "import-failed", message: "no settings" })
    const check = nodes.first.control.check(hello)
    const outcome = await check.result
    assert.deepInclude(outcome, { _tag: "NotStarted", reason: "import-failed", message: "no settings", exitCode: null })
    check.end()
    nodes.first.executor.failure = undefined
    assert.strictEqual((await Nodes.call(nodes.first, "/function/other")).status, 200)
  })

  it("fails a version that exits right after loading", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [] })
    const starting = nodes.first.control.check(hello).result
    // This does not wait for the node to come to rest, by which time the instance has answered its ping.
    await Nodes.until(() => nodes.first.executor.started.length === 1)
    nodes.first.executor.started[0]?.end({ kind: "crashed", message: "it exited with code 3", exitCode: 3 })
    assert.deepInclude(await starting, {
      _tag: "NotStarted",
      reason: "crashed",
      message: "it exited with code 3",
      exitCode: 3
    })
  })

  it("starts one instance for several deploys of a version, and keeps it if one of them succeeds", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [] })
    const { control, executor } = nodes.first
    const checks = [1, 2, 3].map(() => control.check(hello))
    const results = await Promise.all(checks.map(({ result }) => result))
    assert.deepStrictEqual(results.map(({ _tag }) => _tag), ["Started", "Started", "Started"])
    for (const check of checks.slice(0, 2)) check.end()
    nodes.push()
    checks[2]?.end("live")
    nodes.cluster.functions = [Fakes.functionOf(hello)]
    nodes.push()
    assert.strictEqual((await Nodes.call(nodes.first, "/function/hello")).headers["x-shoal-start"], "warm")
    assert.strictEqual(executor.started.length, 1)
  })

  it("runs at most two checks at once", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [] })
    const { control, executor } = nodes.first
    const gate = Promise.withResolvers<void>()
    executor.gate = gate.promise
    const manifests = ["a", "b", "c", "d"].map((name) => Fakes.manifestOf(name))
    const checks = manifests.map((manifest) => control.check(manifest))
    await nodes.clock.until(() => control.count("bundle") === 2)
    // The third deploy is canceled while queued, so it never starts.
    checks[2]?.end()
    gate.resolve()
    await Promise.all(checks.toSpliced(2, 1).map(({ result }) => result))
    assert.deepStrictEqual(
      executor.started.map(({ version }) => version),
      [0, 1, 3].map((at) => manifests[at]?.version)
    )
  })

  it("evicts the longest-idle instance when at capacity", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [hello, other] })
    const { executor } = nodes.first
    await Nodes.call(nodes.first, "/function/hello")
    await Nodes.call(nodes.first, "/function/other")
    executor.places = 2
    assert.deepInclude(await nodes.first.control.check(Fakes.manifestOf("new")).result, { _tag: "Started" })
    assert.deepStrictEqual(executor.started.map(({ stopped }) => stopped === undefined), [false, true, true])
  })

  it("aborts a canceled start so that the next deploy can proceed", async () => {
    await using nodes = await Nodes.simulate({ handler, functions: [] })
    const { control, executor } = nodes.first
    executor.gate = new Promise(() => {})
    const [first] = [1, 2, 3].map((n) => control.check(Fakes.manifestOf(`hangs-${n}`)))
    await nodes.clock.until(() => control.count("bundle") === 2)
    executor.gate = Promise.resolve()
    first?.end()
    await nodes.clock.until(() => executor.started.length === 1)
    assert.strictEqual(executor.started[0]?.version, Fakes.manifestOf("hangs-3").version)
  })

  it("reports a capacity error when every instance is busy", async () => {
    await using nodes = await Nodes.simulate({ handler: () => {}, functions: [hello] })
    const answer = Nodes.call(nodes.first, "/function/hello")
    await nodes.clock.until(() => nodes.first.executor.started[0]?.inflight === 1)
    nodes.first.executor.places = 1
    assert.deepInclude(await nodes.first.control.check(other).result, { _tag: "NotStarted", reason: "capacity" })
    assert.isUndefined(nodes.first.executor.started[0]?.stopped)
    await nodes.first.gateway.close()
    await answer
  })
})
