/** Plays each step on three nodes, or the fewest that it needs. `npm run sim -- kv` combines them, on clusters of all sizes. */
import { describe, expect, it } from "@effect/vitest"
import * as Histories from "./Histories.ts"
import type { Step } from "./Step.ts"
import { steps } from "./Steps.ts"

describe("the key-value store", () => {
  it.each(Object.keys(steps))("keeps its guarantees through the step %s", async (name) => {
    const { minSize = 1 }: Step = steps[name as keyof typeof steps]
    expect(await Histories.run({ seed: 1, size: Math.max(3, minSize), only: [name] })).toEqual([])
  })

  it.each(["crash", "deposed-primary", "feigned-exit", "chaos", "power-failure"])(
    "keeps transactions strictly serializable through the step %s",
    async (name) => {
      expect(await Histories.run({ seed: 1, size: 3, only: [name], transactions: true })).toEqual([])
    }
  )

  it.each(["crash", "deposed-primary", "freeze", "chaos"])(
    "keeps watches current through the step %s",
    async (name) => {
      expect(await Histories.run({ seed: 1, size: 4, only: [name], watches: true })).toEqual([])
    }
  )

  it.each([[2, "first-use"], [4, "first-use"], [2, "forget"], [2, "feigned-exit"], [2, "tie"]] as const)(
    "lets one side of %i nodes write through the step %s",
    async (size, name) => expect(await Histories.run({ seed: 1, size, only: [name], transactions: true })).toEqual([])
  )
})
