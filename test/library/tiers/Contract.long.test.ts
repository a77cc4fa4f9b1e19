/** A short sweep of the contract, alone and beside 0.4.0. `Contract.extended.test.ts` has the full sweep. */
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Contract from "./Contract.ts"
import * as Previous from "./Previous.ts"
import * as Trial from "./Trial.ts"

const holds = (seeds: ReadonlyArray<number>, options: Omit<Contract.Options, "seed">) =>
  Effect.forEach(seeds, (seed) => Effect.map(Contract.run({ ...options, seed }), (found) => assert.isUndefined(found)))

describe("the contract of replicated state", () => {
  for (const [index, step] of (Object.keys(Contract.steps) as Array<Contract.Name>).entries()) {
    it.live(`holds through ${step}`, () => holds([2 * index + 1, 2 * index + 2], { only: [step] }))
  }

  it.live("keeps the writes of a restarted seed that finds a copy before it finds the master", () =>
    holds([9], { only: ["half-found-seed"] }))

  it.live("reports no loss when a master leaves before its successor has recovered", () =>
    holds([147], { only: ["leave"] }))

  it.live("holds through a rolling deploy from 0.4.0, and back", () =>
    Effect.gen(function*() {
      const old = yield* Effect.promise(Previous.load)
      yield* holds([1, 2, 3], { library: old, upgrade: Trial.current })
      yield* holds([4, 5], { upgrade: old, only: [] })
    }))
})
