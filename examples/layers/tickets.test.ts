// tickets.test.ts: stops the master in virtual time
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { TestCluster } from "shoal/testing"
import { nextTicket, tickets } from "./tickets.ts"

it.effect("the successor continues where the master stopped", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: tickets, seeds: ["a"] })
    const a = yield* cluster.start("a")
    yield* TestClock.adjust("1 second")
    const b = yield* cluster.start("b")
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual(yield* a.run(nextTicket), 1)
    assert.strictEqual((yield* b.run(Effect.flip(nextTicket)))._tag, "NotMaster")
    yield* a.stop
    assert.strictEqual(yield* b.run(nextTicket), 2)
  }))
