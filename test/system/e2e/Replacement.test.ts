/** A small form of `npm run bench -- replacement`. */
import { afterAll, assert, beforeAll, describe, it } from "vitest"
import * as Replacement from "./Replacement.ts"

describe("replacing all three machines", () => {
  let seed: Replacement.Seed

  beforeAll(async () => {
    seed = await Replacement.seed({ versions: 12, bytes: 500_000 })
  })
  afterAll(() => seed[Symbol.asyncDispose]())

  it("keeps three copies of every version when they are replaced one at a time", async () => {
    assert.deepStrictEqual(await Replacement.run(seed, "rolling"), [])
  })

  it("keeps three copies of every version when they are replaced all at once", async () => {
    assert.deepStrictEqual(await Replacement.run(seed, "together"), [])
  })
})
