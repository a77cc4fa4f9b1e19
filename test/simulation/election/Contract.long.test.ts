/** Runs the first seeds of the election checker. `npm run sim -- election` runs more. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Contract from "./Contract.ts"
import * as Survivors from "./Survivors.ts"

describe("Elections", () => {
  for (let seed = 1; seed <= 24; seed++) {
    it(`keep their guarantees with seed ${seed}`, async () =>
      assert.isUndefined(await Effect.runPromise(Contract.run({ seed }))))
  }

  for (const strategy of ["roles", "gossip"] as const) {
    for (const fault of ["killed", "cut off"] as const) {
      it(`end within 15 s among the last 2 of 30 members (${strategy}, ${fault})`, async () =>
        assert.isAtMost(
          await Effect.runPromise(Survivors.measure({ seed: 1, strategy, size: 30, left: 2, fault })),
          15
        ))
    }
  }
})
