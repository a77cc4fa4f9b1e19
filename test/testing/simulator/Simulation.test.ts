import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Members from "../../../src/library/swim/Members.ts"
import * as Params from "../../../src/library/swim/Params.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Codec from "../../../src/library/wire/Codec.ts"
import * as Packet from "../../../src/library/wire/Packet.ts"
import * as Plan from "../../../src/testing/simulator/Plan.ts"
import * as Scenarios from "../../../src/testing/simulator/Scenarios.ts"
import { Simulation } from "../../../src/testing/simulator/Simulation.ts"
import * as Sizes from "../../../src/testing/simulator/Sizes.ts"
import * as Trial from "../../../src/testing/simulator/Trial.ts"
import * as Messages from "../../library/wire/Messages.ts"

const base: Plan.Plan = {
  name: "test",
  seed: 1,
  nodes: 5,
  profile: "lan",
  settings: "shoal",
  params: {},
  network: Plan.calm,
  actions: [],
  duration: 20_000,
  untilKnown: false,
  converges: false,
  anomalous: []
}

const make = (plan: Partial<Plan.Plan> = {}): Simulation => {
  const whole = { ...base, ...plan }
  assert.isUndefined(Plan.problem(whole))
  return new Simulation({ plan: whole, params: Result.getOrThrow(Plan.params(whole)) })
}

const undelivered = (network: Partial<Plan.Network>, duration = 20_000): Map<string, number> => {
  const sim = make({ network: { ...Plan.calm, ...network } })
  sim.run(duration)
  return sim.undelivered
}

const active = (sim: Simulation): Array<number> => sim.nodes.map(({ swim }) => swim?.table.active ?? 0)

describe("Simulation", () => {
  it("starts with members that all know each other, as if they had joined", () => {
    const sim = make()
    assert.isTrue(sim.isConverged())
    assert.deepStrictEqual(active(sim), [4, 4, 4, 4, 4])
    for (const { swim } of sim.nodes) {
      assert.isDefined(swim)
      let sum = 0
      Members.forEach(swim.table, (row) => {
        sum = (sum + Members.hash(swim.table, row)) >>> 0
      })
      assert.strictEqual(swim.table.sum, sum)
    }
    sim.run(120_000)
    assert.isTrue(sim.isConverged())
  })

  it("behaves the same with and without real encoding (M6, M7)", () => {
    for (const name of ["chaos", "flood", "storm", "slow"]) {
      const scenario = Scenarios.find(name)
      assert.isDefined(scenario)
      const plan = { ...scenario.plan({ seed: 3, nodes: 6, count: 40 }), duration: 30_000, converges: false }
      const counted = Trial.run({ plan })
      const real = Trial.run({ plan, bytes: true })
      assert.deepStrictEqual(real.violations, [])
      assert.strictEqual(real.trace, counted.trace, name)
    }
  })

  it("computes the exact size of every message type", () => {
    const packet = Packet.make(Codec.binary)
    const sizeOf = Sizes.make(Codec.binary, packet)
    const random = Prng.make(1)
    for (let round = 0; round < 5000; round++) {
      const message = Messages.make(random)
      assert.strictEqual(sizeOf(message), packet.sizeOf(message), JSON.stringify(message))
    }
  })

  it("applies the configured loss, limits and delays", () => {
    assert.strictEqual(undelivered({}).size, 0)
    assert.isAbove(undelivered({ loss: 0.3 }).get("loss") ?? 0, 20)
    assert.isAbove(undelivered({ mtu: 60 }).get("mtu") ?? 0, 20)
    assert.isAbove(undelivered({ ttl: 0.3 }).get("ttl") ?? 0, 20)
    const slow = make({ network: { ...Plan.calm, bandwidth: 100 } })
    slow.run(20_000)
    assert.isAbove(Math.max(...slow.nodes.map(({ freeAt }) => freeAt - slow.now)), 100)
  })

  it("draws delays from every kind of distribution", () => {
    const distributions = [
      { _tag: "Uniform", from: 1, to: 2 },
      { _tag: "Exponential", least: 1, mean: 1 },
      { _tag: "Lognormal", median: 5, sigma: 0.5 },
      { _tag: "Table", quantiles: [1, 2, 10] }
    ] as const
    for (const latency of distributions) {
      const sim = make({ network: { ...Plan.calm, latency } })
      sim.run(30_000)
      assert.isTrue(sim.isConverged(), latency._tag)
    }
  })

  it("heals a partition while tombstones remain, or at any time with a seed (M4)", () => {
    const scenario = Scenarios.find("partition")
    assert.isDefined(scenario)
    assert.isAtLeast(Params.lan.rejoinFor, Params.lan.tombstoneRetention)
    const minute = 60_000
    const params = { tombstoneRetention: 90 * minute }
    const broken = (duration: number, count?: number): number =>
      Trial.run({ plan: scenario.plan({ seed: 1, nodes: 4, duration, count, params }) }).violations.length
    assert.strictEqual(broken(80 * minute), 0)
    assert.strictEqual(broken(100 * minute), 1)
    assert.strictEqual(broken(100 * minute, 1), 0)
  })

  it("enforces partitions and isolation", () => {
    const split = make({ actions: [{ _tag: "Partition", at: 1000, groups: [[0, 1]] }] })
    split.run(30_000)
    assert.deepStrictEqual(active(split), [1, 1, 2, 2, 2])
    const alone = make({ actions: [{ _tag: "Isolate", at: 1000, nodes: [2] }] })
    alone.run(60_000)
    assert.deepStrictEqual(active(alone), [3, 3, 0, 3, 3])
  })

  it("supports one-way cuts", () => {
    const sim = make({ nodes: 2, actions: [{ _tag: "Cut", at: 1000, from: [0], to: [1] }] })
    sim.run(2000)
    assert.isFalse(sim.nodes[0] !== undefined && sim.nodes[1] !== undefined && sim.reaches(sim.nodes[0], sim.nodes[1]))
    assert.isTrue(sim.nodes[0] !== undefined && sim.nodes[1] !== undefined && sim.reaches(sim.nodes[1], sim.nodes[0]))
  })

  it("delivers buffered input after a short pause without failing the member", () => {
    const sim = make({
      actions: [{ _tag: "Pause", at: 1000, nodes: [0] }, { _tag: "Resume", at: 3000, nodes: [0] }]
    })
    sim.run(2900)
    assert.isAbove(sim.nodes[0]?.queue.length ?? 0, 0)
    sim.run(20_000)
    assert.strictEqual(sim.nodes[0]?.queue.length, 0)
    assert.isTrue(sim.isConverged())
  })

  it("drops datagrams that overflow a paused member's buffer", () => {
    const sim = make({
      nodes: 10,
      network: { ...Plan.calm, buffer: 5 },
      actions: [{ _tag: "Pause", at: 1000, nodes: [0] }]
    })
    sim.run(20_000)
    assert.isAbove(sim.nodes[0]?.dropped ?? 0, 0)
    assert.isAtMost(sim.nodes[0]?.queue.filter(({ _tag }) => _tag === "Received").length ?? 0, 5)
  })

  it("probes more often with a fast clock and tolerates clock jumps", () => {
    const sim = make({
      nodes: 3,
      actions: [
        { _tag: "Drift", at: 0, nodes: [0], rate: 2 },
        { _tag: "Jump", at: 30_000, nodes: [1], by: 100_000 }
      ]
    })
    sim.run(60_000)
    const packets = (of: Simulation): number => of.nodes.reduce((sum, node) => sum + node.packets, 0)
    const right = make({ nodes: 3 })
    right.run(60_000)
    assert.closeTo(packets(sim) / packets(right), 4 / 3, 0.1)
    assert.isTrue(sim.isConverged())
  })

  it("accepts custom identities, codecs and settings", () => {
    const plan = { ...base, params: { probeInterval: 500, probeTimeout: 200 }, converges: true }
    const outcome = Trial.run({
      plan,
      codec: Codec.json,
      bytes: true,
      identity: (index) => ({
        id: `käse-${index}`,
        address: { host: "192.168.7.7", port: 9000 + index },
        meta: new Uint8Array([index])
      })
    })
    assert.deepStrictEqual(outcome.violations, [])
    assert.closeTo(outcome.packetsPerSecond, 4, 0.2)
  })

  it("rejects an invalid plan and names the field", () => {
    const problems: ReadonlyArray<readonly [Partial<Plan.Plan>, RegExp]> = [
      [{ duration: 0 }, /^duration/],
      [{ network: { ...Plan.calm, loss: 2 } }, /^network\.loss must be between 0 and 1/],
      [{ network: { ...Plan.calm, latency: { _tag: "Uniform", from: 2, to: 1 } } }, /^network\.latency must/],
      [{ actions: [{ _tag: "Crash", at: 0, nodes: [7] }] }, /^actions\.0 refers to member 7/],
      [{ actions: [{ _tag: "Heal", at: -1 }] }, /^actions\.0\.at/],
      [{ params: { colour: 1 } }, /^params\.colour: no such setting/],
      [{ params: { askFirst: 1 } }, /^params\.askFirst must be a boolean/],
      [{ params: { relays: 99 } }, /^params\.relays must be 0 to 32/]
    ]
    for (const [change, expected] of problems) assert.match(Plan.problem({ ...base, ...change }) ?? "", expected)
  })
})
