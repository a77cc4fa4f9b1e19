import { assert, describe, it } from "@effect/vitest"
import { Duration, Effect, identity, Option } from "effect"
import { fill, set, start, Stock } from "./Fixtures.ts"

describe("a member's requests to the master", () => {
  it.effect("upload large values only once on a slow link", () =>
    Effect.gen(function*() {
      const { cluster, on } = yield* start("abcd")
      cluster.net.conditions.bandwidth = 1_250_000
      const [took] = yield* on("d").run(Effect.timed(fill("large", 8, "x".repeat(500_000))))
      assert.closeTo(Duration.toMillis(took), 3500, 500)
    }))

  it.effect("read a restored value again as soon as there is a successor", () =>
    Effect.gen(function*() {
      const { on } = yield* start("abcde", { prefer: "availability" })
      const read = on("e").run(Effect.timed(Stock.use(({ update }) => update("key", identity))))
      yield* Effect.all([on("d").run(set("key", "1")), on("d").run(set("key", "2")), read, on("a").kill])
      const [took, value] = yield* read
      assert.deepStrictEqual(value, Option.some("2"))
      assert.isBelow(Duration.toMillis(took), 200)
    }))
})
