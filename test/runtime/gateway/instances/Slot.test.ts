import { assert, describe, it } from "@effect/vitest"
import * as Slot from "../../../../src/runtime/gateway/instances/Slot.ts"
import * as Fakes from "../Fakes.ts"

const manifest = Fakes.manifestOf("hello")
const spec = { ...manifest, bundlePath: "", env: {} }
const make = () => new Slot.Slot(new Fakes.FakeInstance(spec, "i", () => {}), 1000)

describe("Slot", () => {
  it("needs a ping only when it is busy and has been silent", () => {
    const slot = make()
    assert.isFalse(slot.isQuiet(5000), "it has nothing to do")
    slot.inflight = 1
    assert.isFalse(slot.isQuiet(1000 + Slot.quietMs))
    assert.isTrue(slot.isQuiet(1001 + Slot.quietMs))
    slot.expectAnswer(2000, false)
    assert.isFalse(slot.isQuiet(5000), "a request is pending")
  })

  it("stops taking calls, then becomes stuck, and is dead only after a call times out", () => {
    const slot = make()
    assert.isTrue(slot.takes(9000))
    assert.isTrue(slot.expectAnswer(2000, false))
    assert.deepStrictEqual([slot.takes(2000 + Slot.doubtMs), slot.takes(2001 + Slot.doubtMs)], [true, false])
    assert.deepStrictEqual([1999, 2000].map((at) => slot.diagnose(at + Slot.stuckMs)), ["none", "reroute"])
    slot.markStuck()
    assert.strictEqual(slot.diagnose(9000), "none")
    assert.isFalse(slot.expectAnswer(2100, true), "the pending ping is enough")
    assert.strictEqual(slot.diagnose(2000 + Slot.deadMs), "kill")
    slot.heard(2900)
    assert.strictEqual(slot.diagnose(2000 + Slot.deadMs), "none", "an answer of any kind counts")
    assert.isFalse(slot.isStuck)
  })

  it("treats only calls sent after a pending ping as unread, even once it has been killed", () => {
    const slot = make()
    assert.isFalse(slot.ignored(3000))
    slot.expectAnswer(2000, true)
    slot.markKilled()
    slot.markEnded({ kind: "stopped", message: "spinning" })
    slot.answered()
    assert.deepStrictEqual([slot.health._tag, slot.ignored(1999), slot.ignored(2000)], ["Killed", false, true])
  })

  it("is not blamed for a gateway stall", () => {
    const slot = make()
    slot.expectAnswer(2000, true)
    slot.resetPingTimeout(4000)
    assert.deepStrictEqual([slot.diagnose(4000), slot.ignored(2000)], ["none", true])
    assert.strictEqual(slot.diagnose(4000 + Slot.deadMs), "kill")
  })

  it("returns to service only from surplus", () => {
    const after = (...uses: ReadonlyArray<Slot.Use>) => {
      const slot = make()
      for (const use of uses) slot.changeUse(use)
      return slot.use
    }
    assert.strictEqual(after("surplus", "serving"), "serving")
    assert.strictEqual(after("outdated", "serving"), "outdated")
    assert.strictEqual(after("outdated", "surplus", "serving"), "outdated")
    assert.strictEqual(after("surplus", "withdrawn", "serving"), "withdrawn")
  })
})
