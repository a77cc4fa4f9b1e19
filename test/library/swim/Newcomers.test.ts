import { assert, describe, it } from "@effect/vitest"
import type * as Message from "../../../src/library/swim/Message.ts"
import type * as Params from "../../../src/library/swim/Params.ts"
import { Scene } from "../../testing/simulator/Scene.ts"
import { address, alive, among } from "./Machine.ts"

const quiet = { eagerDelay: 0, streamPing: false } as const

describe("Newcomers", () => {
  it("discover each other immediately when joining concurrently", () => {
    for (let seed = 1; seed <= 10; seed++) {
      const scene = new Scene({ seed, network: { latency: { _tag: "Uniform", from: 0.5, to: 15 } } })
      scene.run(500)
      for (let node = 1; node < 30; node++) scene.act({ _tag: "Start", nodes: [node], seeds: [0] })
      assert.isAtMost(scene.within(`join of seed ${seed}`, () => scene.isComplete(), 5000), 150)
    }
  })

  it("are forwarded eagerly only in large clusters", () => {
    const sends = (size: number, params: Partial<Params.Params> = {}) => {
      const machine = among(size, { streamPing: false, ...params })
      machine.answers = true
      machine.advance(10_000)
      machine.clear()
      const began = machine.now
      machine.receive(100, alive(100))
      machine.advance(5000)
      const times = machine.sentOf("Alive").filter(({ message }) => message.id === "n100").map(({ at }) => at - began)
      return { hurried: times.filter((at) => at <= 10).length, all: times.length }
    }
    assert.deepStrictEqual(sends(50), { hurried: 0, all: 4 })
    assert.deepStrictEqual(sends(50, { settleInterval: 0 }), { hurried: 6, all: 8 })
    assert.deepStrictEqual(sends(5, { retransmit: 1, tunedGossip: false }), { hurried: 0, all: 1 })
    assert.isAbove(sends(80).hurried, 0)
  })

  /** A seed member. `ask` starts a join and `enter` completes it. */
  const host = (size: number) => {
    const machine = among(size, quiet)
    machine.answers = true
    const step = (index: number, messages: Array<Message.Message>) =>
      machine.step({ _tag: "StreamReceived", now: machine.now, stream: 2 * index + 1, messages })
    return {
      machine,
      ask: (index: number) => {
        const remote = address(index)
        machine.step({ _tag: "StreamOpened", now: machine.now, stream: 2 * index + 1, remote, initiator: false })
        const { bootId, id: from } = alive(index)
        step(index, [{ _tag: "SyncDigest", from, bootId, join: true, count: 0, hash: 0 }])
      },
      enter: (index: number) => {
        const { _tag: _, ...state } = alive(index)
        step(index, [{ ...state, _tag: "State", status: "alive", age: 0 }, { _tag: "SyncEnd" }])
      },
      /** Lists the announcements sent within the given time. */
      told: (within: number): ReadonlyArray<string> => {
        machine.clear()
        machine.advance(within)
        const began = machine.now - within
        return machine.sentOf("Alive").map(({ at, message, to }) => `${at - began}: ${message.id} to ${to.host}`)
      }
    }
  }

  it("are announced to every member twice by their seed", () => {
    const { ask, enter, told } = host(2)
    ask(20)
    enter(20)
    assert.deepStrictEqual(told(60), [
      "0: n20 to 10.0.0.1",
      "0: n20 to 10.0.0.2",
      "30: n20 to 10.0.0.1",
      "30: n20 to 10.0.0.2"
    ])
  })

  it("learn of later joiners and are announced in batches", () => {
    const { ask, enter, machine, told } = host(1)
    for (const index of [20, 21, 22]) ask(index)
    enter(20)
    assert.deepStrictEqual(told(25), ["0: n20 to 10.0.0.1"])
    enter(21)
    enter(22)
    ask(23)
    enter(23)
    const packets = told(6)
    assert.deepStrictEqual(packets.filter((packet) => packet.endsWith(".20")).map((packet) => packet.slice(3, 6)), [
      "n21",
      "n22",
      "n23"
    ])
    assert.deepStrictEqual(packets.filter((packet) => packet.endsWith(".22")).map((packet) => packet.slice(3, 6)), [
      "n20",
      "n21",
      "n23"
    ])
    assert.deepStrictEqual(packets.filter((packet) => packet.endsWith(".23")), [], "has read of all of them")
    assert.strictEqual(machine.outputs.filter((output) => output._tag === "Send").length, 4)
  })

  it("are left to gossip in a large cluster", () => {
    const { ask, enter, told } = host(130)
    ask(200)
    enter(200)
    assert.isBelow(told(20).length, 10)
  })
})
