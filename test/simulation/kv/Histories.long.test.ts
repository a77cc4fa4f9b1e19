/** Plays each step on three nodes. `npm run sim -- kv` combines them, on clusters of all sizes. */
import { describe, expect, it } from "@effect/vitest"
import * as Histories from "./Histories.ts"
import { steps } from "./Steps.ts"

describe("the key-value store", () => {
  it.each(Object.keys(steps))("keeps its guarantees through the step %s", (name) => {
    expect(Histories.run({ seed: 1, size: 3, only: [name] })).toEqual([])
  })
})
