import { assert, describe, it } from "@effect/vitest"
import * as Election from "../../../../src/library/cluster/election/Election.ts"
import { beatInterval } from "../../../../src/library/cluster/election/Timing.ts"
import { Writers } from "../../../tools/Writers.ts"
import { ControlSim } from "../ControlSim.ts"

describe("Election", () => {
  it("has one module that writes each field of its state", () => {
    const owners = {
      reign: "Election",
      reignSince: "Election",
      masterSince: "Election",
      soleMasterSince: "Election",
      pending: "Election",
      rival: "Election",
      expected: "Election",
      epochs: "Epochs",
      witnessing: "Patience, Witness",
      candidacy: "Claim",
      beats: "BeatSender",
      greetings: "Greetings",
      recall: "Recall",
      handover: "HandoverDriver"
    }
    const writers = new Writers()
    const sim = new ControlSim({ seed: 1 })
    for (const id of ["n1", "n2", "n3", "n4", "n5"]) {
      const { election } = sim.start(id).state
      for (const field of Object.keys(owners)) writers.watchField(election, field, field)
      sim.runFor(1000)
    }

    const faults = [
      () => sim.handover("n1", "n2"),
      () => sim.pause("n2"),
      () => sim.resume("n2"),
      () => sim.partition(["n5"], ["n1", "n2", "n3", "n4"]),
      () => sim.heal()
    ]
    for (const fault of faults) {
      fault()
      sim.runFor(15_000)
    }
    assert.deepStrictEqual(writers.owners(), owners)
  })

  it("a master schedules heartbeats only when it has peers", () => {
    const sim = new ControlSim({ seed: 1 })
    sim.start("n1")
    sim.runFor(10_000)
    const { election, topology } = sim.node("n1").state
    assert.strictEqual(Election.nextWake(election, topology, sim.now), Infinity)
    sim.start("n2")
    sim.runFor(2000)
    assert.isAtMost(Election.nextWake(election, topology, sim.now) - sim.now, beatInterval(2))
  })

  it("a longer master timeout outlasts a stall, but does not delay the successor of a dead master", () => {
    const epochAfterStall = (options: { readonly masterTimeoutMs?: number }) => {
      const sim = new ControlSim({ seed: 1 })
      for (const id of ["n1", "n2", "n3"]) sim.start(id, options)
      sim.runFor(5000)
      const before = sim.commonReign()?.epoch
      sim.pause("n1")
      sim.runFor(2000)
      sim.resume("n1")
      sim.runFor(2000)
      return { sim, isReplaced: sim.commonReign()?.epoch !== before }
    }
    assert.isTrue(epochAfterStall({}).isReplaced)
    const { isReplaced, sim } = epochAfterStall({ masterTimeoutMs: 10_000 })
    assert.isFalse(isReplaced)
    sim.kill("n1")
    assert.isTrue(sim.runUntil(() => sim.commonReign()?.id === "n2", 1000))
  })

  it("two slow nodes do not keep replacing each other", () => {
    const sim = new ControlSim({ seed: 1 })
    for (const id of ["n1", "n2", "n3", "n4"]) sim.start(id)
    for (const id of ["n1", "n2"]) {
      sim.runFor(5000)
      sim.pause(id)
      sim.runFor(2000)
      sim.resume(id)
    }
    sim.runFor(2000)
    assert.strictEqual(sim.commonReign()?.id, "n3")
  })

  it("a witness's timer fires only when a heartbeat is late", () => {
    const sim = new ControlSim({ seed: 1 })
    for (const id of ["n1", "n2"]) sim.start(id)
    sim.runFor(5000)
    const { election, topology } = sim.node("n2").state
    const heard = () => election.witnessing.watch?.lastBeat ?? Number.NaN
    for (let beat = 0; beat < 20; beat++) {
      const last = heard()
      assert.isTrue(sim.runUntil(() => heard() > last, 1000))
      assert.isAbove(Election.nextWake(election, topology, sim.now), heard() + beatInterval(2))
    }
    sim.kill("n1")
    sim.runFor(750)
    assert.isAtMost(Election.nextWake(election, topology, sim.now) - sim.now, 100)
  })
})
