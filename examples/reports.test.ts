// reports.test.ts: kills the member that sends the reports
import { assert, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { Leader, Membership } from "shoal"
import { TestCluster } from "shoal/testing"

it.effect("another member sends the reports when their leader is killed", () =>
  Effect.gen(function*() {
    const sent: Array<string> = []
    const report = Effect.gen(function*() {
      const { id } = yield* (yield* Membership.Membership).self
      return yield* Effect.forever(Effect.delay(Effect.sync(() => sent.push(id)), "1 minute"))
    })
    const reports = Leader.layerRun("reports", report).pipe(Layer.provide(Leader.layer()))
    const cluster = yield* TestCluster.make({ layer: reports, seeds: ["a"] })
    const members = yield* cluster.startAll(["a", "b", "c"])
    yield* TestClock.adjust("150 seconds")
    const leader = members.find(({ name }) => name === sent[0])
    yield* leader?.kill ?? Effect.die("nobody sends reports")
    yield* TestClock.adjust("150 seconds")
    assert.deepStrictEqual([sent.length, new Set(sent).size], [4, 2])
  }))
