/** Counts what a lightly used gateway does. Every timer wakes its thread, even one that is canceled. */
import { describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as RouteCache from "../../../src/runtime/gateway/dispatch/RouteCache.ts"
import { InstancePool } from "../../../src/runtime/gateway/instances/InstancePool.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const start = async (count: number, functions = 1) => {
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  const nodes = await Nodes.simulate({
    count,
    functions: names.map((name) => Fakes.manifestOf(name, { timeoutMs: 30_000, idleMs: 3_600_000 })),
    handler: ({ url }, stream) =>
      void (url !== "/hang" && stream.answer({ head: `{"status":200,"headers":[]}`, data: "ok", trailer: "{}" })),
    prepare: (_, clock) => void vi.spyOn(clock, "setTimer")
  })
  for (const name of names) await Nodes.call(nodes.first, `/function/${name}`)
  await Nodes.call(nodes.second, "/function/f0")
  await nodes.clock.advance(100_000)

  const setTimer = vi.mocked(nodes.clock.setTimer)
  const sweep = vi.spyOn(InstancePool.prototype, "sweep")
  onTestFinished(() => sweep.mockRestore())
  const read = () => ({
    timers: setTimer.mock.calls.length,
    visits: sweep.mock.calls.length,
    lookups: nodes.nodes.reduce((sum, { control }) => sum + control.count("locate"), 0)
  })

  /** Returns what the nodes do in `ms`, which begin with `work`. */
  const countIn = async (ms: number, work?: () => Promise<unknown>) => {
    const before = read()
    const end = nodes.clock.now() + ms
    await work?.()
    await nodes.clock.advance(end - nodes.clock.now())
    const after = read()
    return {
      timers: after.timers - before.timers,
      visits: after.visits - before.visits,
      lookups: after.lookups - before.lookups
    }
  }
  return { ...nodes, countIn }
}

describe("a gateway", () => {
  it.each([1, 50])("sets one timer a second with %i idle functions, and rarely visits them", async (functions) => {
    await using nodes = await start(1, functions)
    expect(await nodes.countIn(60_000)).toEqual({ timers: 60, visits: 6 * functions, lookups: 0 })
  })

  it("sets no timer for a call that it runs itself", async () => {
    await using nodes = await start(1)
    const counts = await nodes.countIn(5000, () => Nodes.call(nodes.first, "/function/f0"))
    expect(counts).toEqual({ timers: 5, visits: 1, lookups: 0 })
  })

  it("sets no timer while a call waits for its function, and still ends it on time", async () => {
    await using nodes = await start(1)
    await nodes.clock.advance(400)
    const began = nodes.clock.now()
    const answer = Nodes.call(nodes.first, "/function/f0/hang")
    expect((await nodes.countIn(29_000)).timers).toBe(29)
    expect([(await answer).status, nodes.clock.now() - began]).toEqual([504, 30_000])
  })

  it("checks on a peer once for a forwarded call, and looks up a route only once it has been used enough", async () => {
    await using nodes = await start(2)
    const forward = () => nodes.countIn(3000, () => Nodes.call(nodes.second, "/function/f0"))
    await forward()

    const lookups = nodes.second.control.count("locate")
    expect((await forward()).timers - (await nodes.countIn(3000)).timers).toBeLessThanOrEqual(2)
    expect(nodes.second.control.count("locate")).toBe(lookups)

    for (let call = 0; call < RouteCache.usesPerRefresh; call++) await forward()
    expect(nodes.second.control.count("locate")).toBe(lookups + 1)
  })
})
