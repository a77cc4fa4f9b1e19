import { describe, expect, it } from "vitest"
import { Ledger } from "../../../../src/platform/health/activity/Ledger.ts"
import * as ActivityView from "../../../../src/platform/health/ActivityView.ts"
import { CallSampler } from "../../../../src/runtime/gateway/metrics/CallSampler.ts"

const call = (ledger: Ledger, time: number, name: string, result = "ok", version = `${name}-1`) => {
  const sampler = new CallSampler()
  sampler.record({ name, version } as never, result, { totalMs: 100, startMs: 20, execMs: 70 }, time)
  for (const sample of sampler.take([], 0, (_, text) => text)) ledger.add(sample, time)
}

const sourceOf = (ledger: Ledger, time: number): ActivityView.Source => ({
  ledger,
  now: ledger.now(time),
  shortfall: undefined,
  unixMs: 1e12,
  find: () => undefined,
  warm: new Set()
})

describe("Ledger", () => {
  it("sums the last minutes over the versions, and splits their latency", () => {
    const ledger = new Ledger("a", 0)
    for (let minute = 0; minute < 90; minute++) {
      call(ledger, minute * 60_000, "shop", minute % 2 ? "504" : "ok", `v${minute % 3}`)
    }
    const history = ActivityView.history(sourceOf(ledger, 89 * 60_000), "shop")
    expect(history).toMatchObject({ calls: 6, errors: 3, startMs: 20, queueMs: 10, execMs: 70, partial: null })
    expect(history.p50Ms).toBeGreaterThan(88)
    expect(history.p50Ms).toBeLessThan(112)
    expect(history.minutes.map(({ calls }) => calls)).toEqual(Array(60).fill(1))
  })

  it("keeps only the last calls of a function that is idle, and nothing of one that is gone", () => {
    const ledger = new Ledger("a", 0)
    for (const name of ["rare", "gone"]) for (let minute = 0; minute < 30; minute++) call(ledger, minute * 60_000, name)
    ledger.expire(86_400_000, ({ name }) => name === "rare")
    expect([...ledger.names()]).toEqual(["rare"])
    expect(ledger.versionsOf("rare")[0]?.minutes.byteLength).toBeLessThan(100)
    const { calls, lastCalls } = ActivityView.history(sourceOf(ledger, 86_400_000), "rare")
    expect([calls, lastCalls.length]).toEqual([0, 10])
  })

  it.each([1, 2, 3, 4, 5])("is copied exactly, in pages and between changes, on another clock (seed %d)", (seed) => {
    let state = seed
    const below = (limit: number) => (state = state * 48_271 % 2_147_483_647) % limit
    const skew = 123_456_789
    const ledger = new Ledger("a", 500)
    const copy = new Ledger("b", 0)
    let cursor: Parameters<Ledger["changes"]>[0] = null
    let time = 500
    const copyPage = () => {
      const changes = ledger.changes(cursor, time)
      copy.apply(changes, time + skew)
      cursor = changes.cursor
      return changes.hasMore
    }
    for (let round = 0; round < 40; round++) {
      time += below(300_000)
      for (let count = below(400); count > 0; count--) call(ledger, time, `f${below(600)}`, below(5) ? "ok" : "500")
      if (below(8) === 0) ledger.markGap(time)
      if (below(2) === 0) copyPage()
    }
    while (copyPage());
    const successor = copy.succeed("c")
    for (let at = 0; at < 600; at += 7) {
      expect(ActivityView.history(sourceOf(successor, time + skew), `f${at}`))
        .toEqual(ActivityView.history(sourceOf(ledger, time), `f${at}`))
    }
  })

  it("marks its figures as partial while it is new, and after a gap", () => {
    const ledger = new Ledger("a", 0)
    const partial = (minute: number) => ActivityView.explainPartial(sourceOf(ledger, minute * 60_000))
    expect([partial(2), partial(7)]).toEqual([expect.stringMatching(/began/), null])
    ledger.markGap(10 * 60_000)
    expect([partial(15), partial(16)]).toEqual([expect.stringMatching(/a node stopped/), null])
  })
})
