import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger } from "effect"
import { TestClock } from "effect/testing"
import { TestCluster } from "../../../src/testing/index.ts"

describe("The membership log", () => {
  it.effect("names a member that advertises another's address, once a minute", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const cluster = yield* TestCluster.make({
        layer: Layer.empty,
        membership: ({ name }) => name === "c" ? { advertise: "10.0.0.2:7946" } : {}
      }).pipe(Effect.provide(Logger.layer([Logger.map(Logger.formatLogFmt, (line) => lines.push(line))])))
      yield* cluster.startAll(["a", "b", "c"])
      yield* TestClock.adjust("50 seconds")

      assert.lengthOf(lines.filter((line) => /SHOAL_ADVERTISE.* member=c address=10.0.0.2:7946/.test(line)), 1)
    }))
})
