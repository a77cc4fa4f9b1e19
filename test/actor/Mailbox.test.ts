import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Latch, Layer, Logger, Scope } from "effect"
import { TestClock } from "effect/testing"
import * as PriorityLane from "../../src/actor/PriorityLane.ts"
import { Mailbox } from "../../src/index.ts"

type Message =
  | { readonly _tag: "Add"; readonly by: number }
  | { readonly _tag: "Get"; readonly reply: Mailbox.Reply<number, "negative"> }
  | { readonly _tag: "Hold"; readonly reply: Mailbox.Reply<void> }
  | { readonly _tag: "Block"; readonly latch: Latch.Latch }
  | { readonly _tag: "Crash" }

class Counter extends Context.Service<Counter, Mailbox.Mailbox<Message>>()("Counter") {}

const start = Effect.sync(() => {
  let count = 0
  return (message: Message) =>
    Effect.suspend(() => {
      if (message._tag === "Add") count += message.by
      if (message._tag === "Get") message.reply(count < 0 ? Effect.fail("negative") : Effect.succeed(count))
      if (message._tag === "Crash") return Effect.die("crash")
      return message._tag === "Block" ? message.latch.await : Effect.void
    })
})

const open = (options?: Mailbox.Options) =>
  Layer.build(Mailbox.layer(Counter, start, options)).pipe(
    Effect.map(Context.get(Counter)),
    Effect.provide(Logger.layer([]))
  )
const get = (counter: Counter["Service"]) => counter.ask<number, "negative">((reply) => ({ _tag: "Get", reply }))
const fork = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })
const failure = (reason: Mailbox.MailboxError["reason"]) => Exit.fail(new Mailbox.MailboxError({ reason }))

/** Opens a mailbox for two messages whose consumer is busy until the latch opens. */
const blocked = Effect.fnUntraced(function*(overflow: Mailbox.Overflow) {
  const counter = yield* open({ capacity: 2, overflow })
  const latch = yield* Latch.make()
  yield* counter.tell({ _tag: "Block", latch })
  yield* TestClock.adjust(1)
  return { counter, latch }
})

describe("Mailbox", () => {
  it.effect("handles messages in order and returns typed replies", () =>
    Effect.gen(function*() {
      const counter = yield* open()
      yield* counter.tell({ _tag: "Add", by: 2 })
      assert.strictEqual(yield* get(counter), 2)
      yield* counter.tell({ _tag: "Add", by: -3 })
      assert.strictEqual(yield* Effect.flip(get(counter)), "negative")
    }))

  it.effect("makes senders wait for space", () =>
    Effect.gen(function*() {
      const { counter, latch } = yield* blocked("wait")
      const sending = yield* fork(Effect.forEach([1, 2, 4], (by) => counter.tell({ _tag: "Add", by })))
      assert.deepStrictEqual([sending.pollUnsafe(), yield* counter.size], [undefined, 2])
      yield* latch.open
      yield* Fiber.join(sending)
      assert.strictEqual(yield* get(counter), 7)
    }))

  it.effect("rejects messages that do not fit", () =>
    Effect.gen(function*() {
      const { counter, latch } = yield* blocked("reject")
      const sent = yield* Effect.forEach([1, 2, 4], (by) => Effect.exit(counter.tell({ _tag: "Add", by })))
      assert.deepStrictEqual(sent, [Exit.void, Exit.void, failure("full")])
      yield* latch.open
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* get(counter), 3)
    }))

  it.effect("fails a request that is dropped to make room", () =>
    Effect.gen(function*() {
      const { counter, latch } = yield* blocked("drop-oldest")
      const dropped = yield* fork(get(counter))
      yield* Effect.forEach([1, 2, 4], (by) => counter.tell({ _tag: "Add", by }))
      assert.deepStrictEqual(yield* Fiber.await(dropped), failure("full"))
      yield* latch.open
      yield* TestClock.adjust(1)
      assert.strictEqual(yield* get(counter), 6)
    }))

  it.effect("restarts a failed consumer with fresh state, and keeps the queued messages", () =>
    Effect.gen(function*() {
      const counter = yield* open()
      yield* counter.tell({ _tag: "Add", by: 1 })
      const held = yield* fork(counter.ask<void>((reply) => ({ _tag: "Hold", reply })))
      yield* counter.tell({ _tag: "Crash" })
      yield* counter.tell({ _tag: "Add", by: 2 })
      const queued = yield* fork(get(counter))
      assert.deepStrictEqual(yield* Fiber.await(held), failure("crashed"))
      yield* TestClock.adjust("10 millis")
      assert.strictEqual(yield* Fiber.join(queued), 2)
    }))

  it.effect("backs off while the consumer keeps failing to start", () =>
    Effect.gen(function*() {
      let starts = 0
      const failing = Effect.andThen(Effect.suspend(() => Effect.fail(++starts)), start)
      yield* Layer.build(Mailbox.layer(Counter, failing)).pipe(Effect.provide(Logger.layer([])))
      yield* TestClock.adjust("1 minute")
      assert.strictEqual(starts, 20) // nine doublings take 5.11 s, and each later attempt takes 5 s
    }))

  it.effect("fails unanswered and later requests once it is closed", () =>
    Effect.gen(function*() {
      const scope = yield* Scope.make()
      const counter = yield* Scope.provide(open(), scope)
      const held = yield* fork(counter.ask<void>((reply) => ({ _tag: "Hold", reply })))
      yield* TestClock.adjust(1)
      yield* Scope.close(scope, Exit.void)
      assert.deepStrictEqual([yield* Fiber.await(held), yield* Effect.exit(get(counter))], [
        failure("closed"),
        failure("closed")
      ])
    }))
})

it.effect("does not report a failure when its owner closes it", () =>
  Effect.gen(function*() {
    const inbox = yield* Mailbox.Inbox.make<number>({})
    let failures = 0
    yield* inbox.supervise(Effect.asVoid(inbox.wait), () => Effect.sync(() => void failures++))
    yield* TestClock.adjust(1)
    yield* inbox.close
    yield* TestClock.adjust(1)
    assert.strictEqual(failures, 0)
  }))

describe("PriorityLane", () => {
  it.live("serves requests without waiting for the host's busy fibers", () =>
    Effect.gen(function*() {
      const counter = yield* PriorityLane.provide(open())
      let turns = 0
      const hog = Effect.sync(() => {
        turns++
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
      })
      yield* Effect.forkScoped(Effect.forever(hog))
      const waits: Array<number> = []
      for (let i = 0; i < 10; i++) {
        yield* Effect.yieldNow
        const before = turns
        yield* get(counter)
        waits.push(turns - before)
      }
      assert.deepStrictEqual(waits.slice(2), [0, 0, 0, 0, 0, 0, 0, 0])
    }))

  it.live("lets timers run while its own fibers are busy", () =>
    Effect.gen(function*() {
      const block = Effect.sync(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6))
      const fiber = yield* PriorityLane.provide(Effect.forkScoped(Effect.forever(block)))
      for (let i = 0; i < 5; i++) yield* Effect.sleep(1)
      assert.isUndefined(fiber.pollUnsafe())
    }))
})
