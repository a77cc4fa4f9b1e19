/** Checks A1: a call never ends while another is starting. Before 4.2.2, Effect's `forEach` would then skip and repeat
 * items. */
import { assert, describe, it } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Logger, Random, Stream } from "effect"
import { TestClock } from "effect/testing"
import { Mailbox } from "../../src/index.ts"
import { PartUnavailable } from "../../src/library/cluster/ClusterError.ts"
import * as WriteBatcher from "../../src/library/replicated/WriteBatcher.ts"
import { get, increment, remove, set, start, Stock } from "./replicated/Fixtures.ts"

/** Runs the calls in two loops at once, and returns the faults that it saw. */
const faultsOf = Effect.fnUntraced(function*<E, R>(
  calls: ReadonlyArray<Effect.Effect<unknown, E, R>>,
  concurrency: number
) {
  const faults: Array<string> = []
  const runs = calls.map(() => 0)
  const context = yield* Effect.context<R>()
  let starting: number | undefined

  const run = (index: number) =>
    Effect.suspend(() => {
      const check = Effect.sync(() => {
        if (starting !== undefined && starting !== index) faults.push(`call ${index} ended inside call ${starting}`)
      })
      runs[index] = (runs[index] ?? 0) + 1
      starting = index
      const fiber = Effect.runForkWith(context)(Effect.ensuring(calls[index] ?? Effect.void, check))
      starting = undefined
      return Fiber.await(fiber)
    })
  const halves = [0, 1].map((half) => [...calls.keys()].filter((index) => index % 2 === half))
  yield* Effect.forEach(halves, (half) => Effect.forEach(half, run, { concurrency }), { concurrency: "unbounded" })

  const miscounted = runs.flatMap((count, index) => count === 1 ? [] : [`call ${index} ran ${count} times`])
  return [...faults, ...miscounted].slice(0, 5)
})

/** Draws a seeded sequence of calls. */
const draw = <A>(count: number, choices: ReadonlyArray<(index: number) => A>) =>
  Effect.forEach(
    Array(count).keys(),
    (index) => Effect.map(Random.shuffle(choices), ([choice]) => choice?.(index) as A)
  ).pipe(Random.withSeed("callers"))

describe("concurrent callers", () => {
  class Box extends Context.Service<Box, Mailbox.Mailbox<Mailbox.Reply<void> | undefined>>()("Box") {}

  /** Answers each request only once the next message arrives, or after a millisecond. */
  const consumer = Effect.gen(function*() {
    let held: Mailbox.Reply<void> | undefined
    yield* Effect.forkScoped(Effect.forever(Effect.delay(Effect.sync(() => held?.(Effect.void)), 1)))
    return (reply: Mailbox.Reply<void> | undefined) =>
      Effect.suspend(() => {
        held?.(Effect.void)
        held = reply
        return reply === undefined ? Effect.void : Effect.sleep(1)
      })
  })

  const policies: ReadonlyArray<ReadonlyArray<Mailbox.Overflow>> = [
    ["wait"],
    ["reject"],
    ["drop-oldest"],
    ["wait", "reject", "drop-oldest"]
  ]
  const mailboxes = [0, 1, 10].flatMap((capacity) => policies.map((overflows) => ({ capacity, overflows })))

  it.effect.each(mailboxes)(
    "of a mailbox end in their own turn: %j",
    ({ capacity, overflows }) =>
      Effect.gen(function*() {
        const box = Context.get(yield* Layer.build(Mailbox.layer(Box, consumer, { capacity, drainTimeout: 0 })), Box)
        const calls = yield* draw<Effect.Effect<unknown, Error>>(400, [
          () => Effect.sleep(2),
          ...overflows.map((overflow) => () => box.ask<void>((reply) => reply, overflow)),
          ...overflows.map((overflow) => () => box.tell(undefined, overflow))
        ])
        const running = yield* Effect.forkChild(faultsOf(calls, 8))
        while (running.pollUnsafe() === undefined) yield* TestClock.adjust(1)
        assert.deepStrictEqual(yield* Fiber.join(running), [])
      }).pipe(Effect.provide(Logger.layer([])))
  )

  it.effect("whose batch fails at once end in their own turn", () =>
    Effect.gen(function*() {
      const write = WriteBatcher.make(() => Effect.fail(new PartUnavailable({ detail: "full", isTransient: false })))
      const calls = Array.from({ length: 1200 }, (_, index) => write({ key: `${index}`, text: "1" }))
      assert.deepStrictEqual(yield* faultsOf(calls, 300), [])
    }))

  it.effect.each(["a", "b", "d"])("of the map on %s end in their own turn", (name) =>
    Effect.gen(function*() {
      const { on } = yield* start("abcd")
      const change = Stock.use(({ changes }) => Effect.timeout(Stream.runHead(Stream.drop(changes, 1)), 100))
      const calls = yield* draw<Effect.Effect<unknown, Error, Stock>>(900, [
        (index) => set(`key ${index}`, "value"),
        (index) => set(`key ${index % 3}`, "value"),
        (index) => remove(`key ${index % 3}`),
        (index) => get(`key ${index % 50}`),
        () => increment,
        () => change
      ])
      for (const concurrency of [8, 400]) assert.deepStrictEqual(yield* on(name).run(faultsOf(calls, concurrency)), [])
    }))
})
