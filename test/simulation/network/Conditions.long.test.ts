/** Runs the first seeds of each network condition. `npm run sim -- network` runs more. */
import { assert, describe, it } from "@effect/vitest"
import * as Conditions from "./Conditions.ts"

describe.each(Conditions.names)("Library members under the condition %s", (name) => {
  it.each([1, 2, 3, 4, 5, 6])(
    "keep their guarantees with seed %i",
    async (seed) => assert.deepStrictEqual(await Conditions.run(name, { seed }), [])
  )
})
