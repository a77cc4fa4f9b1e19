import { assert, describe, it } from "@effect/vitest"
import * as ReplayWindow from "../../../src/library/membership/ReplayWindow.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"

const nonce = (sender: number, counter: number): Uint8Array => {
  const bytes = new Uint8Array(12)
  const view = new DataView(bytes.buffer)
  view.setUint32(4, sender)
  view.setUint32(8, counter)
  return bytes
}

describe("ReplayWindow", () => {
  it("detects a replayed packet", () => {
    const replays = ReplayWindow.make()
    assert.isTrue(ReplayWindow.isFresh(replays, nonce(1, 0)))
    assert.isFalse(ReplayWindow.isFresh(replays, nonce(1, 0)))
    assert.isTrue(ReplayWindow.isFresh(replays, nonce(2, 0)))
    assert.isTrue(ReplayWindow.isFresh(replays, nonce(1, 1)))
    assert.isFalse(ReplayWindow.isFresh(replays, nonce(1, 1)))
  })

  it("accepts each out-of-order packet once", () => {
    const random = Prng.make(5)
    const replays = ReplayWindow.make()
    const shown = new Set<number>()
    let sent = 100_000
    for (let i = 0; i < 50_000; i++) {
      sent += Prng.below(random, 3)
      const counter = sent - Prng.below(random, 900)
      assert.strictEqual(ReplayWindow.isFresh(replays, nonce(1, counter)), !shown.has(counter))
      shown.add(counter)
    }
  })

  it("rejects packets older than the window, even after a large jump", () => {
    const replays = ReplayWindow.make()
    for (const counter of [5, 6, 40]) assert.isTrue(ReplayWindow.isFresh(replays, nonce(1, counter)))
    assert.isTrue(ReplayWindow.isFresh(replays, nonce(1, 0xffffffff)))
    for (const counter of [5, 7, 40, 0xffffffff - 992]) assert.isFalse(ReplayWindow.isFresh(replays, nonce(1, counter)))
    for (let back = 1; back < 992; back++) assert.isTrue(ReplayWindow.isFresh(replays, nonce(1, 0xffffffff - back)))
  })

  it("remembers only the most recent senders", () => {
    const replays = ReplayWindow.make()
    for (let sender = 0; sender < ReplayWindow.maxSenders; sender++) ReplayWindow.isFresh(replays, nonce(sender, 1))
    ReplayWindow.isFresh(replays, nonce(0, 2))
    ReplayWindow.isFresh(replays, nonce(1_000_000, 1))
    assert.strictEqual(replays.senders.size, ReplayWindow.maxSenders)
    assert.isFalse(ReplayWindow.isFresh(replays, nonce(0, 1)))
  })
})
