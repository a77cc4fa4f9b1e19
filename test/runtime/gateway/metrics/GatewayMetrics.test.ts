import * as Schema from "effect/Schema"
import { describe, expect, it } from "vitest"
import * as CallHistogram from "../../../../src/contract/protocol/CallHistogram.ts"
import * as Causes from "../../../../src/contract/protocol/Causes.ts"
import { Batch } from "../../../../src/platform/health/activity/ActivityRpc.ts"
import { type Finished, GatewayMetrics } from "../../../../src/runtime/gateway/metrics/GatewayMetrics.ts"

const call: Finished = {
  manifest: { name: "shop", version: "v1" },
  outcome: "ok",
  status: 200,
  sentStatus: 200,
  url: "/",
  start: "warm",
  ms: 1,
  totalMs: 1,
  startMs: 0,
  execMs: 1,
  isEntry: true,
  hasAwaitedStart: false,
  rolloutSide: "s/next",
  upgradeSide: undefined
}

const record = (...calls: ReadonlyArray<Partial<Finished>>) => {
  const metrics = new GatewayMetrics()
  for (const each of calls) metrics.record({ ...call, ...each }, 1)
  const samples = metrics.sampler.take([], 1, (_, text) => text.replace("sesame", "***"))
  return { metrics, sample: Schema.encodeSync(Batch)({ samples, hasGap: false }).samples[0] }
}

describe("GatewayMetrics", () => {
  it.each(
    [
      ["ok", 404, 0, "ok"],
      ["ok", 503, 1, "503"],
      ["aborted", 0, 0, "abandoned"],
      ["aborted", 200, 0, "ok"],
      ["timeout", 200, 1, "timeout"],
      ["concurrency", 0, 1, "concurrency"],
      ["body-too-large", 0, 1, undefined],
      ["request-timeout", 0, 0, undefined]
    ] as const
  )("counts %s with status %d as %d errors for a canary, and as %s for health", (outcome, status, errors, result) => {
    const { metrics, sample } = record({ outcome, status })
    expect(metrics.functions.read(["shop", "s/next"])).toMatchObject([{ errors }, { errors }])
    expect(sample?.lastCalls[0]?.[2]).toBe(result)
  })

  it("counts calls by status class, on their entry node", () => {
    const calls = [101, 200, 401, 404, 504, 0].map((sentStatus) => ({ sentStatus }))
    expect(record(...calls, { isEntry: false }).sample?.statuses).toEqual([1, 1, 0, 2, 1])
  })

  it("exports zero errors before the first", () => {
    const gauges = { inflight: 0, queued: 0, instances: 0, spares: 0, routes: 0, peers: 0, clients: 0 }
    expect(record({}).metrics.text(gauges)).toContain(`shoal_function_calls_total{function="shop",outcome="error"} 0`)
  })

  it("finds the most frequent path among thousands, and hides its private parts", () => {
    const urls = Array.from({ length: 3000 }, (_, at) => at % 4 === 1 ? `/pay/sesame/a@b.test?id=${at}` : `/scan${at}`)
    const { sample } = record(...urls.map((url) => ({ url, status: 500 })))
    expect(Causes.describe(sample?.causes, "call")).toBe("; reason: 500, path: /pay/***/*")
    expect(Causes.summarizeError("Error: postgres://me:p@ss@db/x?key=1 is down\n  at f")).toBe(
      "Error: postgres://db/x is down"
    )
  })

  it("keeps the totals of a busy function while other names come and go", () => {
    const { metrics } = record()
    for (let at = 0; at < 3 * CallHistogram.maxFunctions; at++) metrics.record({ ...call, rolloutSide: `s${at}` }, 1)
    expect(metrics.functions.size).toBe(CallHistogram.maxFunctions)
    expect(metrics.functions.read(["shop"]).map(CallHistogram.sum)).toMatchObject([{
      total: 3 * CallHistogram.maxFunctions
    }])
  })
})
