import { assert, describe, it } from "@effect/vitest"
import * as Patience from "../../../../src/library/cluster/election/Patience.ts"
import * as Member from "../../../../src/library/swim/Member.ts"
import { ControlSim } from "../ControlSim.ts"

const timeout = (patience: Patience.Patience): number => Patience.timeout(patience, 300, 100)

describe("a witness's heartbeat timeout", () => {
  it("ignores ordinary jitter", () => {
    const patience = Patience.make(0)
    Patience.observe(patience, 40, 0)
    assert.strictEqual(timeout(patience), 300)
  })

  it("grows with measured delays, up to ten seconds, and returns to normal within a minute or so", () => {
    const patience = Patience.make(0)
    Patience.observe(patience, 250, 0)
    assert.strictEqual(timeout(patience), 1100)
    Patience.observe(patience, 3_600_000, 0)
    assert.strictEqual(timeout(patience), 10_000)
    Patience.observe(patience, 0, 60_000)
    assert.strictEqual(timeout(patience), 300)
  })

  it("doubles after each needless failover in an overloaded cluster, for a minute", () => {
    const patience = Patience.make(0)
    Patience.observe(patience, 200, 0)
    Patience.backOff(patience, 300, 0)
    Patience.backOff(patience, 300, 0)
    Patience.observe(patience, 0, 50_000)
    assert.strictEqual(timeout(patience), 1200)
    Patience.observe(patience, 0, 60_000)
    assert.strictEqual(timeout(patience), 300)
  })

  it("backs off only briefly if one master paused in a calm cluster", () => {
    const patience = Patience.make(0)
    Patience.backOff(patience, 300, 0)
    Patience.observe(patience, 0, 1000)
    assert.strictEqual(timeout(patience), 600)
    Patience.observe(patience, 0, 2000)
    assert.strictEqual(timeout(patience), 300)
  })

  it("never falls below --master-timeout", () => {
    assert.strictEqual(Patience.timeout(Patience.make(0), 60_000, 100), 60_000)
  })
})

const started = (size: number): ControlSim => {
  const sim = new ControlSim({ seed: 6 })
  for (let i = 1; i <= size; i++) {
    sim.start(`n${i}`)
    sim.runFor(100)
  }
  sim.runFor(5000)
  return sim
}

describe("a cluster", () => {
  it("waits longer for a master whose heartbeats have been late, but not for one that has exited", () => {
    const sim = started(5)
    for (const pauseMs of [500, 1200, 2500]) {
      sim.pause("n1")
      sim.runFor(pauseMs)
      sim.resume("n1")
      sim.runFor(500)
    }
    assert.strictEqual(sim.commonReign()?.epoch, 1)
    sim.kill("n1")
    assert.isTrue(sim.runUntil(() => sim.master()?.id === "n2", 50))
  })

  it("backs off after replacing a master that was only paused", () => {
    const sim = started(7)
    for (const id of ["n1", "n2"]) {
      sim.pause(id)
      sim.runFor(1200)
      sim.resume(id)
      sim.runFor(200)
    }
    sim.runFor(3000)
    assert.deepInclude(sim.commonReign(), { epoch: 2, id: Member.id("n2") })
  })
})
