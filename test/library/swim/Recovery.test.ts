import { assert, describe, it } from "@effect/vitest"
import * as Core from "../../../src/library/swim/Core.ts"
import * as Join from "../../../src/library/swim/Join.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import type * as Message from "../../../src/library/swim/Message.ts"
import * as Swim from "../../../src/library/swim/Swim.ts"
import { address, alive, among, id, left, Machine, start } from "./Machine.ts"

/** Advances time while refusing every connection. */
const refusing = (machine: Machine, duration: number, refused = false): Array<number> => {
  const dials: Array<number> = []
  for (let passed = 0; passed < duration; passed += 10) {
    for (const output of machine.outputs.splice(0)) {
      if (output._tag !== "OpenStream") continue
      dials.push(machine.now)
      machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream, error: "refused", refused })
    }
    machine.advance(10)
  }
  return dials
}

/** Lists pending outbound streams. */
const dials = (machine: Machine): Array<number> =>
  machine.outputs.splice(0).flatMap((output) => output._tag === "OpenStream" ? [output.stream] : [])

/** Responds on a stream with an empty table. */
const answer = (machine: Machine, stream: number, from: { readonly id: string; readonly bootId: number }): void => {
  machine.step({ _tag: "StreamOpened", now: machine.now, stream, remote: address(1), initiator: true })
  const buckets = { _tag: "SyncBuckets", from: Member.id(from.id), bootId: from.bootId } as const
  const messages: ReadonlyArray<Message.Message> = [{ ...buckets, hashes: new Uint8Array(0) }, { _tag: "SyncEnd" }]
  machine.step({ _tag: "StreamReceived", now: machine.now, stream, messages })
}

const named = { host: "members.example", port: 7946 }

describe("Recovery", () => {
  it("retries seeds forever, backing off to the push-pull interval", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [address(1)] })
    const dials = refusing(machine, 600_000)
    const pauses = dials.slice(1).map((at, i) => at - (dials[i] ?? 0))
    assert.isBelow(pauses[0] ?? Infinity, 400)
    assert.isAtMost(Math.max(...pauses), 1.5 * 30_000 + 20)
    assert.isAbove(pauses.length, 20)
    assert.isAbove(new Set(pauses).size, 10, "with jitter")
    assert.strictEqual(machine.eventsOf("JoinRetry").length, dials.length)
  })

  it("stops contacting a forgotten member and refuses to forget a live one", () => {
    const machine = among(3)
    machine.answers = true
    machine.bury(2)
    machine.command({ _tag: "Forget", id: id(2) })
    assert.strictEqual(machine.status(2), "left")
    machine.command({ _tag: "Forget", id: id(2) })
    assert.deepStrictEqual(machine.rejected, [])
    for (const other of [0, 1, 9]) machine.command({ _tag: "Forget", id: id(other) })
    assert.deepStrictEqual(machine.rejected, ["living-member", "living-member", "unknown-member"])
    machine.clear()
    machine.advance(600_000)
    assert.isTrue(machine.sent.length > 100 && machine.sent.every(({ to }) => !Member.sameAddress(to, address(2))))
    machine.receive(2, alive(2, 1))
    assert.strictEqual(machine.status(2), "alive")
  })

  it("evicts expired or unresponsive seeds and rejects new ones when full", () => {
    const machine = new Machine()
    const seeds = (first: number, count: number) => Array.from({ length: count }, (_, i) => address(first + i))
    machine.command({ _tag: "Join", seeds: seeds(1, 10), limit: 60_000 })
    machine.command({ _tag: "Join", seeds: seeds(101, 54) })
    assert.deepStrictEqual(machine.rejected, [])
    machine.command({ _tag: "Join", seeds: seeds(201, 1) })
    assert.deepStrictEqual(machine.rejected, ["too-many-seeds"])
    refusing(machine, 61_000)
    machine.clear()
    machine.command({ _tag: "Join", seeds: seeds(201, 11) })
    assert.deepStrictEqual(machine.rejected, ["too-many-seeds"], "the ten were tried for a minute only")
    machine.clear()
    machine.command({ _tag: "Join", seeds: seeds(201, 10) })
    assert.deepStrictEqual(machine.rejected, [])
    refusing(machine, 2_000_000)
    machine.clear()
    machine.command({ _tag: "Join", seeds: seeds(301, 5) })
    assert.deepStrictEqual(machine.rejected, [])
    refusing(machine, 1000)
    const tried = machine.events.flatMap((event) => event._tag === "JoinRetry" ? [event.seed.host] : [])
    assert.includeMembers(tried, seeds(301, 5).map(({ host }) => host))
  })

  it("ignores its own address and duplicate seeds", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [address(0), address(1), address(1)] })
    assert.strictEqual(machine.outputs.filter(({ _tag }) => _tag === "OpenStream").length, 1)
  })

  it("keeps retrying a host name that resolved to itself", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [named] })
    const times: Array<number> = []
    while (machine.now < 600_000) {
      for (const stream of dials(machine)) {
        times.push(machine.now)
        answer(machine, stream, { id: "n0", bootId: 1000 })
      }
      machine.advance(100)
    }
    assert.isBelow((times[1] ?? Infinity) - (times[0] ?? 0), 500, "soon at first: others may just be starting")
    assert.isAtMost(Math.max(...times.slice(1).map((at, i) => at - (times[i] ?? 0))), 1.5 * 30_000 + 200)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [{ _tag: "JoinDone", contacted: 0 }], "it is the first")
    let [stream] = dials(machine)
    for (; stream === undefined; [stream] = dials(machine)) machine.advance(100)
    answer(machine, stream, { id: "n1", bootId: 1001 })
    assert.deepStrictEqual(machine.eventsOf("JoinDone").at(-1), { _tag: "JoinDone", contacted: 1 })
  })

  it.each([
    { others: [], warnings: 0 },
    { others: [{ address: address(2), isLocal: true }], warnings: 0 },
    { others: [{ address: address(2), isLocal: false }], warnings: 1 }
  ])("is alone once it has found only itself behind a host name: %j", ({ others, warnings }) => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [named] })
    const resolved = [{ address: address(1), isLocal: false }, ...others]
    for (const stream of dials(machine)) machine.step({ _tag: "StreamClosed", now: 0, stream, resolved })
    for (const stream of dials(machine)) answer(machine, stream, { id: "n0", bootId: 1000 })
    assert.strictEqual(Swim.isStranded(machine.swim), others.length > 0)
    assert.lengthOf(machine.eventsOf("JoinDone"), others.length > 0 ? 0 : 1)

    assert.lengthOf(refusing(machine, 50, true), others.length)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [{ _tag: "JoinDone", contacted: 0 }])
    assert.lengthOf(machine.eventsOf("JoinRetry"), warnings)
    assert.isFalse(Swim.isStranded(machine.swim), "it is a seed, as if the addresses had been listed")
    assert.isNotEmpty(refusing(machine, 1000), "it keeps looking for a cluster")
  })

  it.each([
    { refused: false, minorityTimeout: 0, isReady: false },
    { refused: false, minorityTimeout: 60_000, isReady: false },
    { refused: true, minorityTimeout: 60_000, isReady: true }
  ])("waits out an outage of the other addresses of its name: %j", ({ isReady, minorityTimeout, refused }) => {
    const machine = new Machine({}, 1, minorityTimeout)
    machine.command({ _tag: "Join", seeds: [named] })
    const resolved = [0, 2].map((index) => ({ address: address(index), isLocal: false }))
    const failFor = (duration: number) => {
      for (let passed = 0; passed < duration; passed += 100) {
        for (const output of machine.outputs.splice(0)) {
          if (output._tag !== "OpenStream") continue
          const outcome = output.to.host === named.host ? { resolved } : { error: "failed", refused }
          machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream, ...outcome })
        }
        machine.advance(100)
      }
    }

    failFor(59_000)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [])
    failFor(isReady ? 2000 : 600_000)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), isReady ? [{ _tag: "JoinDone", contacted: 0 }] : [])
  })

  it.each([
    { listed: [0, 2], isAccepted: true },
    { listed: [2], isAccepted: false }
  ])("keeps waiting if a host name has a listener that fails, or lacks this member: %j", ({ isAccepted, listed }) => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [named] })
    const resolved = listed.map((index) => ({ address: address(index), isLocal: false }))
    for (const stream of dials(machine)) machine.step({ _tag: "StreamClosed", now: 0, stream, resolved })
    for (const stream of dials(machine)) {
      if (isAccepted) machine.step({ _tag: "StreamOpened", now: 0, stream, remote: address(2), initiator: true })
      machine.step({ _tag: "StreamClosed", now: 0, stream, error: "closed" })
    }
    assert.lengthOf(machine.eventsOf("JoinRetry"), 1)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [])
  })

  it.each([
    { port: named.port, isLocal: true, hint: ` on this machine, where this member is at ${address(0).host}` },
    { port: named.port + 1, isLocal: true, hint: "" },
    { port: named.port, isLocal: false, hint: "" }
  ])("says if a seed may be meant to be this member: %j", ({ hint, isLocal, port }) => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [{ ...named, port }] })
    const resolved = [{ address: { host: "127.0.1.1", port }, isLocal }]
    for (const stream of dials(machine)) machine.step({ _tag: "StreamClosed", now: 0, stream, resolved })
    for (const stream of dials(machine)) machine.step({ _tag: "StreamClosed", now: 0, stream, error: "refused" })
    assert.deepInclude(machine.eventsOf("JoinRetry")[0], { error: `refused${hint}` })
  })

  it("tries a host name's unknown addresses after the first response, but only once", () => {
    const machine = among(2)
    machine.answers = true
    machine.clear()
    const resolved = [1, 8, 2, 9].map((host) => ({ address: address(host), isLocal: false }))
    const round = (): ReadonlyArray<Member.Address> => {
      machine.command({ _tag: "Join", seeds: [named] })
      for (const stream of dials(machine)) machine.step({ _tag: "StreamClosed", now: machine.now, stream, resolved })
      for (const stream of dials(machine)) answer(machine, stream, { id: "n1", bootId: 1001 })

      const tried: Array<Member.Address> = []
      for (let output = machine.outputs.shift(); output !== undefined; output = machine.outputs.shift()) {
        if (output._tag !== "OpenStream") continue
        assert.isTrue(Join.isExploring(machine.swim, (host) => host === named.host))
        tried.push(output.to)
        machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream, error: "refused" })
      }
      assert.isFalse(Join.isExploring(machine.swim, (host) => host === named.host))
      return tried
    }

    assert.deepStrictEqual(round(), [address(8), address(9)])
    assert.deepStrictEqual(round(), [])
    assert.isEmpty(machine.eventsOf("JoinRetry"))
  })

  it("retries a seed after a malformed response without blocking the others", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [1, 2, 3, 4].map(address) })
    const odd: ReadonlyArray<ReadonlyArray<Message.Message>> = [
      [{ _tag: "SyncBuckets", from: id(1), bootId: 1001, hashes: new Uint8Array(7) }],
      [{ _tag: "SyncDigest", from: id(2), bootId: 1002, join: false, count: 1, hash: 1 }],
      [{ _tag: "SyncEnd" }]
    ]
    for (const [index, stream] of dials(machine).entries()) {
      machine.step({ _tag: "StreamOpened", now: 0, stream, remote: address(index + 1), initiator: true })
      machine.step({ _tag: "StreamReceived", now: 0, stream, messages: odd[index] ?? [] })
    }
    assert.deepStrictEqual(
      machine.eventsOf("JoinRetry").map((event) => event._tag === "JoinRetry" ? event.error : ""),
      [
        "malformed-buckets",
        "unexpected-digest",
        "unexpected-end"
      ]
    )
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [])
    const tried = new Set<string>()
    for (let passed = 0; passed < 20_000; passed += 100) {
      for (const output of machine.outputs.splice(0)) {
        if (output._tag !== "OpenStream") continue
        tried.add(output.to.host)
        machine.step({ _tag: "StreamClosed", now: machine.now, stream: output.stream, error: "refused" })
      }
      machine.advance(100)
    }
    assert.strictEqual(tried.size, 4)
  })

  it("does not start a new cluster while a seed could still be a peer", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [named, address(1)] })
    const [first = 0, second = 0] = dials(machine)
    answer(machine, first, { id: "n0", bootId: 1000 })
    machine.step({ _tag: "StreamClosed", now: 0, stream: second, error: "refused" })
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [])
  })

  it("starts a new cluster once saved contacts expire", () => {
    const machine = new Machine()
    machine.command({ _tag: "Join", seeds: [address(1), address(2)], limit: 60_000 })
    refusing(machine, 59_000)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [])
    refusing(machine, 60_000)
    assert.deepStrictEqual(machine.eventsOf("JoinDone"), [{ _tag: "JoinDone", contacted: 0 }])
  })

  it("keeps contacting a host name that may also resolve to another cluster", () => {
    const machine = among(1)
    machine.answers = true
    machine.command({ _tag: "Join", seeds: [named, address(1)] })
    for (const stream of dials(machine)) answer(machine, stream, { id: "n1", bootId: 1001 })
    const again: Array<string> = []
    for (let passed = 0; passed < 60_000; passed += 100) {
      machine.advance(100)
      for (const output of machine.outputs.splice(0)) if (output._tag === "OpenStream") again.push(output.to.host)
    }
    assert.include(again, named.host)
  })

  it("keeps its seniority if it joins after others have joined it", () => {
    const machine = among(2)
    machine.receive(2, alive(3, 0, { startedAt: start + 500_000 }))
    machine.command({ _tag: "Join", seeds: [address(7)] })
    const [stream = 0] = dials(machine)
    answer(machine, stream, { id: "n7", bootId: 1007 })
    assert.strictEqual(Swim.self(machine.swim).startedAt, start)
  })

  it("reads the seed's table before announcing itself, unless `readFirst` is off", () => {
    for (const readFirst of [true, false]) {
      const machine = new Machine({ readFirst })
      machine.command({ _tag: "Join", seeds: [address(1)] })
      assert.strictEqual(machine.swim.updates.byKey.size, readFirst ? 0 : 1)
      machine.step({ _tag: "StreamOpened", now: 1, stream: 2, remote: address(1), initiator: true })
      const digest = machine.outputs.flatMap((output) => output._tag === "StreamSend" ? output.messages : [])[0]
      assert.deepInclude(digest, { _tag: "SyncDigest", join: readFirst })
    }
  })

  it("contacts failed members with backoff until `rejoinFor` elapses", () => {
    const machine = among(2, { rejoinFor: 300_000 })
    machine.answers = true
    machine.bury(1)
    machine.clear()
    machine.advance(900_000)
    const told = machine.sentOf("Dead").filter(({ to }) => to.host === address(1).host)
    assert.isAbove(told.length, 8)
    assert.isBelow(told.length, 30)
    assert.isBelow(told.at(-1)?.at ?? Infinity, 340_000)
  })

  it("tells a dead or departed sender its status at most once per second", () => {
    for (const tag of ["Dead", "Left"] as const) {
      const machine = among(2)
      machine.answers = true
      if (tag === "Dead") machine.bury(1)
      else machine.receive(2, left(1, 0))
      machine.advance(10_000) // let the gossip queue drain
      machine.clear()
      const ping = { _tag: "Ping", seq: 1, target: id(0), from: id(1), bootId: 1001, digest: 0 } as const
      const answers = (): number =>
        machine.outputs.filter((output) =>
          output._tag === "Send" && output.messages[0]?._tag === "Ack" && output.messages[1]?._tag === tag
        ).length
      machine.receive(1, ping)
      machine.receive(1, ping)
      assert.strictEqual(answers(), 1)
      machine.advance(1001)
      machine.receive(1, ping)
      assert.strictEqual(answers(), 2)
    }
  })

  it("exchanges state with a recovered member", () => {
    const machine = among(2)
    machine.advance(2000)
    machine.bury(1)
    machine.clear()
    machine.receive(1, alive(1, 1))
    const dial = machine.outputs.find(({ _tag }) => _tag === "OpenStream")
    assert.deepInclude(dial, { _tag: "OpenStream", to: address(1) })
  })

  it("exchanges state when digests differ in a quiet cluster", () => {
    const machine = among(2, { streamPing: false })
    machine.answers = true
    machine.advance(10_000)
    machine.clear()
    const ping = { _tag: "Ping", seq: 1, target: id(0), from: id(1), bootId: 1001 } as const
    machine.receive(1, { ...ping, digest: 12345 })
    machine.receive(1, { ...ping, digest: 54321 })
    assert.strictEqual(machine.outputs.filter(({ _tag }) => _tag === "OpenStream").length, 1)
  })

  it("detects a missed failure but ignores differences in tombstones", () => {
    const ping = { _tag: "Ping", seq: 1, target: id(0), from: id(2), bootId: 1002 } as const
    const comparesWith = (peer: Machine): boolean => {
      const machine = among(3, { streamPing: false })
      machine.bury(1)
      machine.answers = true
      machine.advance(10_000)
      machine.clear()
      machine.receive(2, { ...ping, digest: Core.digest(peer.swim) })
      return machine.outputs.some(({ _tag }) => _tag === "OpenStream")
    }
    assert.isTrue(comparesWith(among(3)), "it holds the dead one alive")
    const late = new Machine()
    late.receive(2, alive(2), alive(3))
    assert.isFalse(comparesWith(late), "it came after the death")
  })

  it("can retain tombstones for a month, including ones that predate its start", () => {
    const day = 86_400_000
    const machine = new Machine({ tombstoneRetention: 30 * day })
    const old = (index: number, days: number) =>
      ({ ...alive(index), _tag: "State", status: "dead", age: days * day }) as const
    machine.command({ _tag: "Restore", states: [old(1, 10), old(2, 29.99)] })
    assert.deepStrictEqual(Swim.saved(machine.swim).map(({ age }) => age / day), [10, 29.99])
    machine.advance(day / 24)
    assert.deepStrictEqual([machine.status(1), machine.status(2)], ["dead", undefined])
  })

  it("evicts expired and excess tombstones, oldest first", () => {
    const machine = among(30, {
      tombstoneRetention: 120_000,
      rejoinFor: 0,
      maxTombstones: 16,
      pushPullInterval: 60_000
    })
    machine.answers = true
    for (let i = 1; i <= 20; i++) {
      machine.bury(i)
      machine.advance(200)
    }
    machine.advance(60_000)
    assert.strictEqual(machine.swim.table.counts[2], 16)
    assert.strictEqual(machine.status(1), undefined)
    assert.strictEqual(machine.status(20), "dead")
    assert.strictEqual(machine.eventsOf("Forgotten").length, 4)
    machine.advance(120_000)
    assert.strictEqual(machine.swim.table.counts[2], 0)
    assert.strictEqual(machine.swim.table.counts[0], 10)
    const forgotten = machine.eventsOf("Forgotten").map((event) => event._tag === "Forgotten" && event.member.id)
    assert.strictEqual(new Set(forgotten).size, 20)
  })

  it("restores saved members and their ages without overriding newer failures", () => {
    const machine = among(1)
    machine.bury(1, 3)
    const { _tag, ...saved } = alive(1, 2)
    assert.strictEqual(_tag, "Alive")
    const old = { ...alive(5), _tag: "State", status: "dead", age: 3_600_000 } as const
    machine.command({ _tag: "Restore", states: [{ ...saved, _tag: "State", status: "alive", age: 5 }, old] })
    assert.strictEqual(machine.status(1), "dead")
    assert.strictEqual(machine.status(5), "dead")
  })
})
