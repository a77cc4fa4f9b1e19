import { assert, describe, it } from "@effect/vitest"
import { Clock, Context, Effect, Exit, Fiber, Latch, Layer, Logger, References, Scope } from "effect"
import { TestClock } from "effect/testing"
import { Mailbox } from "../../../src/index.ts"
import { Inbox } from "../../../src/library/actor/Inbox.ts"
import * as PriorityLane from "../../../src/library/actor/PriorityLane.ts"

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
      const failing = Effect.andThen(Effect.failSync(() => ++starts), start)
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
      assert.deepStrictEqual(
        [yield* Fiber.await(held), yield* Effect.exit(get(counter))],
        [failure("closed"), failure("closed")]
      )
    }))
})

class Numbers extends Context.Service<Numbers, Mailbox.Mailbox<number>>()("Numbers") {}
type Work = (reply: Mailbox.Reply<number>) => Effect.Effect<unknown>
class Jobs extends Context.Service<Jobs, Mailbox.Mailbox<Effect.Effect<unknown>>>()("Jobs") {}

/** Opens a mailbox in its own scope, and records its warnings. */
const openWith = Effect.fnUntraced(function*<I, M>(
  key: Context.Key<I, Mailbox.Mailbox<M>>,
  handle: (message: M) => Effect.Effect<unknown, unknown>,
  options?: Mailbox.Options
) {
  const warnings: Array<unknown> = []
  const logger = Logger.make(({ fiber, logLevel, message }) => {
    if (logLevel === "Warn") warnings.push([String(message), fiber.getRef(References.CurrentLogAnnotations)])
  })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const layer = Layer.provide(Mailbox.layer(key, Effect.succeed(handle), options), Logger.layer([logger]))
  const mailbox = Context.get(yield* Layer.buildWithScope(layer, scope), key)
  return { ...mailbox, logger, warnings, close: fork(Scope.close(scope, Exit.void)) }
})

const openJobs = (options?: Mailbox.Options) =>
  Effect.map(openWith(Jobs, (job) => job, options), (jobs) => ({ ...jobs, run: (work: Work) => jobs.ask(work) }))

const upTo = (count: number) => Array.from({ length: count }, (_, i) => i + 1)

describe("Mailbox capacity", () => {
  for (
    const [overflow, expected] of [["reject", [1, 2, 3, 4]], ["drop-oldest", [1, 8, 9, 10]]] as const
  ) {
    it.effect(`counts messages that arrived together with the one being handled (${overflow})`, () =>
      Effect.gen(function*() {
        const handled: Array<number> = []
        const handle = (n: number) => Effect.andThen(Effect.sleep(100), Effect.sync(() => handled.push(n)))
        const { size, tell } = yield* openWith(Numbers, handle, { capacity: 3, overflow })
        for (const n of upTo(10)) {
          yield* Effect.ignore(tell(n))
          if (n === 3) yield* TestClock.adjust(1)
          assert.isAtMost(yield* size, 3)
        }
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(handled, [...expected])
      }))
  }
})

describe("Mailbox backoff", () => {
  it.effect("resets after a success", () =>
    Effect.gen(function*() {
      let handled = 0
      const { tell } = yield* openWith(Numbers, (n) => n % 50 === 0 ? Effect.fail("bad") : Effect.sync(() => handled++))
      yield* Effect.forEach(upTo(1000), (n) => tell(n))
      yield* TestClock.adjust(20 * 10)
      assert.strictEqual(handled, 980)
    }))

  it.effect("resets after a quiet period", () =>
    Effect.gen(function*() {
      const { run, tell } = yield* openJobs()
      for (let i = 0; i < 12; i++) yield* Effect.andThen(TestClock.adjust("10 minutes"), tell(Effect.die("bad")))
      const began = yield* Clock.currentTimeMillis
      const asked = yield* fork(run((reply) => Effect.map(Effect.exit(Clock.currentTimeMillis), reply)))
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual((yield* Fiber.join(asked)) - began, 10)
    }))
})

describe("Closing a mailbox", () => {
  const closeAfter = Effect.fnUntraced(function*(messageMs: number, options?: Mailbox.Options) {
    const handled: Array<number> = []
    const handle = (n: number) => Effect.andThen(Effect.sleep(messageMs), Effect.sync(() => handled.push(n)))
    const { close, tell, warnings } = yield* openWith(Numbers, handle, options)
    yield* Effect.forEach(upTo(100), (n) => tell(n))
    yield* TestClock.adjust(3)
    const closing = yield* close
    assert.deepStrictEqual(yield* Effect.exit(tell(101)), failure("closed"))
    return { closing, handled, warnings }
  })

  it.effect("handles the queued messages first", () =>
    Effect.gen(function*() {
      const { closing, handled, warnings } = yield* closeAfter(1)
      yield* TestClock.adjust(100)
      assert.deepStrictEqual([closing.pollUnsafe(), handled, warnings], [Exit.void, upTo(100), []])
    }))

  it.effect("stops at the time limit, and reports what it dropped", () =>
    Effect.gen(function*() {
      const { closing, handled, warnings } = yield* closeAfter(1000)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual([closing.pollUnsafe(), handled], [Exit.void, upTo(5)])
      assert.deepStrictEqual(warnings, [[
        "mailbox closed before it handled every message",
        { mailbox: "Numbers", dropped: 94, interrupted: 1 }
      ]])
    }))

  it.effect("does not hang a test that no longer advances its clock", () =>
    Effect.gen(function*() {
      const { closing, handled, warnings } = yield* closeAfter(1000)
      yield* Fiber.join(closing)
      assert.deepStrictEqual([handled, warnings.length], [[], 1])
    }))

  it.effect("drains past a failing message", () =>
    Effect.gen(function*() {
      const { close, run, tell, warnings } = yield* openJobs()
      yield* tell(Effect.die("bad"))
      const asked = yield* fork(run((reply) => Effect.sync(() => reply(Exit.succeed(1)))))
      yield* close
      yield* TestClock.adjust(10)
      assert.deepStrictEqual([yield* Fiber.join(asked), warnings], [1, []])
    }))

  it.effect("does not wait for a consumer that has not started and has no messages", () =>
    Effect.gen(function*() {
      const closing = yield* fork(Effect.scoped(Layer.build(Mailbox.layer(Numbers, Effect.never))))
      yield* TestClock.adjust(1)
      assert.isDefined(closing.pollUnsafe())
    }))
})

describe("Mailbox.ask", () => {
  const timedOut = (reason: "full" | "crashed") => Exit.fail(new Mailbox.MailboxError({ reason, timedOut: true }))

  it.effect("times out if the consumer never replies", () =>
    Effect.gen(function*() {
      const asked = yield* fork((yield* openJobs({ askTimeout: "5 minutes" })).run(() => Effect.void))
      yield* TestClock.adjust("5 minutes")
      assert.deepStrictEqual(asked.pollUnsafe(), timedOut("crashed"))
    }))

  it.effect("warns about a slow request by default, and keeps waiting", () =>
    Effect.gen(function*() {
      const { logger, run, warnings } = yield* openJobs()
      const slow = run((reply) => Effect.delay(Effect.sync(() => reply(Exit.succeed(1))), "1 day"))
      const asked = yield* fork(Effect.provide(slow, Logger.layer([logger])))
      yield* TestClock.adjust("1 day")
      assert.deepStrictEqual([asked.pollUnsafe(), warnings.length], [Exit.succeed(1), 1])
    }))

  it.effect("withdraws a request that times out in the queue", () =>
    Effect.gen(function*() {
      const { run, tell } = yield* openJobs({ askTimeout: "1 second" })
      let runs = 0
      yield* tell(Effect.sleep("2 seconds"))
      const asked = yield* fork(run(() => Effect.sync(() => runs++)))
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual([asked.pollUnsafe(), runs], [timedOut("full"), 0])
    }))

  it.effect("finishes a reply's effect before the next message", () =>
    Effect.gen(function*() {
      const { run } = yield* openJobs()
      let count = 0
      const increment = Effect.suspend(() => {
        const read = count
        return Effect.map(Effect.sleep(10), () => count = read + 1)
      })
      const ask = run((reply) => Effect.sync(() => reply(increment)))
      const asked = yield* fork(Effect.all([ask, ask, ask, ask], { concurrency: "unbounded" }))
      yield* TestClock.adjust(40)
      assert.deepStrictEqual(yield* Fiber.join(asked), [1, 2, 3, 4])
    }))

  it.effect("stalls only once for replies that wait for a later message", () =>
    Effect.gen(function*() {
      const { run, tell, warnings } = yield* openJobs()
      const gate = yield* Latch.make()
      const ask = run((reply) => Effect.sync(() => reply(Effect.as(gate.await, 7))))
      const asked = yield* fork(Effect.all([ask, ask, ask], { concurrency: "unbounded" }))
      yield* tell(gate.open)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual([asked.pollUnsafe(), warnings.length], [Exit.succeed([7, 7, 7]), 1])
      assert.include(JSON.stringify(warnings), "concurrent")
    }))

  for (
    const [replies, took, warned] of [[undefined, 5000, 1], ["sequential", 5000, 0], ["concurrent", 500, 0]] as const
  ) {
    it.effect(`answers ten slow replies in ${took} ms with replies: ${replies}`, () =>
      Effect.gen(function*() {
        const { run, warnings } = yield* openJobs({ replies })
        const ask = run((reply) => Effect.sync(() => reply(Effect.delay(Clock.currentTimeMillis, 500))))
        const asked = yield* fork(Effect.all(Array.from({ length: 10 }, () => ask), { concurrency: "unbounded" }))
        yield* TestClock.adjust("5 seconds")
        assert.strictEqual(Math.max(...yield* Fiber.join(asked)), took)
        assert.lengthOf(warnings.filter((warning) => JSON.stringify(warning).includes("concurrent")), warned)
      }))
  }

  it.effect("lets a concurrent reply wait for a later message", () =>
    Effect.gen(function*() {
      const { run, tell } = yield* openJobs({ replies: "concurrent" })
      const gate = yield* Latch.make()
      const asked = yield* fork(run((reply) => Effect.sync(() => reply(Effect.as(gate.await, 7)))))
      yield* tell(gate.open)
      assert.strictEqual(yield* Fiber.join(asked), 7)
    }))
})

it.effect("does not report a failure when its owner closes it", () =>
  Effect.gen(function*() {
    const inbox = yield* Inbox.make<number>({})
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
