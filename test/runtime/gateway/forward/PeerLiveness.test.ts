import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import * as PeerLiveness from "../../../../src/runtime/gateway/forward/PeerLiveness.ts"

/** The check interval. */
const step = 20

interface Peer {
  /** The response time of a ping sent at `now`, or Infinity once the peer has stopped. */
  readonly answers: (now: number) => number
  /** Whether a call is sent at `now`. */
  readonly calls: (now: number) => boolean
  readonly busy: (now: number) => boolean
}

/** Simulates a connection from its handshake onward and returns the timeline of actions. */
const play = ({ answers, busy, calls }: Peer, until: number) => {
  const pulse = PeerLiveness.make(0)
  const greeted = 2 * answers(0) // Connecting takes at least two round trips.
  PeerLiveness.answered(pulse, greeted)
  const asked: Array<number> = []
  const left: Array<number> = []
  let due = Infinity
  for (let now = Math.ceil(greeted / step) * step; now <= until; now += step) {
    if (due <= now) {
      due = Infinity
      PeerLiveness.answered(pulse, now)
    }
    if (calls(now)) PeerLiveness.called(pulse, now)
    const action = PeerLiveness.check(pulse, now, busy(now))
    if (action === "ask") {
      asked.push(now)
      due = now + answers(now)
    }
    if (action === "leave") left.push(now)
  }
  return { asked, left, pulse }
}

const always = () => true
const never = () => false

describe("PeerLiveness", () => {
  it("does not ping an idle connection", () => {
    assert.deepStrictEqual(play({ answers: () => 1, calls: never, busy: never }, 600_000).asked, [])
  })

  it("backs off to one ping per second during a long call", () => {
    const { asked, left } = play({ answers: () => 1, calls: (now) => now === step, busy: always }, 600_000)
    assert.isAtMost(asked.length, 610)
    assert.isAtLeast(asked.length, 500)
    assert.deepStrictEqual(left, [])
  })

  it("does not ping a peer that is sending data", () => {
    const pulse = PeerLiveness.make(0)
    PeerLiveness.answered(pulse, 0)
    for (let now = step; now < 10_000; now += step) {
      PeerLiveness.called(pulse, now)
      PeerLiveness.heard(pulse, now)
      assert.isUndefined(PeerLiveness.check(pulse, now, true))
    }
  })

  it("marks a peer silent about 100 ms after the first unanswered call", () => {
    for (const every of [step, 60, 1000]) {
      const frozenAt = 5000
      const { left } = play({
        answers: (now) => now >= frozenAt ? Infinity : 1,
        calls: (now) => now % every === 0,
        busy: (now) => now >= frozenAt
      }, 20_000)
      const first = Math.ceil(frozenAt / every) * every
      assert.strictEqual(left.length, 1, "it is said once")
      assert.isAtMost((left[0] ?? Infinity) - first, 140, `a call every ${every} ms`)
    }
  })

  it("marks a peer doubtful first and clears both states when data arrives", () => {
    const pulse = PeerLiveness.make(0)
    PeerLiveness.answered(pulse, 0)
    PeerLiveness.called(pulse, 1000)
    assert.strictEqual(PeerLiveness.check(pulse, 1000 + PeerLiveness.quietMs, true), "ask")
    const asked = 1000 + PeerLiveness.quietMs
    assert.isFalse(PeerLiveness.isDoubtful(pulse, asked + PeerLiveness.doubtMs - 1))
    assert.isTrue(PeerLiveness.isDoubtful(pulse, asked + PeerLiveness.doubtMs))
    assert.isUndefined(PeerLiveness.check(pulse, asked + PeerLiveness.silentMs - 1, true))
    assert.strictEqual(PeerLiveness.check(pulse, asked + PeerLiveness.silentMs, true), "leave")
    assert.isTrue(pulse.silent)
    PeerLiveness.heard(pulse, asked + 500)
    assert.isFalse(pulse.silent || PeerLiveness.isDoubtful(pulse, asked + 500))
  })

  it("closes a connection after a long silence", () => {
    const pulse = PeerLiveness.make(0)
    assert.strictEqual(PeerLiveness.check(pulse, PeerLiveness.firstMs + PeerLiveness.silentMs, false), "leave")
    assert.isUndefined(PeerLiveness.check(pulse, PeerLiveness.lostMs, false))
    assert.strictEqual(PeerLiveness.check(pulse, PeerLiveness.lostMs + PeerLiveness.firstMs, false), "close")
  })

  it("adapts to round-trip times of up to a second", () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = Prng.make(seed)
      const usual = 5 + Prng.below(random, 400)
      const { asked, left } = play({
        answers: () => usual + Prng.below(random, 1 + Math.floor(usual / 4)),
        calls: (now) => now % 100 === 0,
        busy: always
      }, 60_000)
      assert.isAbove(asked.length, 50)
      assert.deepStrictEqual(left, [], `seed ${seed}: about ${usual} ms`)
    }
  })

  it("still detects outages quickly after a long one", () => {
    const pulse = PeerLiveness.make(0)
    PeerLiveness.answered(pulse, 0)
    let now = 1000
    const silence = (): number => {
      PeerLiveness.called(pulse, now)
      let action = PeerLiveness.check(pulse, now, true)
      const from = now
      while (action !== "leave") action = PeerLiveness.check(pulse, now += step, true)
      const took = now - from
      PeerLiveness.answered(pulse, now += 3000)
      return took
    }
    const first = silence()
    const second = silence()
    assert.isAtMost(first, 140)
    assert.isAtMost(second, 3 * first)
    for (let at = 0; at < 40; at++) {
      PeerLiveness.called(pulse, now += 100)
      PeerLiveness.check(pulse, now += 60, true)
      PeerLiveness.answered(pulse, now)
    }
    assert.isAtMost(silence(), 160)
  })

  describe("ActiveClock", () => {
    it("counts a stall of any length as one step", () => {
      const clock = new PeerLiveness.ActiveClock(30)
      clock.pass(5000)
      assert.strictEqual(clock.pass(5020), 20)
      assert.strictEqual(clock.pass(65_020), 50)
      assert.strictEqual(clock.pass(65_010), 50, "a clock that goes back")
      const pulse = PeerLiveness.make(clock.now)
      PeerLiveness.answered(pulse, clock.now)
      PeerLiveness.called(pulse, clock.now)
      assert.strictEqual(PeerLiveness.check(pulse, clock.pass(66_000), true), "ask")
      assert.isUndefined(PeerLiveness.check(pulse, clock.pass(69_000), true))
    })
  })
})
