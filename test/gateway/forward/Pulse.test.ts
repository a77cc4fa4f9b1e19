import { assert, describe, it } from "@effect/vitest"
import * as Pulse from "../../../src/gateway/forward/Pulse.ts"
import * as Prng from "../../../src/swim/Prng.ts"

/** How often its owner looks. */
const step = 20

interface Peer {
  /** how long its answer takes when asked at `now`; Infinity while it is stopped, from then on for good */
  readonly answers: (now: number) => number
  /** calls sent at `now`, and whether one is on its way */
  readonly calls: (now: number) => boolean
  readonly busy: (now: number) => boolean
}

/** Plays a connection from its greeting until `until`; answers what was decided and when. */
const play = ({ answers, busy, calls }: Peer, until: number) => {
  const pulse = Pulse.make(0)
  const greeted = 2 * answers(0) // a connection takes two round trips at least
  Pulse.answered(pulse, greeted)
  const asked: Array<number> = []
  const left: Array<number> = []
  let due = Infinity
  for (let now = Math.ceil(greeted / step) * step; now <= until; now += step) {
    if (due <= now) {
      due = Infinity
      Pulse.answered(pulse, now)
    }
    if (calls(now)) Pulse.called(pulse, now)
    const action = Pulse.check(pulse, now, busy(now))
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

describe("Pulse", () => {
  it("asks nothing while nothing is asked of the node", () => {
    assert.deepStrictEqual(play({ answers: () => 1, calls: never, busy: never }, 600_000).asked, [])
  })

  it("asks once a second at most about a call that takes long", () => {
    const { asked, left } = play({ answers: () => 1, calls: (now) => now === step, busy: always }, 600_000)
    assert.isAtMost(asked.length, 610)
    assert.isAtLeast(asked.length, 500)
    assert.deepStrictEqual(left, [])
  })

  it("asks nothing of a node that sends data", () => {
    const pulse = Pulse.make(0)
    Pulse.answered(pulse, 0)
    for (let now = step; now < 10_000; now += step) {
      Pulse.called(pulse, now)
      Pulse.heard(pulse, now)
      assert.isUndefined(Pulse.check(pulse, now, true))
    }
  })

  it("holds a node for silent some 100 ms after the first call that it leaves unanswered, however many follow", () => {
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

  it("is in doubt before that, and neither once something was heard", () => {
    const pulse = Pulse.make(0)
    Pulse.answered(pulse, 0)
    Pulse.called(pulse, 1000)
    assert.strictEqual(Pulse.check(pulse, 1000 + Pulse.quietMs, true), "ask")
    const asked = 1000 + Pulse.quietMs
    assert.isFalse(Pulse.isDoubtful(pulse, asked + Pulse.doubtMs - 1))
    assert.isTrue(Pulse.isDoubtful(pulse, asked + Pulse.doubtMs))
    assert.isUndefined(Pulse.check(pulse, asked + Pulse.silentMs - 1, true))
    assert.strictEqual(Pulse.check(pulse, asked + Pulse.silentMs, true), "leave")
    assert.isTrue(pulse.silent)
    Pulse.heard(pulse, asked + 500)
    assert.isFalse(pulse.silent || Pulse.isDoubtful(pulse, asked + 500))
  })

  it("gives a connection up that stays silent, after the time of a long pause", () => {
    const pulse = Pulse.make(0)
    assert.strictEqual(Pulse.check(pulse, Pulse.firstMs + Pulse.silentMs, false), "leave")
    assert.isUndefined(Pulse.check(pulse, Pulse.lostMs, false))
    assert.strictEqual(Pulse.check(pulse, Pulse.lostMs + Pulse.firstMs, false), "close")
  })

  it("gives a distant or busy node the time that its answers take, whatever that is below a second", () => {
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

  it("learns little from one long silence: the next one is noticed nearly as soon", () => {
    const pulse = Pulse.make(0)
    Pulse.answered(pulse, 0)
    let now = 1000
    const silence = (): number => {
      Pulse.called(pulse, now)
      let action = Pulse.check(pulse, now, true)
      const from = now
      while (action !== "leave") action = Pulse.check(pulse, now += step, true)
      const took = now - from
      Pulse.answered(pulse, now += 3000)
      return took
    }
    const first = silence()
    const second = silence()
    assert.isAtMost(first, 140)
    assert.isAtMost(second, 3 * first)
    for (let at = 0; at < 40; at++) {
      Pulse.called(pulse, now += 100)
      Pulse.check(pulse, now += 60, true)
      Pulse.answered(pulse, now)
    }
    assert.isAtMost(silence(), 160)
  })

  describe("Attention", () => {
    it("counts a pause of any length as one step, so that nobody looks silent for it", () => {
      const attention = new Pulse.Attention(30)
      attention.pass(5000)
      assert.strictEqual(attention.pass(5020), 20)
      assert.strictEqual(attention.pass(65_020), 50)
      assert.strictEqual(attention.pass(65_010), 50, "a clock that goes back")
      const pulse = Pulse.make(attention.now)
      Pulse.answered(pulse, attention.now)
      Pulse.called(pulse, attention.now)
      assert.strictEqual(Pulse.check(pulse, attention.pass(66_000), true), "ask")
      assert.isUndefined(Pulse.check(pulse, attention.pass(69_000), true))
    })
  })
})
