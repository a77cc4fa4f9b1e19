/** Runs the session examples that docs/library/shared-map.md shows. */
import { assert, it } from "@effect/vitest"
import { Effect, Fiber, Logger, Option, Stream } from "effect"
import { TestClock } from "effect/testing"
import { findUser, logIn, logOut, sessions } from "../../examples/layers/logins.ts"
import { logouts } from "../../examples/layers/logouts.ts"
import { renew } from "../../examples/layers/renew.ts"
import { TestCluster } from "../../src/testing/index.ts"

it.effect("another member sees a session start and end, and cannot renew it afterward", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: sessions, seeds: ["a"] })
    const [a, b] = yield* Effect.tap(cluster.startAll(["a", "b"]), TestClock.adjust("5 seconds"))
    yield* a.run(logIn("t1", "ada"))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(yield* b.run(findUser("t1")), Option.some("ada"))
    assert.deepStrictEqual(yield* b.run(renew("t1")), Option.some("ada"))
    const ended = yield* b.fork(Stream.runHead(logouts))
    yield* TestClock.adjust("1 second")
    yield* a.run(logOut("t1"))
    assert.isTrue(Option.isNone(yield* b.run(renew("t1"))))
    yield* TestClock.adjust("1 second")
    assert.propertyVal(Option.getOrThrow(yield* Fiber.join(ended)), "key", "t1")
    yield* Effect.andThen(a.kill, b.kill)
  }).pipe(Effect.provide(Logger.layer([]))))
