import { assert, describe, it } from "@effect/vitest"
import * as Bounded from "../../src/os/Bounded.ts"

describe("Bounded", () => {
  it("drops the oldest entries until the rest fit", () => {
    const set = new Set([1, 2, 3, 4])
    Bounded.trim(set, 4)
    assert.deepStrictEqual([...set], [1, 2, 3, 4])
    Bounded.trim(set, 2)
    assert.deepStrictEqual([...set], [3, 4])
  })

  it("keeps an entry that was written again", () => {
    const map = new Map<string, number>()
    for (const [value, key] of ["a", "b", "a", "c"].entries()) Bounded.set(map, key, value, 2)
    assert.deepStrictEqual([...map], [["a", 2], ["c", 3]])
  })
})
