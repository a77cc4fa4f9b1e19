import { describe, expect, it } from "@effect/vitest"
import { isSupported } from "../../sdk/workflow/World.ts"
import * as Plain from "./Plain.ts"
import * as Trial from "./Trial.ts"

describe.runIf(isSupported)("a generated workflow", () => {
  it("does what its code says", async () => {
    for (let seed = 1; seed <= 20; seed++) {
      expect(await Trial.run({ api: Trial.effect, seed, faults: false })).toBeUndefined()
    }
  })

  it("does so with a fault at each write, and a crash in each activity", async () => {
    expect(await Trial.run({ api: Trial.effect, seed: 3, faults: true })).toBeUndefined()
  })
})

it("a generated plain workflow does what its code says, with a fault at each write and a crash in each step", async () => {
  for (let seed = 1; seed <= 10; seed++) {
    expect(await Trial.run({ api: Plain.api, seed, faults: seed <= 2 })).toBeUndefined()
  }
})
