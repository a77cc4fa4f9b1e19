import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger } from "effect"
import { TestClock } from "effect/testing"
import { Leader } from "../../../src/index.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import { TestCluster } from "../../../src/testing/index.ts"
import { Scene } from "../../testing/simulator/Scene.ts"
import { address, alive, among, id, left, Machine } from "./Machine.ts"

const minute = 60_000
const named = { host: "seed.example", port: 7946 }

/** A member of a cluster of `size` that has joined through member 1, at `seed`. */
const joined = (size: number, seed = address(1), random = 1): Machine => {
  const machine = among(size - 1, { settleInterval: 0, pushPullInterval: 60 * minute }, random)
  machine.answers = true
  machine.command({ _tag: "Join", seeds: [seed] })
  for (const output of machine.outputs.splice(0)) {
    if (output._tag !== "OpenStream") continue
    const { stream } = output
    machine.step({ _tag: "StreamOpened", now: 0, stream, remote: address(1), initiator: true })
    const buckets = { _tag: "SyncBuckets", from: id(1), bootId: 1001, hashes: new Uint8Array(0) } as const
    machine.step({ _tag: "StreamReceived", now: 0, stream, messages: [buckets, { _tag: "SyncEnd" }] })
  }
  machine.clear()
  return machine
}

/** Advances time while refusing every connection, and counts those to `seed`. */
const countDials = (machine: Machine, duration: number, seed = address(1)): number => {
  let count = 0
  for (let passed = 0; passed < duration; passed += 50) {
    machine.advance(50)
    for (const output of machine.outputs.splice(0)) {
      if (output._tag !== "OpenStream") continue
      if (Member.sameAddress(output.to, seed)) count++
      machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream, error: "refused" })
    }
  }
  return count
}

describe("SeedSearch", () => {
  for (const size of [2, 3, 30]) {
    for (const how of ["Leave", "Crash"] as const) {
      it(`finds a seed that returns without seeds of its own (${how}, ${size} members)`, () => {
        const scene = Scene.joined(size)
        for (const absence of [3000, 10_000, 47_000]) {
          scene.act({ _tag: how, nodes: [0] })
          scene.run(500)
          scene.act({ _tag: "Crash", nodes: [0] })
          scene.run(absence)
          scene.act({ _tag: "Restart", nodes: [0], seeds: [] })
          scene.within(`return after ${absence} ms`, () => scene.isComplete(), 1000)
          scene.run(2000)
        }
        scene.isSound()
      })
    }
  }

  it("exchanges state as soon as a probe reaches a seed that restarted unnoticed", () => {
    const scene = Scene.joined(30)
    scene.run(10_000)
    scene.act({ _tag: "Crash", nodes: [0] })
    scene.act({ _tag: "Restart", nodes: [0], seeds: [] })
    scene.within("first ping", () => scene.machine(0).table.active > 0, 10_000)
    scene.within("exchange", () => scene.machine(0).table.active === 29, 50)
  })

  it("reaches a returning seed while connections to it hang", () => {
    const machine = joined(3)
    machine.receive(2, left(1, 0))
    machine.advance(5000)
    assert.isAbove(machine.sentOf("Ping").filter(({ message }) => message.target === id(1)).length, 8)

    const seed = new Machine()
    seed.receive(1, alive(1))
    assert.deepInclude(seed.outputs.find(({ _tag }) => _tag === "OpenStream"), { to: address(1) })
  })

  it("costs nothing while the seed is alive, or once it is back", () => {
    const machine = joined(3)
    assert.strictEqual(countDials(machine, minute), 0)
    machine.receive(2, left(1, 0))
    assert.isAbove(countDials(machine, 2000), 2)
    machine.receive(2, alive(1, 1))
    countDials(machine, 50) // the exchange with any member that recovers
    assert.strictEqual(countDials(machine, minute), 0)
  })

  for (const size of [3, 20, 200]) {
    it(`makes about five attempts per second in a cluster of ${size}`, () => {
      const machine = joined(size + 1)
      machine.receive(2, left(1, 0))
      assert.closeTo(countDials(machine, size * 4000) / 4, 5, 0.6)
    })
  }

  it("spreads the first attempts of a large cluster", () => {
    const early = Array.from({ length: 40 }, (_, random) => {
      const machine = joined(101, address(1), random + 1)
      machine.receive(2, left(1, 0))
      return countDials(machine, 2000)
    })
    assert.isBelow(early.reduce((sum, count) => sum + count), 12) // a tenth of the interval has passed
  })

  it("speeds up when the cluster shrinks", () => {
    const machine = joined(200)
    for (let index = 1; index < 200; index++) machine.receive(index, left(index, 0))
    assert.isAbove(countDials(machine, 1000), 3)
  })

  it("slows down to one attempt per second after 15 minutes, and warns only about a long absence", () => {
    const machine = joined(2, address(1))
    machine.command({ _tag: "Configure", params: { ...machine.params, pushPullInterval: 30_000 } })
    machine.receive(1, left(1, 0))
    countDials(machine, 29_000)
    assert.isEmpty(machine.eventsOf("JoinRetry"))
    countDials(machine, 15 * minute)
    assert.isNotEmpty(machine.eventsOf("JoinRetry"))
    assert.closeTo(countDials(machine, minute), 60, 6)
  })

  it("looks up a host name again, because the seed may return at another address", () => {
    const machine = joined(3, named)
    assert.strictEqual(countDials(machine, minute, named), 0)
    machine.receive(2, left(1, 0))
    assert.isAbove(countDials(machine, 2000, named), 2)
  })

  for (const how of ["stop", "kill", "vanish"] as const) {
    it.effect(`keeps the only seed from becoming a second leader (${how})`, () =>
      Effect.gen(function*() {
        const terms: Array<string> = []
        const cluster = yield* TestCluster.make({
          layer: ({ name }) =>
            Layer.provide(Leader.layerRun("job", Effect.sync(() => terms.push(name))), Leader.layer()),
          seeds: ["a"]
        })
        const a = yield* cluster.start("a")
        yield* TestClock.adjust("1 second")
        yield* cluster.startAll(["b", "c"])
        yield* TestClock.adjust("5 seconds")
        yield* a[how]
        yield* TestClock.adjust("42 seconds")
        yield* cluster.start("a")
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual((yield* cluster.views)["a"], { a: "alive", b: "alive", c: "alive" })
        yield* TestClock.adjust("10 seconds")
        assert.lengthOf(terms, 2)
        assert.notStrictEqual(terms[1], "a")
      }).pipe(Effect.provide(Logger.layer([]))))
  }
})
