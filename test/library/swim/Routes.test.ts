import { assert, describe, it } from "@effect/vitest"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { alive, among, id, type Machine } from "./Machine.ts"

const quiet = { confirmProbes: false, streamPing: false } as const

/** Advances until a direct ping times out. */
const unanswered = (machine: Machine) => {
  const ping = machine.until("Ping", 2100)
  machine.advance(510)
  return ping.message
}

const routes = (machine: Machine) => Swim.health(machine.swim).routes.map(({ lasted: _, ...route }) => route)

describe("Routes", () => {
  it("reports a peer reachable only through relays, until it recovers", () => {
    const machine = among(3, quiet)
    const first = unanswered(machine)
    const relay = machine.sentOf("PingReq")[0]
    assert.isDefined(relay)
    if (relay === undefined) return
    const index = [1, 2, 3].find((each) => id(each) !== first.target) ?? 1
    machine.receive(index, { _tag: "Ack", seq: relay.message.seq, digest: 0 })
    machine.advance(500)
    assert.deepStrictEqual(routes(machine), [{ id: first.target, failed: 1, relayed: true, stream: false }])
    machine.answers = true
    machine.advance(15_000)
    assert.deepStrictEqual(routes(machine), [])
  })

  it("reports a peer reachable only over streams", () => {
    const machine = among(1, { confirmProbes: false })
    const { seq, target } = unanswered(machine)
    const dial = machine.outputs.find((output) => output._tag === "OpenStream")
    const stream = dial?._tag === "OpenStream" ? dial.stream : 0
    const remote = { host: "10.0.0.1", port: 7946 }
    machine.step({ _tag: "StreamOpened", now: machine.now, stream, remote, initiator: true })
    machine.step({ _tag: "StreamReceived", now: machine.now, stream, messages: [{ _tag: "Ack", seq, digest: 0 }] })
    machine.advance(600)
    assert.deepStrictEqual(routes(machine), [{ id: target, failed: 1, relayed: false, stream: true }])
  })

  it("emits one event when datagrams are blocked and one when they recover", () => {
    const machine = among(1, { confirmProbes: false })
    const lost = () => machine.events.flatMap((event) => event._tag === "DatagramsLost" ? [event.back] : [])
    const probe = () => {
      machine.outputs = []
      const { seq } = unanswered(machine)
      for (const output of machine.outputs) {
        if (output._tag !== "OpenStream") continue
        const { stream, to: remote } = output
        machine.step({ _tag: "StreamOpened", now: machine.now, stream, remote, initiator: true })
        machine.step({ _tag: "StreamReceived", now: machine.now, stream, messages: [{ _tag: "Ack", seq, digest: 0 }] })
      }
    }
    for (let i = 0; i < 5; i++) probe()
    assert.deepStrictEqual(lost(), [])
    for (let i = 0; i < 10; i++) probe()
    assert.deepStrictEqual(lost(), [false])
    machine.answers = true
    machine.advance(15_000)
    assert.deepStrictEqual(lost(), [false, true])
  })

  it("treats a late ack from the target as direct", () => {
    const machine = among(1, quiet)
    const { seq } = unanswered(machine)
    machine.receive(7, { _tag: "Ack", seq, digest: 0 }) // behind NAT
    machine.advance(600)
    assert.deepStrictEqual(routes(machine), [])
  })

  it("removes the entry when the peer is gone", () => {
    const machine = among(1, { confirmProbes: false })
    unanswered(machine)
    machine.advance(600)
    assert.deepStrictEqual(routes(machine), [{ id: id(1), failed: 1, relayed: false, stream: false }])
    machine.bury(1, 5)
    machine.receive(1, alive(2))
    assert.deepStrictEqual(routes(machine), [])
    machine.answers = true
    machine.advance(70_000)
    assert.strictEqual(machine.swim.routes.size, 0)
  })
})
