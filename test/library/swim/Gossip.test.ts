import { assert, describe, it } from "@effect/vitest"
import * as Gossip from "../../../src/library/swim/Gossip.ts"
import type * as Message from "../../../src/library/swim/Message.ts"

const queue = (options: Partial<Parameters<typeof Gossip.make>[0]> = {}): Gossip.Gossip =>
  Gossip.make({ maxEntries: 1000, maxBytes: 1_000_000, maxAge: Infinity, ...options })

const message = (seq: number): Message.Message => ({ _tag: "Nack", seq })

const add = (self: Gossip.Gossip, key: number, size: number, now = 0): boolean =>
  Gossip.add(self, { key: `${key}`, message: message(key), size, limit: 1396, now })

const fill = (self: Gossip.Gossip, room: number, options: Partial<Gossip.Fill> = {}): Array<number> => {
  const into: Array<Message.Message> = []
  const used = Gossip.fill(self, { room, limit: 4, below: Infinity, now: 0, into, ...options })
  assert.isAtMost(used, room)
  return into.map((m) => m._tag === "Nack" ? m.seq : -1)
}

describe("Gossip", () => {
  it("picks the least-sent message, then the largest that fits", () => {
    const self = queue()
    add(self, 1, 100)
    add(self, 2, 400)
    add(self, 3, 200)
    assert.deepStrictEqual(fill(self, 650), [2, 3])
    assert.deepStrictEqual(fill(self, 450), [1, 3])
    assert.deepStrictEqual(fill(self, 450), [2])
    assert.deepStrictEqual(fill(self, 50), [])
  })

  it("orders equal sizes oldest or newest first, even after requeuing", () => {
    for (
      const { newestFirst, order } of [
        { newestFirst: false, order: [1, 2, 3] },
        { newestFirst: true, order: [3, 2, 1] }
      ]
    ) {
      const self = queue({ newestFirst })
      for (const key of [1, 2, 3]) add(self, key, 100)
      for (let round = 0; round < 3; round++) assert.deepStrictEqual(fill(self, 300), order)
      add(self, 4, 100)
      assert.deepStrictEqual(fill(self, 200), [4, order[0]])
    }
  })

  it("drops a message at its transmit limit", () => {
    const self = queue()
    for (let i = 0; i < 10; i++) add(self, i, 100)
    const sent = new Map<number, number>()
    for (let i = 0; i < 100 && Gossip.length(self) > 0; i++) {
      for (const seq of fill(self, 350)) sent.set(seq, (sent.get(seq) ?? 0) + 1)
    }
    assert.strictEqual(Gossip.length(self), 0)
    assert.strictEqual(self.bytes, 0)
    assert.isTrue([...sent.values()].every((count) => count === 4))
  })

  it("honors an initial transmit count", () => {
    const self = queue()
    add(self, 1, 100)
    Gossip.add(self, { key: "2", message: message(2), size: 100, limit: 1396, now: 0, sent: 2 })
    assert.deepStrictEqual(fill(self, 650, { below: 2 }), [1])
    for (const expected of [[1, 2], [1, 2], [1], []]) assert.sameMembers(fill(self, 650), expected)
  })

  it("never puts one message into a packet twice", () => {
    const self = queue()
    add(self, 1, 100)
    assert.deepStrictEqual(fill(self, 1000), [1])
  })

  it("replaces a queued message with the same key", () => {
    const self = queue()
    add(self, 1, 100)
    fill(self, 1000)
    Gossip.add(self, { key: "1", message: message(42), size: 50, limit: 1396, now: 0 })
    assert.strictEqual(Gossip.length(self), 1)
    assert.strictEqual(self.bytes, 50)
    assert.deepStrictEqual(fill(self, 1000), [42])
  })

  it("keeps a message added while the only other one is being replaced", () => {
    const self = queue()
    add(self, 1, 100)
    add(self, 1, 100)
    add(self, 2, 100)
    assert.sameMembers(fill(self, 1000), [1, 2])
  })

  it("rejects a message too large for any packet", () => {
    const self = queue()
    assert.isFalse(add(self, 1, 1397))
    assert.isTrue(add(self, 1, 1396))
    assert.strictEqual(Gossip.length(self), 1)
  })

  it("evicts the most-sent messages at the entry or byte limit", () => {
    const self = queue({ maxEntries: 10, maxBytes: 1500 })
    for (let i = 0; i < 5; i++) add(self, i, 100)
    fill(self, 1000)
    for (let i = 5; i < 12; i++) add(self, i, 100)
    assert.strictEqual(Gossip.length(self), 10)
    assert.deepStrictEqual([...self.byKey.keys()], ["2", "3", "4", "5", "6", "7", "8", "9", "10", "11"])
    add(self, 20, 1000)
    assert.isAtMost(self.bytes, 1500)
    assert.strictEqual(self.dropped, 7)
  })

  it("drops expired messages", () => {
    const self = queue({ maxAge: 1000 })
    add(self, 1, 100, 0)
    add(self, 2, 100, 900)
    assert.deepStrictEqual(fill(self, 1000, { now: 1500 }), [2])
  })

  it("can select only fresh messages", () => {
    const self = queue()
    add(self, 1, 100)
    fill(self, 1000)
    add(self, 2, 100)
    assert.isTrue(Gossip.hasFresh(self, 1))
    assert.deepStrictEqual(fill(self, 1000, { below: 1 }), [2])
    assert.isFalse(Gossip.hasFresh(self, 1))
  })

  it("fills packets quickly from 100,000 entries", () => {
    const self = queue({ maxEntries: 200_000, maxBytes: 1e9 })
    for (let i = 0; i < 100_000; i++) add(self, i, 40 + (i % 200))
    let taken = 0
    for (let i = 0; i < 1000; i++) taken += fill(self, 1396).length
    assert.isAbove(taken, 5000)
  })

  it("still expires messages after months of uptime", () => {
    const days = 2 ** 32
    for (const now of [0, days - 500, days * 3 + 7.5]) {
      const self = queue({ maxAge: 1000 })
      add(self, 1, 100, now)
      assert.deepStrictEqual(fill(self, 1000, { now: now + 990 }), [1])
      assert.deepStrictEqual(fill(self, 1000, { now: now + 1010 }), [])
      assert.strictEqual(Gossip.length(self), 0)
    }
  })

  it("releases memory after a burst", () => {
    const self = queue({ maxEntries: 100_000, maxBytes: 1e9 })
    for (let i = 0; i < 10_000; i++) add(self, i, 100)
    assert.isAtLeast(self.links.length, 40_000)
    for (let i = 0; i < 10_000; i++) Gossip.remove(self, `${i}`)
    assert.isAtMost(self.links.length, 100)
    for (const key of [1, 2, 3]) add(self, key, 100)
    assert.deepStrictEqual(fill(self, 300), [1, 2, 3])
  })
})
