import { assert, describe, it } from "@effect/vitest"
import * as Changes from "./Changes.ts"

describe("The warm set", () => {
  it.for([1, 2])("survives every kind of change on five nodes, and then stays put (seed %d)", async (seed) => {
    assert.lengthOf(await Changes.run({ seed, nodes: 5, functions: 150, steps: Changes.stepCount }), Changes.stepCount)
  })
})
