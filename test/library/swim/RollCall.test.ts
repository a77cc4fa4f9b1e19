import { assert, describe, it } from "@effect/vitest"
import * as RollCall from "../../../src/library/swim/RollCall.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { address, alive, id, Machine } from "./Machine.ts"

const peers = Array.from({ length: 60 }, (_, index) => index + 1)

/** A member that follows peer 1, and has just had a failed probe. */
const begin = (): Machine => {
  const machine = new Machine()
  for (const index of peers) machine.receive(index, alive(index))
  RollCall.follow(machine.swim, "election", { id: id(1), bootId: 1001 })
  while (Swim.health(machine.swim).suspicions === 0) machine.advance(10)
  return machine
}

/** Advances time while only `responsive` peers ack pings. */
const run = (machine: Machine, milliseconds: number, responsive: ReadonlyArray<number>): void => {
  let read = 0
  for (let passed = 0; passed < milliseconds; passed += 10) {
    for (const { message } of machine.sent.slice(read)) {
      const peer = message._tag === "Ping" ? responsive.find((index) => id(index) === message.target) : undefined
      if (peer !== undefined && "seq" in message) machine.receive(peer, { _tag: "Ack", seq: message.seq, digest: 0 })
    }
    read = machine.sent.length
    machine.advance(10)
  }
}

const dead = (machine: Machine): ReadonlyArray<number> => peers.filter((index) => machine.status(index) === "dead")
const pings = ({ sent }: Machine): number => sent.filter(({ message }) => message._tag === "Ping").length

describe("RollCall", () => {
  it("declares the silent peers dead after eight seconds, and gossips only the leader's failure", () => {
    const machine = begin()
    run(machine, 7900, [59, 60])
    assert.deepStrictEqual(dead(machine), [])
    run(machine, 200, [59, 60])
    assert.deepStrictEqual(dead(machine), peers.slice(0, 58))
    assert.strictEqual(Swim.health(machine.swim).score, 0)
    run(machine, 500, [59, 60])
    const announced = machine.sent.flatMap(({ message }) => message._tag === "Dead" ? [message.id] : [])
    assert.deepStrictEqual([...new Set(announced)], [id(1)])
  })

  it("costs a few pings while the leader responds", () => {
    const machine = begin()
    run(machine, 10_000, [1])
    assert.deepStrictEqual(dead(machine), [])
    assert.isAtMost(pings(machine), 10)
  })

  it("pings only a sample while most peers respond", () => {
    const machine = begin()
    run(machine, 2900, peers.slice(1))
    assert.deepStrictEqual(dead(machine), [])
    assert.isAtMost(pings(machine), 25)
  })

  it("declares no peer dead if the leader responds at the last moment", () => {
    const machine = begin()
    run(machine, 7500, [])
    run(machine, 2500, [1])
    assert.deepStrictEqual(dead(machine), [])
  })

  it("does not count a pause of its own process", () => {
    const machine = begin()
    run(machine, 3000, [])
    machine.stall(20_000)
    run(machine, 3000, [])
    assert.deepStrictEqual(dead(machine), [])
  })

  it("takes a refused stream as an exit, but no other error", () => {
    const machine = begin()
    run(machine, 2900, [])
    machine.outputs = []
    run(machine, 200, [])
    const opened = machine.outputs.filter((output) => output._tag === "OpenStream")
    assert.isAtMost(opened.length, machine.params.maxStreams / 2)
    for (const { stream, to } of opened) {
      const refused = to.host === address(1).host
      machine.step({ _tag: "StreamClosed", now: machine.now, stream, error: "failed", refused })
    }
    assert.deepStrictEqual(dead(machine), [1])
  })

  it("does not start once the member has withdrawn from the election", () => {
    const machine = new Machine()
    for (const index of peers) machine.receive(index, alive(index))
    RollCall.follow(machine.swim, "election", { id: id(1), bootId: 1001 })
    RollCall.follow(machine.swim, "election", undefined)
    machine.advance(15_000)
    assert.deepStrictEqual(dead(machine), [])
  })
})
