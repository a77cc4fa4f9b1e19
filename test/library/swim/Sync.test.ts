import { assert, describe, it } from "@effect/vitest"
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { accuse, address, alive, among, id, left, Machine, start } from "./Machine.ts"

/** Runs an exchange between two members and returns the messages each one sent. */
const connect = (
  from: Machine,
  to: Machine,
  stream: number
): { sent: Array<Message.Message>; got: Array<Message.Message> } => {
  const said = { sent: new Array<Message.Message>(), got: new Array<Message.Message>() }
  to.outputs = []
  from.outputs = []
  to.step({ _tag: "StreamOpened", now: to.now, stream: 1, remote: address(0), initiator: false })
  from.step({ _tag: "StreamOpened", now: from.now, stream, remote: address(1), initiator: true })
  for (let turns = 0; turns < 20; turns++) {
    for (const output of from.outputs.splice(0)) {
      if (output._tag !== "StreamSend") continue
      said.sent.push(...output.messages)
      to.step({ _tag: "StreamReceived", now: to.now, stream: 1, messages: output.messages })
    }
    for (const output of to.outputs.splice(0)) {
      if (output._tag !== "StreamSend") continue
      said.got.push(...output.messages)
      from.step({ _tag: "StreamReceived", now: from.now, stream, messages: output.messages })
    }
  }
  from.step({ _tag: "StreamClosed", now: from.now, stream })
  to.step({ _tag: "StreamClosed", now: to.now, stream: 1 })
  return said
}

const opened = (machine: Machine): number => {
  const open = machine.outputs.find((output) => output._tag === "OpenStream")
  if (open?._tag !== "OpenStream") throw new Error("no stream was opened")
  return open.stream
}

const exchange = (from: Machine, to: Machine): ReturnType<typeof connect> => {
  from.outputs = []
  for (let i = 0; i < 100 && !from.outputs.some((output) => output._tag === "OpenStream"); i++) from.advance(1000)
  return connect(from, to, opened(from))
}

const view = (machine: Machine): Array<string> =>
  Swim.members(machine.swim).map(({ bootId, id: name, incarnation, status }) =>
    `${name} ${bootId} ${incarnation} ${status}`
  ).sort()

const settled = { probeInterval: 60_000, pushPullInterval: 60_000, streamPing: false, settleInterval: 0 }

describe("Sync", () => {
  it("converges in one exchange, sending only the buckets that differ", () => {
    const random = Prng.make(1)
    for (let run = 0; run < 20; run++) {
      const a = new Machine(settled, run)
      const b = new Machine(settled, run + 100)
      // Both sides have the same identity, so only their peers differ.
      for (let i = 1; i <= 300; i++) {
        const incarnation = Prng.below(random, 3)
        if (i < 290 || i % 2 === 0) a.receive(i, alive(i, incarnation))
        if (i < 290 || i % 2 === 1) b.receive(i, alive(i, i === 5 ? incarnation + 1 : incarnation))
        if (i === 7) a.receive(i, left(i, incarnation))
      }
      a.answers = true
      const { got, sent } = exchange(a, b)
      assert.deepStrictEqual(view(a), view(b))
      const states = [...sent, ...got].filter(({ _tag }) => _tag === "State").length
      assert.isBelow(states, 200)
    }
  })

  it("sends only a digest when the tables match", () => {
    const a = among(50, settled)
    const b = among(50, settled, 2)
    a.answers = true
    const { got, sent } = exchange(a, b)
    assert.deepStrictEqual(sent.map(({ _tag }) => _tag), ["SyncDigest"])
    assert.deepStrictEqual(got.map(({ _tag }) => _tag), ["SyncBuckets", "SyncEnd"])
  })

  it("has a joiner fetch the table, then announce itself as the newest member", () => {
    const joiner = new Machine({}, 5)
    const seed = among(10, settled)
    seed.receive(11, alive(11, 0, { startedAt: 1_700_000_500_000 }))
    joiner.swim.self = { ...joiner.swim.self, id: Member.id("joiner"), bootId: 77, address: address(99) }
    const { _tag, ...saved } = alive(3)
    assert.strictEqual(_tag, "Alive")
    joiner.command({ _tag: "Restore", states: [{ ...saved, _tag: "State", status: "dead", age: 5 }] })
    joiner.command({ _tag: "Join", seeds: [address(1)] })
    assert.deepStrictEqual(joiner.sentOf("Alive"), [])
    const { sent } = connect(joiner, seed, opened(joiner))
    assert.strictEqual(Swim.self(joiner.swim).startedAt, 1_700_000_500_001)
    assert.deepStrictEqual(sent.map(({ _tag }) => _tag), ["SyncDigest", "State", "SyncEnd"])
    assert.strictEqual(Swim.members(joiner.swim).length, 13)
    assert.strictEqual(Swim.member(seed.swim, Member.id("joiner"))?.startedAt, 1_700_000_500_001)
    assert.strictEqual(joiner.eventsOf("JoinDone").length, 1)
  })

  describe("with a clock that is an hour behind", () => {
    const later = start + 3_600_000
    const rename = (machine: Machine, index: number, startedAt: number): Machine => {
      machine.swim.self = { ...machine.swim.self, id: id(index), bootId: 77, address: address(index), startedAt }
      machine.answers = true
      return machine
    }

    it.each([{ seeds: [address(50)] }, { seeds: [] }])("a member that a peer finds ranks last: %j", ({ seeds }) => {
      const peer = rename(among(3, settled), 20, later)
      const restarted = new Machine({}, 5)
      restarted.command({ _tag: "Join", seeds })
      exchange(peer, restarted)
      assert.strictEqual(Swim.self(restarted.swim).startedAt, later + 1)

      restarted.advance(300)
      assert.deepInclude(restarted.sentOf("Alive").findLast(({ message }) => message.id === id(0))?.message, {
        startedAt: later + 1
      })
    })

    it.each([{ seeds: [address(50)] }, { seeds: [] }])("the first member stays ahead of a joiner: %j", ({ seeds }) => {
      const first = new Machine({}, 5)
      first.command({ _tag: "Join", seeds })
      const joiner = rename(new Machine(settled), 20, later)
      joiner.command({ _tag: "Join", seeds: [address(0)] })
      connect(joiner, first, opened(joiner))
      joiner.receive(3, alive(3, 0, { startedAt: later + 1 }))
      exchange(joiner, first)
      assert.strictEqual(first.status(3), "alive")
      assert.strictEqual(Swim.self(first.swim).startedAt, start)
    })

    it.each([{ seeds: [address(0)] }, { seeds: [address(50)] }, { seeds: [] }])(
      "a member that has taken in a joiner ranks last, once, when its old peers find it: %j",
      ({ seeds }) => {
        const restarted = new Machine({}, 5)
        restarted.command({ _tag: "Join", seeds })
        const joiner = rename(new Machine(settled), 21, later + 5000)
        joiner.command({ _tag: "Join", seeds: [address(0)] })
        connect(joiner, restarted, opened(joiner))
        assert.strictEqual(Swim.self(restarted.swim).startedAt, start)

        const peer = rename(among(3, settled), 20, later)
        exchange(peer, restarted)
        assert.strictEqual(Swim.self(restarted.swim).startedAt, later + 5001)

        exchange(rename(among(3, settled), 22, later + 9000), restarted)
        assert.strictEqual(restarted.status(22), "alive")
        assert.strictEqual(Swim.self(restarted.swim).startedAt, later + 5001)
      }
    )

    it("the first member stays ahead of those that joined through its joiner", () => {
      const first = new Machine({}, 5)
      const joiner = rename(new Machine(settled), 20, later)
      joiner.command({ _tag: "Join", seeds: [address(0)] })
      connect(joiner, first, opened(joiner))
      const second = rename(new Machine(settled), 21, later + 1)
      second.receive(3, alive(3, 0, { startedAt: later + 2 }))
      exchange(second, first)
      assert.strictEqual(first.status(21), "alive")
      assert.strictEqual(Swim.self(first.swim).startedAt, start)
    })

    /** A member without seeds that has been running for longer than any peer in these tests. */
    const founder = (): Machine => {
      const machine = new Machine({}, 5)
      machine.advance(200_000)
      return machine
    }

    const admit = (seed: Machine, startedAt: number): void => {
      const joiner = rename(new Machine(settled), 21, startedAt)
      joiner.command({ _tag: "Join", seeds: [address(0)] })
      connect(joiner, seed, opened(joiner))
    }

    it("the first member stays ahead of a member that joined through its joiner and ranks ahead of that", () => {
      const first = founder()
      admit(first, later + 5000)
      exchange(rename(among(3, settled), 20, later), first)
      assert.strictEqual(first.status(20), "alive")
      assert.strictEqual(Swim.self(first.swim).startedAt, start)
    })

    it("the first member stays ahead of a member that it hears of before its first joiner has finished", () => {
      const first = founder()
      first.receive(3, alive(3, 0, { startedAt: later + 1 }))
      admit(first, later)
      assert.strictEqual(first.status(21), "alive")
      assert.strictEqual(Swim.self(first.swim).startedAt, start)
    })

    it.each([
      alive(0, 0, { bootId: 5, startedAt: start - 1 }),
      { ...accuse("Suspect", 0, 0), bootId: 5 }
    ])("a member that has taken in a joiner ranks last after a report of its previous process: $_tag", (report) => {
      const restarted = founder()
      admit(restarted, later + 5000)
      restarted.receive(20, report)
      exchange(rename(among(3, settled), 20, later), restarted)
      assert.strictEqual(Swim.self(restarted.swim).startedAt, later + 5001)
    })

    it("a member that has taken in a joiner still ranks behind its seed", () => {
      const restarted = new Machine({}, 5)
      restarted.command({ _tag: "Join", seeds: [address(50)] })
      const toSeed = opened(restarted)
      const joiner = rename(new Machine(settled), 20, start + 5)
      joiner.command({ _tag: "Join", seeds: [address(0)] })
      connect(joiner, restarted, opened(joiner))
      connect(restarted, rename(new Machine(settled), 50, later), toSeed)
      assert.strictEqual(Swim.self(restarted.swim).startedAt, later + 1)
    })
  })

  it("downgrades a reported failure to a suspicion", () => {
    const a = among(10, settled)
    const b = among(10, { ...settled, askFirst: false }, 2)
    b.receive(2, accuse("Dead", 1, 0))
    a.answers = true
    exchange(a, b)
    assert.strictEqual(a.status(1), "suspect")
  })

  it("attributes a reported suspicion to its original accuser", () => {
    const machine = among(10, { ...settled, confirmProbes: false })
    machine.answers = true
    machine.receive(2, accuse("Suspect", 1, 0, 2))
    machine.clear()
    machine.step({ _tag: "StreamOpened", now: 0, stream: 1, remote: address(3), initiator: false })
    const suspect = (index: number, from: number): Message.Message => ({
      ...alive(index),
      _tag: "State",
      status: "suspect",
      age: 10,
      from: id(from)
    })
    machine.step({
      _tag: "StreamReceived",
      now: 0,
      stream: 1,
      messages: [suspect(1, 2), suspect(4, 5), suspect(20, 6)]
    })
    machine.advance(5000)
    assert.deepStrictEqual(
      new Set(machine.sentOf("Suspect").map(({ message }) => `${message.id} by ${message.from}`)),
      new Set(["n1 by n2", "n4 by n5", "n20 by n6"])
    )
    assert.deepStrictEqual([...machine.swim.suspicions.byRow.values()].map(({ accusers }) => accusers), [
      [id(2)],
      [id(5)],
      [id(6)]
    ])
  })

  it("splits a large table into bounded chunks", () => {
    const a = new Machine(settled)
    const b = new Machine(settled, 2)
    for (let i = 1; i <= 2000; i++) b.receive(i, alive(i))
    a.command({ _tag: "Join", seeds: [address(1)] })
    b.outputs = []
    b.step({ _tag: "StreamOpened", now: 0, stream: 1, remote: address(0), initiator: false })
    const digest: Message.Message = { _tag: "SyncDigest", from: id(0), bootId: 1000, join: true, count: 1, hash: 0 }
    b.step({ _tag: "StreamReceived", now: 0, stream: 1, messages: [digest] })
    const chunks = b.outputs.filter((output) => output._tag === "StreamSend")
    assert.isAbove(chunks.length, 3)
    assert.isTrue(chunks.every((chunk) => chunk._tag === "StreamSend" && chunk.messages.length < 1000))
  })

  it("rejects unexpected messages and excess streams", () => {
    const machine = among(3, { maxStreams: 2 })
    const accept = (stream: number, ...messages: ReadonlyArray<Message.Message>): void => {
      machine.step({ _tag: "StreamOpened", now: 0, stream, remote: address(1), initiator: false })
      machine.step({ _tag: "StreamReceived", now: 0, stream, messages })
    }
    accept(1, { _tag: "SyncBuckets", from: id(1), bootId: 1, hashes: new Uint8Array(0) })
    accept(3, { _tag: "SyncWant", buckets: new Uint8Array(3), count: 17 })
    accept(5, { _tag: "Nack", seq: 1 })
    accept(7)
    accept(9)
    assert.deepStrictEqual(machine.rejected, [
      "unexpected-buckets",
      "malformed-want",
      "unexpected-on-stream",
      "too-many-streams"
    ])
  })

  it("times out a slow exchange", () => {
    const machine = among(1, { streamTimeout: 5000 })
    machine.step({ _tag: "StreamOpened", now: 0, stream: 1, remote: address(1), initiator: false })
    machine.clear()
    machine.advance(5000)
    assert.isTrue(machine.outputs.some((output) => output._tag === "CloseStream" && output.stream === 1))
  })

  it("ignores expiring tombstones", () => {
    const machine = among(1)
    machine.step({ _tag: "StreamOpened", now: 0, stream: 1, remote: address(1), initiator: false })
    const { _tag, ...identity } = alive(5)
    const state: Message.State = { ...identity, _tag: "State", status: "dead", age: machine.params.tombstoneRetention }
    assert.strictEqual(_tag, "Alive")
    machine.step({ _tag: "StreamReceived", now: 0, stream: 1, messages: [state] })
    assert.strictEqual(machine.status(5), undefined)
    machine.step({ _tag: "StreamReceived", now: 0, stream: 1, messages: [{ ...state, age: 1000 }] })
    assert.strictEqual(machine.status(5), "dead")
    assert.deepStrictEqual(machine.events, [], "a death that was before our time is no news")
  })
})
