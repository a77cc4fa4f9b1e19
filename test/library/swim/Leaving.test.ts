import { assert, describe, it } from "@effect/vitest"
import { accuse, address, among, id, left, Machine } from "./Machine.ts"

/** Completes the final state exchange. */
const endExchange = (machine: Machine): void => {
  for (const output of machine.outputs) {
    if (output._tag === "OpenStream") machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream })
  }
}

const acknowledge = (machine: Machine): void => {
  for (const peer of [1, 2, 3]) machine.receive(peer, { _tag: "LeftAck", bootId: 1000, from: id(peer) })
}

describe("Leaving", () => {
  it("notifies peers immediately and completes after enough acks", () => {
    const machine = among(5)
    machine.command({ _tag: "Leave" })
    endExchange(machine)
    const told = machine.sentOf("Left").filter(({ message }) => message.id === id(0))
    assert.isAtLeast(new Set(told.map(({ to }) => to.host)).size, 3)
    for (const peer of [1, 2]) machine.receive(peer, { _tag: "LeftAck", bootId: 1000, from: id(peer) })
    machine.receive(2, { _tag: "LeftAck", bootId: 1000, from: id(2) })
    machine.receive(3, { _tag: "LeftAck", bootId: 5, from: id(3) })
    assert.deepStrictEqual(machine.eventsOf("LeaveDone"), [])
    machine.receive(3, { _tag: "LeftAck", bootId: 1000, from: id(3) })
    assert.deepStrictEqual(machine.eventsOf("LeaveDone"), [{ _tag: "LeaveDone", acknowledged: 3 }])
  })

  it("notifies all of a small cluster, or two peers per required ack without `tellAll`", () => {
    for (const [members, tellAll, told] of [[20, true, 20], [20, false, 6], [70, true, 6]] as const) {
      const machine = among(members, { tellAll })
      machine.command({ _tag: "Leave" })
      assert.strictEqual(new Set(machine.sentOf("Left").map(({ to }) => to.host)).size, told)
    }
  })

  it("retries until the deadline if no peer responds", () => {
    const machine = among(5, { leaveTimeout: 1000 })
    machine.command({ _tag: "Leave" })
    machine.advance(999)
    assert.deepStrictEqual(machine.eventsOf("LeaveDone"), [])
    assert.isAbove(machine.sentOf("Left").length, 20)
    machine.advance(2)
    assert.deepStrictEqual(machine.eventsOf("LeaveDone"), [{ _tag: "LeaveDone", acknowledged: 0 }])
  })

  it("waits briefly for the final exchange", () => {
    const machine = among(5)
    machine.command({ _tag: "Leave" })
    acknowledge(machine)
    machine.advance(100)
    assert.lengthOf(machine.eventsOf("LeaveDone"), 0)
    endExchange(machine)
    assert.lengthOf(machine.eventsOf("LeaveDone"), 1)
    const other = among(5)
    other.command({ _tag: "Leave" })
    acknowledge(other)
    other.advance(600)
    assert.lengthOf(other.eventsOf("LeaveDone"), 1)
  })

  it("completes immediately when alone", () => {
    const machine = new Machine()
    machine.command({ _tag: "Leave" })
    assert.strictEqual(machine.eventsOf("LeaveDone").length, 1)
  })

  it("stops probing and refuting but still responds", () => {
    const machine = among(3)
    machine.command({ _tag: "Leave" })
    machine.clear()
    machine.receive(1, accuse("Dead", 0, 0))
    machine.receive(1, { _tag: "Ping", seq: 3, target: id(0), from: id(1), bootId: 1001, digest: 0 })
    machine.advance(5000)
    assert.isFalse(machine.sentOf("Alive").some(({ message }) => message.id === id(0)))
    assert.deepStrictEqual(machine.sentOf("Ping"), [])
    assert.strictEqual(machine.sentOf("Ack").length, 1)
  })

  it("sends the ack to the leaving member", () => {
    const machine = among(3)
    machine.receive(2, left(1, 0))
    assert.deepStrictEqual(machine.sentOf("LeftAck"), [])
    machine.receive(4, left(1, 0, true))
    assert.deepStrictEqual(
      machine.sentOf("LeftAck").map(({ to }) => to.host),
      [address(4).host],
      "where its packets come from"
    )
  })

  it("defers new metadata until it rejoins", () => {
    const machine = among(3)
    machine.command({ _tag: "Leave" })
    machine.clear()
    machine.command({ _tag: "SetMeta", meta: Uint8Array.of(1) })
    machine.advance(1000)
    const own = () => machine.sentOf("Alive").filter(({ message }) => message.id === id(0))
    assert.deepStrictEqual(own(), [])
    machine.command({ _tag: "Join", seeds: [address(1)] })
    machine.advance(10)
    assert.deepStrictEqual(own()[0]?.message.meta, Uint8Array.of(1))
  })

  it("rejoins with a higher incarnation", () => {
    const machine = among(3)
    machine.command({ _tag: "Leave" })
    machine.clear()
    machine.command({ _tag: "Join", seeds: [address(1)] })
    machine.advance(10)
    assert.isTrue(machine.sentOf("Alive").some(({ message }) => message.id === id(0) && message.incarnation === 1))
  })

  it("notifies every member of a small cluster but only a few of a large one", () => {
    const told = (members: number): number => {
      const machine = among(members, { eagerDelay: 0 })
      machine.command({ _tag: "Leave" })
      return new Set(machine.sentOf("Left").map(({ to }) => to.host)).size
    }
    assert.strictEqual(told(40), 40)
    assert.strictEqual(told(100), 6)
  })
})
