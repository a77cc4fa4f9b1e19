import { assert, describe, it } from "@effect/vitest"
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { accuse, address, alive, among, id, left, Machine, start } from "./Machine.ts"

const self = (incarnation: number, extra: Partial<Message.Alive> = {}): Message.Alive => alive(0, incarnation, extra)

describe("Rumor", () => {
  it("converges on the highest claim despite reordering and duplicates (M1)", () => {
    const random = Prng.make(1)
    for (let run = 0; run < 200; run++) {
      const machine = among(2, { confirmProbes: false })
      let highest: Member.State = { incarnation: 0, status: "alive" }
      for (let i = 0; i < 20; i++) {
        const incarnation = Prng.below(random, 4)
        const status = Member.statusOf(Prng.below(random, 4))
        const claim: Message.Message = status === "alive"
          ? alive(1, incarnation)
          : status === "left"
          ? left(1, incarnation)
          : accuse("Suspect", 1, incarnation)
        if (status === "dead") machine.bury(1, incarnation)
        else machine.receive(2, claim)
        if (Member.compareState({ incarnation, status }, highest) > 0) highest = { incarnation, status }
        const known = Swim.member(machine.swim, id(1))
        assert.deepInclude(known, highest)
      }
    }
  })

  it("reports a leave that arrives after a failure", () => {
    const machine = among(2)
    machine.bury(1)
    machine.receive(2, left(1, 0))
    assert.strictEqual(machine.status(1), "left")
    assert.deepStrictEqual(machine.events.map(({ _tag }) => _tag), ["Suspected", "Failed", "Left"])
    machine.receive(2, accuse("Dead", 1, 0))
    assert.strictEqual(machine.status(1), "left")
  })

  it("distinguishes joins, failures, recoveries and updates", () => {
    const machine = new Machine()
    machine.receive(1, alive(1))
    machine.receive(1, alive(1, 1, { meta: new Uint8Array([1]) }))
    machine.receive(2, accuse("Suspect", 1, 1))
    machine.receive(1, alive(1, 2, { meta: new Uint8Array([1]) }))
    machine.bury(1, 2)
    machine.receive(1, alive(1, 3, { meta: new Uint8Array([1]) }))
    assert.deepStrictEqual(machine.events.map(({ _tag }) => _tag), [
      "Joined",
      "Updated",
      "Suspected",
      "Refuted",
      "Suspected",
      "Failed",
      "Joined"
    ])
  })

  it("refutes directly to every accuser but raises its incarnation once (M2)", () => {
    const machine = among(2)
    for (const message of [accuse("Suspect", 0, 0), accuse("Dead", 0, 0), left(0, 0)]) {
      machine.clear()
      machine.receive(2, message)
      assert.deepInclude(machine.sentOf("Alive").find(({ to }) => to.host === address(2).host)?.message, self(1))
    }
    assert.strictEqual(machine.swim.incarnation, 1)
    machine.receive(2, accuse("Dead", 0, 41))
    assert.strictEqual(machine.swim.incarnation, 42)
  })

  it("refutes a forged maximum incarnation without overflowing", () => {
    const machine = among(2)
    const highest = start + 86_400_000
    machine.receive(2, accuse("Dead", 0, highest + 1), self(Number.MAX_SAFE_INTEGER))
    assert.strictEqual(machine.swim.incarnation, 0)
    assert.deepStrictEqual(machine.rejected, ["incarnation-too-high", "incarnation-too-high"])
    machine.receive(2, accuse("Dead", 0, highest))
    assert.strictEqual(machine.swim.incarnation, highest + 1)
  })

  it("accepts a refutation after any forged incarnation", () => {
    const machine = among(2)
    const highest = start + 86_400_000
    for (const forged of [alive(1, Number.MAX_SAFE_INTEGER), alive(1, highest + 1), accuse("Dead", 1, 2 ** 52)]) {
      machine.receive(2, forged)
      assert.deepInclude(Swim.member(machine.swim, id(1)), { incarnation: 0, status: "alive" })
    }
    machine.bury(1, highest)
    assert.strictEqual(machine.status(1), "dead")
    machine.advance(1)
    machine.receive(1, alive(1, highest + 1))
    assert.strictEqual(machine.status(1), "alive")
  })

  it("corrects a peer that forwards a stale accusation", () => {
    const machine = among(3)
    machine.receive(1, alive(1, 5))
    machine.clear()
    machine.receive(2, accuse("Suspect", 1, 3))
    assert.deepInclude(machine.sentOf("Alive").find(({ to }) => to.host === address(2).host)?.message, alive(1, 5))
    machine.clear()
    machine.receive(2, accuse("Suspect", 1, 3))
    assert.deepStrictEqual(machine.sentOf("Alive"), [], "once a second")
  })

  it("ignores accusations against unknown members", () => {
    const machine = new Machine()
    machine.receive(2, accuse("Dead", 5, 0), accuse("Suspect", 5, 0), left(5, 0))
    assert.strictEqual(machine.status(5), undefined)
    assert.deepStrictEqual(machine.events, [])
  })

  it("ignores claims with a different boot ID", () => {
    const machine = among(2)
    machine.receive(2, { ...accuse("Dead", 1, 9), bootId: 5 })
    assert.strictEqual(machine.status(1), "alive")
  })

  it("permanently replaces a process with a newer one at the same address", () => {
    const machine = among(2)
    const fresh = alive(1, 0, { bootId: 5, startedAt: start + 100 })
    machine.receive(1, fresh)
    assert.deepStrictEqual(machine.events.map(({ _tag }) => _tag), ["Replaced"])
    assert.strictEqual(Swim.member(machine.swim, id(1))?.bootId, 5)
    machine.receive(2, alive(1, 99))
    assert.strictEqual(Swim.member(machine.swim, id(1))?.bootId, 5)
  })

  it("times out a new process that is already suspect when it replaces the old one", () => {
    const machine = among(1)
    const fresh = alive(1, 0, { bootId: 5, startedAt: start + 100 })
    machine.receive(2, { ...fresh, _tag: "State", status: "suspect", age: 10, from: id(2) })
    assert.deepInclude(Swim.member(machine.swim, id(1)), { bootId: 5, status: "suspect" })

    machine.advance(60_000)
    assert.strictEqual(machine.status(1), "dead")
  })

  it("keeps the older of two processes with one name until it dies, and notifies the newer", () => {
    const machine = among(2)
    const elsewhere = alive(1, 0, { bootId: 5, startedAt: start + 100, address: address(7) })
    machine.receive(7, elsewhere)
    assert.strictEqual(Swim.member(machine.swim, id(1))?.bootId, 1001)
    assert.deepInclude(machine.sentOf("Alive").find(({ to }) => to.host === address(7).host)?.message, alive(1))
    machine.bury(1)
    machine.receive(7, elsewhere)
    assert.strictEqual(Swim.member(machine.swim, id(1))?.bootId, 5)
  })

  it("supersedes its previous process even if the clock was set back", () => {
    for (const startedAt of [start - 5, start, start + 5]) {
      const machine = among(1)
      machine.receive(1, self(3, { bootId: 7, startedAt }))
      const said = machine.sentOf("Alive").find(({ to }) => to.host === address(1).host)?.message
      assert.isTrue(said?._tag === "Alive" && Member.compareRun(said, { startedAt, bootId: 7 }) > 0)
      assert.lengthOf(machine.eventsOf("NameConflict"), 0)
    }
    const machine = among(1)
    machine.receive(1, self(0, { bootId: 7, startedAt: start + 10 * 86_400_000 }))
    assert.deepStrictEqual(machine.rejected, ["start-in-the-future"])
    assert.strictEqual(machine.swim.self.startedAt, start)
  })

  it("reports a name conflict only for an older member at another address", () => {
    const other = { bootId: 7, address: address(9) }
    const conflicts = (message: Message.Alive): number => {
      const machine = among(1)
      machine.receive(9, message)
      return machine.eventsOf("NameConflict").length
    }
    assert.strictEqual(conflicts(self(0, { ...other, startedAt: start - 5 })), 1)
    assert.strictEqual(conflicts(self(0, { ...other, startedAt: start + 5 })), 0)
    assert.strictEqual(conflicts(self(0, { bootId: 7, startedAt: start - 5 })), 0)
  })

  it("checks that the older member is alive before reporting a conflict", () => {
    const rival = self(0, { bootId: 7, startedAt: start - 5, address: address(9) })
    const machine = among(1)
    machine.receive(1, rival)
    assert.lengthOf(machine.eventsOf("NameConflict"), 0)
    const told = machine.sentOf("Alive").filter(({ message, to }) =>
      message.id === id(0) && to.host === address(9).host
    )
    assert.lengthOf(told, 1)
    for (let second = 0; second < 30; second++) {
      machine.advance(1000)
      machine.receive(1, rival)
    }
    assert.lengthOf(machine.eventsOf("NameConflict"), 0)
    machine.advance(6000)
    machine.receive(1, rival)
    assert.lengthOf(machine.eventsOf("NameConflict"), 1, "all say so for longer than a death stays unknown")
  })

  it("supersedes a newer process with its name that has died", () => {
    const machine = among(1)
    const { bootId: _bootId, ...later } = self(0)
    machine.receive(1, {
      ...later,
      _tag: "State",
      bootId: 7,
      startedAt: start + 500,
      status: "dead",
      age: 10
    })
    assert.strictEqual(Swim.self(machine.swim).startedAt, start + 501)
    assert.strictEqual(machine.swim.incarnation, 1)
  })

  it("rejects start times more than a day ahead", () => {
    const machine = new Machine()
    machine.receive(1, alive(1, 0, { startedAt: start + 25 * 3_600_000 }))
    assert.strictEqual(machine.status(1), undefined)
    assert.deepStrictEqual(machine.rejected, ["start-in-the-future"])
  })

  it("limits the number of members", () => {
    const machine = new Machine({ maxMembers: 16 })
    for (let i = 1; i <= 30; i++) machine.receive(i, alive(i))
    assert.strictEqual(Swim.members(machine.swim).length, 16)
    assert.strictEqual(machine.rejected.length, 15)
  })
})
