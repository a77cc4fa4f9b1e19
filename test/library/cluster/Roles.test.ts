import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Logger, References } from "effect"
import { Roles } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

/** Builds two layers on one member, and returns the options that it warns about. */
const ignored = Effect.fnUntraced(function*(first: Roles.Options, second: Roles.Options) {
  const found: Array<unknown> = []
  const logger = Logger.make(({ fiber, logLevel }) => {
    if (logLevel === "Warn") found.push(fiber.getRef(References.CurrentLogAnnotations)["options"])
  })
  const layer = Layer.merge(Roles.layerWith(first), Roles.layerWith(second))
  const cluster = yield* Effect.provide(TestCluster.make({ layer }), Logger.layer([logger]))
  yield* cluster.start("a")
  return found
})

describe("Roles.layerWith, built twice on a member", () => {
  it.effect("warns about the options that it ignores", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* ignored({}, { eligible: false }), ["eligible"])
      assert.deepStrictEqual(yield* ignored({ eligible: false }, { eligible: true, bind: "10.0.0.1:9000" }), [
        "eligible, bind"
      ])
    }))

  it.effect("accepts the same options, or none", () =>
    Effect.gen(function*() {
      const options = () => ({ eligible: false, group: "g", tags: { zone: "eu" } })
      assert.deepStrictEqual(yield* ignored(options(), options()), [])
      assert.deepStrictEqual(yield* ignored(options(), {}), [])
      assert.deepStrictEqual(yield* ignored({}, { eligible: true }), [])
    }))
})
