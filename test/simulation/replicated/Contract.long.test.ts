/** A short sweep of both checkers, alone and beside the previous release. `Contract.extended.test.ts` has the full sweep. */
import { assert, describe, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Contract from "./Contract.ts"
import * as Schedules from "./history/Schedules.ts"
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

  it.live("reports no loss when a connection attempt to the replaced master fails after a partition has healed", () =>
    holds([1914], {}))

  it.live("holds through a rolling deploy from the previous release, and back", () =>
    Effect.gen(function*() {
      const old = yield* Effect.promise(() => Previous.load())
      yield* holds([1, 2, 3], { library: old, upgrade: Trial.current })
      yield* holds([4, 5], { upgrade: old, only: [] })
    }))
})

describe("the history of a replicated map", () => {
  const holds = (options: Schedules.Options) =>
    Effect.map(Schedules.run(options), (found) => assert.deepStrictEqual(found, []))

  /** These steps need enough members, or the options that a seed selects. */
  const setups: Partial<Record<Schedules.Name, Schedules.Options>> = {
    pause: { seed: 4, size: 10 },
    "read-burst": { seed: 3, size: 5 },
    "read-flood": { seed: 3, size: 5 },
    firewall: { seed: 11, size: 4 },
    "tcp-firewall": { seed: 1, size: 2 },
    "half-healed": { seed: 3, size: 4 },
    flap: { seed: 11, size: 5 },
    resume: { seed: 3, size: 10 },
    unanswered: { seed: 1, size: 3 },
    "former-master": { seed: 4, size: 3 },
    outage: { seed: 5, size: 5 },
    "few-survivors": { seed: 3, size: 10 },
    "listed-crash": { seed: 2, size: 4 },
    "read-crash": { seed: 1, size: 3 },
    "expired-restore": { seed: 1, size: 5 },
    "forgotten-removal": { seed: 3, size: 5 }
  }
  for (const [index, step] of (Object.keys(Schedules.steps) as Array<Schedules.Name>).entries()) {
    it.live(`holds through ${step}`, () => holds({ seed: index + 1, only: [step], ...setups[step] }))
  }

  it.live("ignores a write that arrives after its sender has moved to another master", () =>
    holds({ seed: 37, only: ["link"] }))

  it.live("holds through a rolling deploy from the previous release, and back", () =>
    Effect.flatMap(
      Effect.promise(() => Previous.load()),
      (library) => holds({ seed: 3, library, releases: [Trial.current, library] })
    ))
})
