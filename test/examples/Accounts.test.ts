import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Logger } from "effect"
import { TestClock } from "effect/testing"
import { Accounts, accounts } from "../../examples/services/accounts.ts"
import { TestCluster } from "../../src/testing/index.ts"

const names = Array.from({ length: 20 }, (_, index) => `account-${index}`)
const depositAll = (amount: number) =>
  Accounts.use(({ deposit }) => Effect.forEach(names, (name) => deposit(name, amount), { concurrency: "unbounded" }))

it.effect("routed accounts keep every deposit while they move to a new member and back", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: accounts, seeds: ["a", "b"], network: { latency: [5, 15] } })
    const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
    yield* TestClock.adjust("8 seconds")
    const rounds = Effect.replicateEffect(Effect.tap(depositAll(1), Effect.sleep("200 millis")), 15)
    const callers = yield* Effect.forEach([b, c], ({ fork }) => fork(rounds))
    yield* TestClock.adjust("500 millis")
    const d = yield* cluster.start("d")
    yield* TestClock.adjust("2 seconds")
    yield* d.stop
    yield* TestClock.adjust("10 seconds")
    yield* Fiber.joinAll(callers)
    assert.deepStrictEqual(yield* a.run(depositAll(0)), names.map(() => 30))
  }).pipe(Effect.provide(Logger.layer([]))))
