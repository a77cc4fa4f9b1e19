/** How a member treats a peer's claim that another member is dead. */
import { assert, describe, it } from "@effect/vitest"
import type * as Message from "../../../src/library/swim/Message.ts"
import { accuse, address, alive, among, id, type Machine } from "./Machine.ts"

const healthy = (params: Parameters<typeof among>[1] = {}): Machine => {
  const machine = among(8, params)
  machine.answers = true
  return machine
}

const entry: Message.State = { ...alive(1), _tag: "State", status: "dead", age: 5000 }

describe("An accusation that lacks confirmations", () => {
  it("is gossiped again after the next failed probe, in case another accuser's replaced it", () => {
    const machine = among(3, { awareness: false })
    const { message: { id: suspect } } = machine.until("Suspect", 3000)
    const index = [1, 2, 3].find((each) => id(each) === suspect) ?? assert.fail()
    machine.receive(9, accuse("Suspect", index, 0, 9))
    machine.clear()
    machine.advance(6000)
    assert.isTrue(
      machine.sentOf("Suspect").some(({ message, to }) =>
        message.id === suspect && message.from === id(0) && to.host !== address(index).host
      )
    )
  })
})

describe("A peer's verdict", () => {
  it.each([accuse("Dead", 1, 0), accuse("Dead", 1, 3), entry])("is a suspicion that can be refuted: %j", (verdict) => {
    const machine = healthy()
    machine.receive(2, verdict)
    machine.advance(3400)
    assert.strictEqual(machine.status(1), "suspect")
    assert.deepStrictEqual(machine.sentOf("Dead"), [])
    assert.isTrue(machine.sentOf("Suspect").some(({ to }) => to.host === address(1).host))

    machine.receive(1, alive(1, 4))
    machine.advance(60_000)
    assert.deepStrictEqual(machine.events.map(({ _tag }) => _tag), ["Suspected", "Refuted"])
  })

  it("is not believed sooner because others confirm or repeat it", () => {
    const machine = healthy()
    for (const from of [2, 3, 4]) machine.receive(from, accuse("Suspect", 1, 0, from), accuse("Dead", 1, 0, from))
    machine.advance(2000)
    machine.receive(5, accuse("Dead", 1, 0, 5))
    assert.strictEqual(machine.status(1), "suspect")
  })

  it.each([700, 1500, 3000])("does not fail a member that is paused for %i ms when it arrives", (pause) => {
    const machine = healthy()
    machine.answers = false
    machine.receive(2, accuse("Dead", 1, 0))
    machine.advance(pause)
    machine.receive(1, alive(1, 1))
    assert.strictEqual(machine.status(1), "alive")
    assert.deepStrictEqual(machine.eventsOf("Failed"), [])
    assert.deepStrictEqual(machine.sentOf("Dead"), [])
  })

  it("takes effect within the shortest suspicion timeout", () => {
    const machine = healthy()
    machine.receive(2, accuse("Dead", 1, 0))
    machine.advance(4000)
    assert.strictEqual(machine.status(1), "dead")
  })

  it("leaves time to ask the suspect, even about an old suspicion", () => {
    const machine = healthy({ confirmProbes: false })
    machine.receive(2, accuse("Suspect", 1, 0))
    machine.advance(10_000)
    machine.clear()
    machine.receive(2, accuse("Dead", 1, 0))
    machine.advance(400)
    assert.strictEqual(machine.status(1), "suspect")
    assert.isTrue(machine.sentOf("Ask").some(({ message }) => message.id === id(1)))
    machine.advance(100)
    assert.strictEqual(machine.status(1), "dead")
  })

  it("takes effect at once if this member has asked the suspect in vain", () => {
    const machine = healthy()
    for (const from of [2, 3, 4]) machine.receive(from, accuse("Suspect", 1, 0, from))
    machine.advance(3500)
    assert.strictEqual(machine.status(1), "suspect")
    machine.receive(2, accuse("Dead", 1, 0))
    assert.strictEqual(machine.status(1), "dead")
  })

  it("takes effect at once if the suspect refuses a connection", () => {
    const machine = healthy()
    machine.bury(1)
    assert.strictEqual(machine.status(1), "dead")
  })

  it("changes nothing once it has been refuted", () => {
    const machine = healthy()
    machine.receive(1, alive(1, 1))
    machine.bury(1, 0)
    assert.deepStrictEqual(machine.events, [])
  })

  it("is believed without `askFirst`", () => {
    const machine = healthy({ askFirst: false })
    machine.receive(2, accuse("Dead", 1, 0))
    assert.strictEqual(machine.status(1), "dead")
  })
})
