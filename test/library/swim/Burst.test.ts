import { assert, describe, it } from "@effect/vitest"
import { among, id, type Machine } from "./Machine.ts"

const publish = (machine: Machine, count: number): void => {
  for (let i = 0; i < count; i++) {
    machine.command({ _tag: "Broadcast", kind: "k", key: "", payload: new Uint8Array(20) })
  }
}

const direct = (machine: Machine) => machine.sentOf("Broadcast").filter(({ message }) => message.toAll === true)

describe("A burst of broadcasts", () => {
  it("goes to each member of a small cluster once, in order and at a bounded rate", () => {
    const machine = among(9)
    machine.answers = true
    publish(machine, 3000)
    machine.advance(200)
    const packets = machine.outputs.filter((output) =>
      output._tag === "Send" && output.messages.some((message) => "toAll" in message)
    )
    assert.isAtMost(packets.length, 4 * 2 * machine.params.eagerBudget)
    machine.advance(5000)
    const sent = Map.groupBy(direct(machine), ({ to }) => to.host)
    const expected = Array.from({ length: 2970 }, (_, i) => 30 + i)
    assert.strictEqual(sent.size, 9)
    for (const copies of sent.values()) assert.deepStrictEqual(copies.map(({ message }) => message.seq), expected)
    assert.isAtMost(machine.largest, 1400)
  })

  it("is gossiped in a larger cluster, as are later broadcasts in a small one", () => {
    const large = among(30)
    publish(large, 100)
    large.advance(500)
    assert.deepStrictEqual(direct(large), [])
    const small = among(3)
    publish(small, 100)
    small.advance(500)
    small.clear()
    publish(small, 1)
    small.advance(10)
    assert.deepInclude(small.sentOf("Broadcast").map(({ message: { seq, toAll } }) => [seq, toAll]), [100, undefined])
  })

  it("is delivered but not forwarded by its receivers", () => {
    const machine = among(5)
    const payload = new Uint8Array(1)
    machine.receive(1, {
      _tag: "Broadcast",
      origin: id(1),
      bootId: 1001,
      lane: 0,
      seq: 0,
      kind: "k",
      key: "",
      payload,
      toAll: true
    })
    machine.advance(1000)
    assert.lengthOf(machine.eventsOf("Delivered"), 1)
    assert.deepStrictEqual(machine.sentOf("Broadcast"), [])
  })
})
