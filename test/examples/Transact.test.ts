/** Runs the example that docs/library/shared-map.md shows. */
import { assert, it } from "@effect/vitest"
import { Effect, Logger } from "effect"
import { TestClock } from "effect/testing"
import { acquire, allow, maps } from "../../examples/layers/transact.ts"
import { TestCluster } from "../../src/testing/index.ts"

it.effect("a dead holder's lease expires, and a counter's window ends, although both are in constant use", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: maps, seeds: ["a"] })
    const [a, b, c] = yield* Effect.tap(cluster.startAll(["a", "b", "c"]), TestClock.adjust("5 seconds"))
    assert.isTrue(yield* a.run(acquire("job", "a")))
    yield* Effect.andThen(TestClock.adjust(300), a.kill)
    const attempts = yield* b.run(Effect.replicateEffect(Effect.delay(acquire("job", "b"), "3 seconds"), 5))
    assert.deepStrictEqual(attempts, [false, false, false, true, true])
    const calls = yield* b.run(Effect.replicateEffect(Effect.delay(allow("ada"), "1500 millis"), 8))
    assert.deepStrictEqual(calls, [true, true, true, true, true, false, false, true])
    yield* Effect.andThen(b.kill, c.kill)
  }).pipe(Effect.provide(Logger.layer([]))))
