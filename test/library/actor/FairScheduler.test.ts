import { assert, describe, it } from "@effect/vitest"
import { Effect, Scheduler } from "effect"
import { FairScheduler } from "../../../src/index.ts"
import * as PriorityLane from "../../../src/library/actor/PriorityLane.ts"

describe("FairScheduler", () => {
  it.live("runs fibers in order, and returns to the event loop when a slice is used up", () =>
    Effect.gen(function*() {
      const order: Array<number | "loop"> = []
      const work = (id: number) =>
        Effect.sync(() => {
          order.push(id)
          setImmediate(() => order.push("loop"))
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5)
        })
      yield* Effect.forEach([1, 2, 3], (id) => Effect.andThen(Effect.yieldNow, work(id)), { concurrency: "unbounded" })
      assert.deepStrictEqual(order, [1, "loop", 2, "loop", 3])
    }).pipe(Effect.provide(FairScheduler.layer)))

  it.live("leaves gossip and the cluster manager in their own lane", () =>
    Effect.gen(function*() {
      const lane = yield* PriorityLane.provide(Scheduler.Scheduler)
      const [outer, inner] = yield* Effect.all([Scheduler.Scheduler, PriorityLane.provide(Scheduler.Scheduler)]).pipe(
        Effect.provide(FairScheduler.layer)
      )
      assert.strictEqual(outer, FairScheduler.scheduler)
      assert.strictEqual(inner, lane)
    }))
})
