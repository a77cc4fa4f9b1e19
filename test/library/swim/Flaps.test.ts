import { assert, describe, it } from "@effect/vitest"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { alive, among, id, type Machine, start } from "./Machine.ts"

const left = (machine: Machine): Array<number> => Swim.health(machine.swim).quarantined.map((each) => each.left)

/** Fails a member and immediately revives it. */
const flap = (machine: Machine, incarnation: number): void => {
  machine.bury(1, incarnation)
  machine.receive(1, alive(1, incarnation + 1))
}

const calm = (): Machine => {
  const machine = among(5)
  machine.answers = true
  return machine
}

describe("Flaps", () => {
  it("quarantines after two failures in two minutes, doubling for each further one", () => {
    const machine = calm()
    flap(machine, 0)
    assert.deepStrictEqual(left(machine), [])
    machine.advance(100_000)
    flap(machine, 1)
    assert.deepStrictEqual(left(machine), [60_000])
    assert.deepStrictEqual(Swim.health(machine.swim).quarantined[0]?.id, id(1))
    machine.advance(100_000)
    assert.deepStrictEqual(left(machine), [])
    flap(machine, 2)
    assert.deepStrictEqual(left(machine), [120_000])
    for (let i = 3; i < 20; i++) flap(machine, i)
    assert.deepStrictEqual(left(machine), [3_600_000], "up to an hour")
    assert.strictEqual(machine.status(1), "alive", "for the protocol it is a member like others")
  })

  it("counts a restart that beats failure detection", () => {
    const machine = calm()
    for (let run = 1; run <= 10; run++) {
      machine.receive(1, alive(1, 0, { bootId: 5000 + run, startedAt: start + 1000 + run }))
      machine.advance(5000)
    }
    assert.lengthOf(machine.eventsOf("Replaced"), 10)
    assert.lengthOf(machine.eventsOf("Failed"), 0)
    assert.isAbove(left(machine)[0] ?? 0, 3_500_000)
    machine.receive(3, { _tag: "Left", own: true, id: id(3), bootId: 1003, incarnation: 0 })
    machine.receive(3, alive(3, 0, { bootId: 6000, startedAt: start + 1000 }))
    machine.receive(3, { _tag: "Left", own: true, id: id(3), bootId: 6000, incarnation: 0 })
    machine.receive(3, alive(3, 0, { bootId: 6001, startedAt: start + 1001 }))
    assert.lengthOf(left(machine), 1, "who says goodbye first did not die")
  })

  it("ignores old failures and graceful leaves", () => {
    const machine = calm()
    flap(machine, 0)
    machine.advance(130_000)
    flap(machine, 1)
    machine.receive(2, { _tag: "Left", own: false, id: id(3), bootId: 1003, incarnation: 0 })
    machine.receive(3, alive(3, 1), { _tag: "Left", own: false, id: id(3), bootId: 1003, incarnation: 1 })
    assert.deepStrictEqual(left(machine), [])
    machine.advance(200_000)
    assert.strictEqual(machine.swim.flaps.size, 0)
  })

  it("tracks a bounded number of members", () => {
    const machine = calm()
    for (let i = 10; i < 5000; i++) {
      machine.receive(2, alive(i))
      machine.bury(i)
    }
    assert.strictEqual(machine.swim.flaps.size, 4096)
  })
})
