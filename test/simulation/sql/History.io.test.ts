import { expect, it } from "@effect/vitest"
import * as History from "./History.ts"

it.each([1, 2, 3, 4, 5, 500534])("agrees with one local SQLite through faults, with seed %i", async (seed) => {
  const { acknowledged, violations } = await History.run({ seed })
  expect(violations, `replay with npm run sim -- sql --seeds 1 --from ${seed}`).toEqual([])
  expect(acknowledged).toBeGreaterThan(40)
})
