import { expect, it } from "@effect/vitest"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Releases from "../network/Releases.ts"
import * as History from "./History.ts"

it.each(
  [
    ["crash", 3],
    ["handover", 2],
    ["deposed", 3],
    ["outdated", 3],
    ["reborn", 5],
    ["reunited", 5],
    ["divided", 5],
    ["estranged", 3],
    ["deaf", 3],
    ["", 4]
  ] as const
)(
  "has one leader and repeats no ticket through the scene '%s' on %i members",
  async (scene, size) => expect(await History.run({ seed: 1, size, only: [scene] })).toBeUndefined()
)

it.each([
  { who: "a master", seed: 270_800_028, only: [""] },
  { who: "a replica whose copy has diverged from its master's", seed: 390_000_002 }
])("lets $who stop while its side is waiting for the lease", async ({ only, seed }) => {
  const stops: Array<number> = []
  const onTime = (event: string, seconds: number) => void (event === "a member's stop" && stops.push(seconds))
  const previous = await Releases.load(PreviousRelease.version)
  expect(await History.run({ seed, only, previous, onTime })).toBeUndefined()
  expect(Math.max(...stops)).toBeLessThan(10)
})

it("repeats no ticket while members of the previous release are replaced", async () => {
  const previous = await Releases.load(PreviousRelease.version)
  expect(await History.run({ seed: 4, size: 3, only: ["crash"], previous })).toBeUndefined()
})
