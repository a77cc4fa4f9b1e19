import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as TestClock from "effect/testing/TestClock"
import { Busy } from "../../../src/library/cluster/ClusterError.ts"
import * as ClusterMailbox from "../../../src/library/cluster/ClusterMailbox.ts"
import * as Metrics from "../../../src/library/cluster/Metrics.ts"
import * as Member from "../../../src/library/swim/Member.ts"

const from = { id: Member.id("n1"), bootId: 1 }
const own = (version: string) => ({ _tag: "OwnChanged", version, live: true }) as const
const refused = Effect.map(
  Metric.value(Metric.withAttributes(Metrics.rejected, { reason: "mailbox full" })),
  ({ count }) => count
)

const pause = TestClock.adjust(1)

/** Creates a mailbox whose consumer waits for `gate`, and records what it is given. */
const make = Effect.fnUntraced(function*(options: { readonly failsOn?: number } = {}) {
  const mailbox = yield* ClusterMailbox.make
  const gate = Latch.makeUnsafe(true)
  const seen: Array<{ readonly _tag: string }> = []
  yield* mailbox.serve({
    handle: (mail) =>
      gate.whenOpen(Effect.suspend(() => {
        if (seen.push(mail) === options.failsOn) return Effect.die("a defect")
        if ("ask" in mail) mailbox.answer(mail.ask, { _tag: "NotMaster", reign: undefined })
        return Effect.void
      })),
    settle: () => Effect.sync(() => void seen.push({ _tag: "settled" })),
    recover: Effect.sync(() => void seen.push({ _tag: "recovered" }))
  })
  yield* Effect.addFinalizer(() => gate.open)
  return { mailbox, gate, seen, tags: () => seen.map(({ _tag }) => _tag) }
})

const filled = Effect.gen(function*() {
  const made = yield* make()
  yield* made.gate.close
  yield* made.mailbox.post(own("in progress"))
  yield* pause
  for (let i = 0; i < ClusterMailbox.capacity; i++) yield* made.mailbox.post(own(`v${i}`))
  return { ...made, drain: Effect.andThen(made.gate.open, Effect.repeat(pause, { times: 200 })) }
})

describe("an unchanged heartbeat", () => {
  it.effect("does not wake the actor, and comes before the next message with all its arrival times", () =>
    Effect.gen(function*() {
      const { mailbox, seen, tags } = yield* make()
      const reign = { ...from, epoch: 1, startedAt: 1, predecessor: undefined, kind: "plain", witnesses: 0 } as const
      for (const at of [1, 2]) mailbox.repeated({ _tag: "BeatReceived", from, reign, witnesses: [] }, at)
      yield* pause
      assert.isEmpty(seen)
      mailbox.ring()
      yield* pause
      assert.deepStrictEqual(tags(), ["BeatReceived", "TimerFired", "settled"])
      assert.deepPropertyVal(seen[0], "arrivals", [1, 2])
    }))
})

describe("a full mailbox", () => {
  it.effect("rejects and counts requests", () =>
    Effect.gen(function*() {
      const { drain, mailbox, tags } = yield* filled
      const before = yield* refused
      const busy = new Busy()
      assert.deepStrictEqual(yield* Effect.flip(mailbox.ask({ _tag: "Locate", version: "v" })), busy)
      assert.deepStrictEqual(yield* Effect.flip(mailbox.tell({ _tag: "LeaseEnded", from, version: "v" })), busy)
      assert.deepStrictEqual(yield* Effect.flip(mailbox.read(() => 1)), busy)
      assert.strictEqual((yield* refused) - before, 3)
      yield* drain
      assert.sameMembers([...new Set(tags())], ["OwnChanged", "settled"])
      assert.strictEqual((yield* mailbox.ask({ _tag: "WriteAsked" }))._tag, "NotMaster")
    }))

  it.effect("makes local events and timers wait, and settles before it is empty", () =>
    Effect.gen(function*() {
      const { drain, mailbox, tags } = yield* filled
      const posting = yield* Effect.forkChild(mailbox.post({ _tag: "Retiring" }), { startImmediately: true })
      mailbox.ring()
      assert.isUndefined(posting.pollUnsafe())
      yield* drain
      assert.deepStrictEqual(tags().slice(-3), ["Retiring", "TimerFired", "settled"])
      assert.isBelow(tags().indexOf("settled"), 1000)
    }))
})

describe("a defect", () => {
  it.effect("fails the request in progress, recovers and then continues", () =>
    Effect.gen(function*() {
      const { mailbox, tags } = yield* make({ failsOn: 1 })
      const ask = Effect.forkChild(Effect.result(mailbox.ask({ _tag: "WriteAsked" })), { startImmediately: true })
      const [first, second] = [yield* ask, yield* ask]
      yield* mailbox.post(own("behind"))
      assert.strictEqual((yield* Fiber.join(first))._tag, "Failure")
      yield* TestClock.adjust("10 millis")
      assert.strictEqual((yield* Fiber.join(second))._tag, "Success")
      assert.deepStrictEqual(tags(), ["WriteAsked", "recovered", "WriteAsked", "OwnChanged", "settled"])
    }))
})
