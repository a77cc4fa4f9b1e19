import { assert, describe, it } from "@effect/vitest"
import { accuse, alive, among, id, Machine } from "./Machine.ts"

const about = (machine: ReturnType<typeof among>, index: number): Array<number> =>
  machine.sentOf("Alive").filter(({ message }) => message.id === id(index)).map(({ at }) => at)

describe("Spread", () => {
  it("packs membership updates before broadcasts, without duplicates", () => {
    const machine = among(20, { eagerDelay: 0 })
    machine.command({ _tag: "Broadcast", kind: "k", key: "", payload: new Uint8Array(10) })
    machine.clear()
    machine.advance(250)
    const packets = machine.outputs.flatMap((output) =>
      output._tag === "Send" ? [output.messages.map(({ _tag }) => _tag).filter((tag) => tag !== "Ping")] : []
    )
    assert.isAbove(packets.length, 2)
    for (const packet of packets) assert.strictEqual(packet.indexOf("Broadcast"), packet.length - 1)
  })

  it("sends a failure to all of a small cluster only with `tellAll`", () => {
    for (const tellAll of [true, false]) {
      const machine = among(20, { tellAll, askFirst: false, suspicionBeta: 1, streamPing: false })
      machine.answers = true
      machine.receive(2, accuse("Suspect", 1, 0))
      machine.advance(5500)
      const [first] = machine.sentOf("Dead")
      const atOnce = machine.sentOf("Dead").filter(({ at }) => at === first?.at)
      if (tellAll) assert.strictEqual(atOnce.length, 19)
      else assert.isBelow(atOnce.length, 5)
    }
  })

  it("forwards updates after 2 ms, then periodically, within the transmit limit", () => {
    const machine = among(50, { streamPing: false })
    machine.answers = true
    machine.advance(10_000)
    machine.clear()
    const began = machine.now
    machine.receive(1, alive(1, 1))
    machine.advance(5000)
    const sends = about(machine, 1).map((at) => at - began)
    assert.strictEqual(sends.length, 8)
    assert.strictEqual(sends.filter((at) => at <= 10).length, 6)
    assert.closeTo(sends[0] ?? 0, 2, 0.01)
  })

  it("uses only gossip rounds and pings when eager forwarding is off", () => {
    const machine = among(50, { eagerDelay: 0, streamPing: false })
    machine.answers = true
    machine.advance(10_000)
    machine.clear()
    const began = machine.now
    machine.receive(1, alive(1, 1))
    machine.advance(5000)
    assert.strictEqual(about(machine, 1).length, 8)
    assert.isAbove((about(machine, 1).at(-1) ?? 0) - began, 200)
  })

  it("gossips to every member of a small cluster before repeating a target", () => {
    const machine = among(8, { streamPing: false, probeInterval: 60_000, pushPullInterval: 60_000 })
    machine.advance(10_000)
    machine.clear()
    machine.command({ _tag: "SetMeta", meta: new Uint8Array([1]) })
    machine.advance(1000)
    const targets = machine.sentOf("Alive").filter(({ message }) => message.id === id(0)).map(({ to }) => to.host)
    assert.strictEqual(targets.length, 8)
    assert.isAtLeast(new Set(targets).size, 7)
  })

  it("limits eager packets per interval", () => {
    const machine = among(100, { eagerBudget: 12, streamPing: false })
    machine.answers = true
    machine.advance(30_000)
    machine.clear()
    for (let i = 0; i < 200; i++) {
      machine.receive(1, alive(1 + i % 100, 1 + i))
      machine.advance(1)
    }
    const packets = machine.outputs.filter((output) => output._tag === "Send").length
    assert.isBelow(packets, 12 * 2 + 30)
  })

  it("stays idle while alone and sends its queue when a peer joins", () => {
    const machine = new Machine({ streamPing: false })
    machine.command({ _tag: "SetMeta", meta: new Uint8Array([1]) })
    machine.advance(1000)
    machine.clear()
    machine.advance(60_000)
    assert.isBelow(machine.outputs.filter(({ _tag }) => _tag === "SetTimer").length, 100)
    machine.answers = true
    machine.receive(1, alive(1))
    machine.advance(1000)
    assert.isAbove(
      machine.sentOf("Alive").filter(({ message }) => message.id === id(0) && message.meta[0] === 1).length,
      1
    )
  })
})
