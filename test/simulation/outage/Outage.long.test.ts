/** Runs the first seeds of the smaller outages. `npm run sim -- outage` runs more. */
import { assert, describe, it } from "@effect/vitest"
import * as Scenarios from "../../../src/testing/simulator/Scenarios.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Releases from "../network/Releases.ts"
import * as Outage from "./Outage.ts"

const previous = await Releases.load(PreviousRelease.version)

const sweep = (options: Omit<Outage.Options, "seed">): ReadonlyArray<string> =>
  Scenarios.range(1, 21).flatMap((seed) => Outage.run({ ...options, seed }))

describe.each([{ cut: 3, size: 9 }, { cut: 10, size: 30 }])("An outage of $cut of $size members", (sizes) => {
  it("harms no member of the larger side", () => assert.deepStrictEqual(sweep(sizes), []))

  it("does no harm on a network that loses packets", () => assert.deepStrictEqual(sweep({ ...sizes, loss: 0.1 }), []))

  it("does no harm if those members run the previous release", () => {
    assert.deepStrictEqual(sweep({ ...sizes, minority: previous }), [])
  })

  it("is reported as harmful if the larger side misses the datagrams after it", () => {
    const { Swim } = Releases.current
    const step: typeof Swim.step = (swim, input, out) => {
      if (input._tag !== "Received" || input.now < 15_000) Swim.step(swim, input, out)
    }
    const majority = { ...Releases.current, Swim: { ...Swim, step } }
    assert.include(Outage.run({ ...sizes, seed: 1, majority }).join(), "[accurate]")
  })
})
