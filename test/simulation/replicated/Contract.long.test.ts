/** A short sweep of both checkers, alone and beside older releases. `Contract.extended.test.ts` has the full sweep. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, identity, Layer, Logger, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { increment, Stock } from "../../library/replicated/Fixtures.ts"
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

  it.live("holds through a rolling deploy from 0.4.0, and back", () =>
    Effect.gen(function*() {
      const old = yield* Effect.promise(() => Previous.load("0.4.0"))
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

  it.effect("reads and updates through a master on 0.6.0", () =>
    Effect.gen(function*() {
      const old = yield* Effect.promise(() => Previous.load("0.6.0"))
      const layer = ({ name }: { readonly name: string }) => {
        const { Handover, Roles } = name === "a" ? old : Trial.current
        return Layer.provideMerge(Handover.layerMap(Stock, { schema: Schema.String }), Roles.layer)
      }
      const cluster = yield* Trial.current.TestCluster.make({ seeds: ["a"], layer })
      yield* Effect.andThen(cluster.start("a"), TestClock.adjust("1 second"))
      const { run } = yield* Effect.tap(cluster.start("b"), TestClock.adjust("5 seconds"))
      const read = Stock.use(({ update }) => update("count", identity))
      assert.deepStrictEqual(yield* run(Effect.all([read, increment, read])), [Option.none(), 1, Option.some("1")])
    }).pipe(Effect.provide(Logger.layer([]))))

  for (const release of ["0.5.0", "0.6.0", "0.7.0", "0.8.0"] as const) {
    it.live(`holds through a rolling deploy from ${release}, and back`, () =>
      Effect.flatMap(
        Effect.promise(() => Previous.load(release)),
        (library) => holds({ seed: 3, library, releases: [Trial.current, library] })
      ))
  }
})
