import { assert, describe, it } from "@effect/vitest"
import * as Slot from "../../../../src/runtime/gateway/dispatch/Slot.ts"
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
    slot.pingedAt = 2000
    assert.isFalse(slot.isQuiet(5000), "a request is pending")
  })

  it("stops taking calls, then becomes stuck, and is dead only after a call times out", () => {
    const slot = make()
    assert.isTrue(slot.takes(9000))
    slot.pingedAt = 2000
    assert.deepStrictEqual([slot.takes(2000 + Slot.doubtMs), slot.takes(2001 + Slot.doubtMs)], [true, false])
    assert.deepStrictEqual([slot.seemsStuck(1999 + Slot.stuckMs), slot.seemsStuck(2000 + Slot.stuckMs)], [false, true])
    assert.isFalse(slot.seemsDead(9000))
    slot.doomed = true
    assert.isTrue(slot.seemsDead(2000 + Slot.deadMs))
    slot.heard(2500)
    assert.isFalse(slot.seemsDead(2000 + Slot.deadMs), "an answer of any kind counts")
  })

  it("treats only calls sent after a pending ping as unread", () => {
    const slot = make()
    assert.isFalse(slot.ignored(3000))
    slot.pingedAt = 2000
    assert.deepStrictEqual([slot.ignored(1999), slot.ignored(2000)], [false, true])
  })

  it("is not blamed for a gateway stall", () => {
    const slot = make()
    slot.pingedAt = 2000
    slot.doomed = true
    slot.resetPingTimeout(4000)
    assert.deepStrictEqual([slot.seemsStuck(4000), slot.seemsDead(4000), slot.ignored(2000)], [false, false, true])
    assert.isTrue(slot.seemsDead(4000 + Slot.deadMs))
  })
})
