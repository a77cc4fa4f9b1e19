import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Metric from "effect/Metric"
import * as TestClock from "effect/testing/TestClock"
import { Busy } from "../../../src/library/cluster/ClusterError.ts"
import { capacity, ClusterMailbox } from "../../../src/library/cluster/ClusterMailbox.ts"
import * as Metrics from "../../../src/library/cluster/Metrics.ts"
import * as Member from "../../../src/library/swim/Member.ts"

const from = { id: Member.id("n1"), bootId: 1 }
const own = (version: string) => ({ _tag: "OwnChanged", version, live: true }) as const
const refused = Effect.map(
  Metric.value(Metric.withAttributes(Metrics.rejected, { reason: "mailbox full" })),
  ({ count }) => count
)

/** Drains one batch and returns its message tags. */
const turn = Effect.fnUntraced(function*(mailbox: ClusterMailbox) {
  yield* mailbox.inbox.wait
  const tags: Array<string> = []
  for (let mail = mailbox.next(); mail !== undefined; mail = mailbox.next()) {
    tags.push(mail._tag)
  }
  return tags
})

const filled = Effect.gen(function*() {
  const mailbox = yield* ClusterMailbox.make
  for (let i = 0; i < capacity; i++) yield* mailbox.post(own(`v${i}`))
  return mailbox
})

describe("an unchanged heartbeat", () => {
  it.effect("does not wake the actor and comes first in the next batch", () =>
    Effect.gen(function*() {
      const mailbox = yield* ClusterMailbox.make
      const reign = { ...from, epoch: 1, startedAt: 1, predecessor: undefined, kind: "plain", witnesses: 0 } as const
      for (const at of [1, 2]) mailbox.repeated({ _tag: "BeatReceived", from, reign, witnesses: [], at })
      assert.strictEqual(mailbox.inbox.sizeUnsafe(), 0)
      mailbox.ring()
      assert.deepStrictEqual(yield* turn(mailbox), ["BeatReceived", "TimerFired"])
    }))
})

describe("a full mailbox", () => {
  it.effect("rejects and counts requests", () =>
    Effect.gen(function*() {
      const mailbox = yield* filled
      const before = yield* refused
      const busy = new Busy()
      assert.deepStrictEqual(yield* Effect.flip(mailbox.ask({ _tag: "Locate", version: "v" })), busy)
      assert.deepStrictEqual(yield* Effect.flip(mailbox.tell({ _tag: "LeaseEnded", from, version: "v" })), busy)
      assert.deepStrictEqual(yield* Effect.flip(mailbox.read(() => 1)), busy)
      assert.strictEqual((yield* refused) - before, 3)
      assert.strictEqual((yield* turn(mailbox)).length, capacity)
      yield* mailbox.tell({ _tag: "LeaseEnded", from, version: "v" })
      assert.deepStrictEqual(yield* turn(mailbox), ["LeaseEnded"])
    }))

  it.effect("makes local events wait", () =>
    Effect.gen(function*() {
      const mailbox = yield* filled
      const posting = yield* Effect.forkChild(mailbox.post({ _tag: "Retiring" }), { startImmediately: true })
      assert.isUndefined(posting.pollUnsafe())
      yield* turn(mailbox)
      yield* Fiber.join(posting)
      assert.deepStrictEqual(yield* turn(mailbox), ["Retiring"])
    }))

  it.effect("does not lose timer events", () =>
    Effect.gen(function*() {
      const mailbox = yield* filled
      mailbox.ring()
      mailbox.ring()
      assert.deepStrictEqual((yield* turn(mailbox)).slice(-2), ["OwnChanged", "TimerFired"])
      mailbox.ring()
      assert.deepStrictEqual(yield* turn(mailbox), ["TimerFired"])
    }))
})

describe("a batch interrupted by a defect", () => {
  it.effect("fails the request in progress, restores the members and then continues", () =>
    Effect.gen(function*() {
      const mailbox = yield* ClusterMailbox.make
      const first = yield* Effect.forkChild(Effect.flip(mailbox.ask({ _tag: "WriteAsked" })), {
        startImmediately: true
      })
      const second = yield* Effect.forkChild(mailbox.ask({ _tag: "WriteAsked" }), { startImmediately: true })
      yield* mailbox.post(own("behind"))
      const handled: Array<string> = []
      const consume = Effect.gen(function*() {
        while (yield* mailbox.inbox.wait) {
          for (let mail = mailbox.next(); mail !== undefined; mail = mailbox.next()) {
            if (handled.push(mail._tag) === 1) return yield* Effect.die("a defect")
            if ("ask" in mail) mailbox.answer(mail.ask, { _tag: "NotMaster", reign: undefined })
          }
        }
      })
      yield* mailbox.inbox.supervise(consume, () => Effect.sync(() => mailbox.resume({ _tag: "Members", members: [] })))
      assert.deepStrictEqual(yield* Fiber.join(first), new Busy())
      yield* TestClock.adjust("10 millis")
      assert.deepStrictEqual(handled.slice(1, 4), ["Members", "WriteAsked", "OwnChanged"])
      assert.strictEqual((yield* Fiber.join(second))._tag, "NotMaster")
    }))
})
