import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { stripTypeScriptTypes } from "node:module"
import * as ScalingPolicy from "../../../../src/runtime/gateway/instances/ScalingPolicy.ts"
import { type Policy, ScalingModel } from "./ScalingModel.ts"

const p99 = ({ served }: ScalingModel, from: number): number => {
  const times = served.filter(({ at }) => at >= from).map(({ ms }) => ms).sort((a, b) => a - b)
  return times[Math.floor(times.length * 0.99)] ?? Infinity
}

const busy: ScalingPolicy.Load = { instances: 1, calls: 9, waiting: 8, costMs: 10, utilization: 1, saturated: true }

/** Whether three seconds of a constant load add an instance. */
const grows = ({ make, observe }: Policy, load: Partial<ScalingPolicy.Load>): boolean => {
  const state = make(0)
  return Array.from({ length: 150 }, (_, i) => observe(state, { ...busy, ...load, now: i * 20, starting: 0, limit: 4 }))
    .some((change) => change > 0)
}

const four = { costs: [10, 10, 10, 10], limit: 2, ms: 5000 }

const properties = {
  "keeps a light load on one instance": (policy, seed) => {
    for (const cost of [2, 10, 50, 200]) {
      const model = new ScalingModel(policy, seed, { costs: [cost], limit: 4, rate: () => 250 / cost, ms: 10_000 })
      assert.strictEqual(model.started, 0)
    }
  },
  "ignores sequential, I/O-bound and very cheap calls": (policy) => {
    const loads = [{}, { waiting: 0 }, { utilization: 0.3 }, { costMs: 0.02 }]
    assert.deepStrictEqual(loads.map((load) => grows(policy, load)), [true, false, false, false])
  },
  "absorbs a step to 70% within two seconds": (policy, seed) => {
    const model = new ScalingModel(policy, seed, { ...four, rate: () => 560 })
    assert.strictEqual(model.shed, 0)
    assert.isBelow(p99(model, 2000), 50)
    assert.isAtMost(model.started, 7)
  },
  "fills a 16-core machine": (policy, seed) => {
    const model = new ScalingModel(policy, seed, { costs: [50], limit: 16, rate: () => 300, ms: 2000 })
    assert.lengthOf(model.nodes[0]?.instances ?? [], 16)
  },
  "gives a slow node less work": (policy, seed) => {
    const model = new ScalingModel(policy, seed, { ...four, costs: [10, 100, 10, 10], rate: () => 450 })
    assert.isBelow(p99(model, 3000), 100)
  },
  "sheds sustained overload without losing throughput": (policy, seed) => {
    const model = new ScalingModel(policy, seed, { ...four, rate: () => 1600, ms: 7000 })
    assert.isBelow(p99(model, 4000), 600)
    assert.isAbove(model.served.length, 0.85 * 800 * 7)
  },
  "queues a burst": (policy, seed) => {
    const rate = (now: number) => now < 200 ? 500 : 1
    assert.strictEqual(new ScalingModel(policy, seed, { costs: [10], limit: 1, rate, ms: 3000 }).shed, 0)
  },
  "times an overload from the end of a catch-up": ({ make, observe }) => {
    const state = make(0)
    const flooded = { ...busy, waiting: 1000, starting: 0, limit: 1 }
    const shedsAt = Array.from({ length: 500 }, (_, i) => i * 20).find((now) => {
      observe(state, { ...flooded, now, isCatchingUp: now <= 5000 })
      return state.isOverloaded
    })
    assert.strictEqual(shedsAt, 6000)
  },
  "waits for slow starts before adding more": (policy, seed) => {
    const costs = Array.from({ length: 16 }, () => 10)
    const model = new ScalingModel(policy, seed, { costs, limit: 2, rate: () => 400, ms: 5000, startMs: 5000 })
    assert.isAtMost(model.started, 4)
  },
  "bounds each scale-out": ({ instancesPerNode, nodesToAdd }) => {
    const flooded = [{ ...busy, instances: 2, waiting: 1000 }]
    assert.strictEqual(instancesPerNode(flooded, { limit: 2, nodes: 1 }), 2)
    assert.strictEqual(instancesPerNode(flooded, { limit: 16, nodes: 2 }), 4)
    assert.strictEqual(instancesPerNode([{ ...busy, waiting: 3 }], { limit: 16, nodes: 3 }), 1)
    assert.strictEqual(nodesToAdd([{ ...busy, waiting: 1000 }], 1), 3)
    assert.strictEqual(nodesToAdd([busy, { ...busy, calls: 0, waiting: 0, saturated: false }], 16), 0)
  },
  "holds steady under load and shrinks afterward": (policy, seed) => {
    const scenario = { costs: [50], limit: 4, rate: (now: number) => now < 40_000 ? 40 : 1 }
    assert.strictEqual(new ScalingModel(policy, seed, { ...scenario, ms: 40_000 }).stopped, 0)
    assert.lengthOf(new ScalingModel(policy, seed, { ...scenario, ms: 75_000 }).nodes[0]?.instances ?? [], 1)
  },
  "treats stale and missing reports alike": ({ estimate }) => {
    const report = { load: { ...busy, costMs: 900 }, at: 0, inflight: 1, others: 500 }
    assert.strictEqual(estimate(report, busy, 0).calls, 501)
    for (const load of [report.load, undefined]) {
      assert.deepInclude(estimate({ ...report, load }, busy, 2000), { calls: 1, costMs: 10, saturated: false })
    }
  },
  "queues a call locally only behind a short queue": ({ isQueueShort }) => {
    assert.isTrue(isQueueShort({ costMs: 10, instances: 2, waiting: 2 }))
    assert.isFalse(isQueueShort({ costMs: 10, instances: 2, waiting: 5 }))
    for (const costMs of [0, 1000]) assert.isFalse(isQueueShort({ costMs, instances: 2, waiting: 0 }))
  },
  "prefers the local node when loads are equal": ({ prefersPeer, responseMs }) => {
    assert.isFalse(prefersPeer(busy, responseMs(busy)))
    assert.isTrue(prefersPeer(busy, responseMs({ ...busy, calls: 0 })))
  }
} satisfies Record<string, (policy: Policy, seed: number) => void>

const mutants: ReadonlyArray<readonly [original: string, replacement: string, violates: keyof typeof properties]> = [
  ["clamp(50 * costMs, 300, 5000)", "0", "keeps a light load on one instance"],
  ["self.utilization < highUtilization", "false", "ignores sequential, I/O-bound and very cheap calls"],
  ["costMs < minCostMs", "false", "ignores sequential, I/O-bound and very cheap calls"],
  ["instances + wanted > limit", "false", "absorbs a step to 70% within two seconds"],
  ["clamp(limit - instances, 0, wanted)", "wanted", "fills a 16-core machine"],
  ["Math.max(minCostMs, costMs) *", "10 *", "gives a slow node less work"],
  ["now - self.shortAt >= burstMs", "false", "sheds sustained overload without losing throughput"],
  ["now - self.shortAt >= burstMs", "true", "queues a burst"],
  ["|| isCatchingUp ||", "||", "times an overload from the end of a catch-up"],
  ["starting > 0 ? 0", "false ? 0", "waits for slow starts before adding more"],
  ["1 + maxGrowth", "Infinity", "bounds each scale-out"],
  ["maxGrowth * loads.length", "Infinity", "bounds each scale-out"],
  ["self.peak / lowUtilization", "self.peak / 2", "holds steady under load and shrinks afterward"],
  ["Math.min(0, needed - instances)", "0", "holds steady under load and shrinks afterward"],
  ["costMs > 0 && ", "", "queues a call locally only behind a short queue"],
  ["now - at > staleMs", "0 > staleMs", "treats stale and missing reports alike"],
  ["peerMs * 1.2 + minCostMs <", "peerMs <=", "prefers the local node when loads are equal"]
]

const seeds = [1, 2, 3, 4, 5]
const file = new URL("../../../../src/runtime/gateway/instances/ScalingPolicy.ts", import.meta.url)
const source = stripTypeScriptTypes(Fs.readFileSync(file, "utf8"))
  .replace(/(?<=from ")\.[^"]+/g, (path) => new URL(path, file).href)

describe("ScalingPolicy", () => {
  for (const [name, check] of Object.entries(properties)) {
    it.each(check.length > 1 ? seeds : [0])(`${name} (seed %i)`, (seed) => check(ScalingPolicy, seed))
  }

  it.each(mutants)("catches the mutant that replaces `%s` with `%s`", async (original, replacement, violates) => {
    assert.lengthOf(source.split(original), 2)
    const code = Buffer.from(source.replace(original, replacement)).toString("base64")
    const mutant: Policy = await import(`data:text/javascript;base64,${code}`)
    assert.throws(() => seeds.forEach((seed) => properties[violates](mutant, seed)), /^expected/)
  })
})
