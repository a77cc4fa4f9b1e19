import { assert, describe, it } from "@effect/vitest"
import { fuzz } from "./Fuzz.ts"
import { type Target, targets } from "./Targets.ts"

describe("Fuzzing", () => {
  for (const target of targets) {
    it(`${target.name}: accepts or cleanly rejects thousands of mutated inputs`, () => {
      const { cases, failure, outcomes } = fuzz(target, { count: 20_000, seed: 7 })
      assert.isUndefined(failure)
      assert.strictEqual(cases, 20_000 / (target.weight ?? 1))
      assert.isAbove(Object.keys(outcomes).length, 1)
    })
  }

  it("detects a decoder that throws and reports how to reproduce it", () => {
    const fragile: Target = {
      name: "fragile",
      make: () => ({
        corpus: [Uint8Array.of(1, 2, 3)],
        take: (bytes) => {
          if (bytes[1] === 0xff) throw new Error("it broke")
          return "taken"
        }
      })
    }
    const { cases, failure } = fuzz(fragile, { count: 20_000, seed: 3 })
    assert.include(failure, `seed 3, case ${cases - 1}, `)
  })

  it("detects a slow decoder", () => {
    const busy: Target = {
      name: "busy",
      make: () => ({
        corpus: [Uint8Array.of(1, 2, 3)],
        take: (bytes) => {
          const began = process.cpuUsage().user
          while (bytes[1] === 0xff && process.cpuUsage().user - began < 60_000);
          return "taken"
        }
      })
    }
    const { cases, failure } = fuzz(busy, { count: 20_000, seed: 3, longest: 50 })
    assert.match(failure ?? "", new RegExp(`^seed 3, case ${cases - 1}, .*computed for \\d+ ms$`))
  })

  it("detects a decoder that leaks memory", () => {
    const kept: Array<Uint8Array> = []
    const hoarder: Target = {
      name: "hoarder",
      make: () => ({
        corpus: [Uint8Array.of(1)],
        take: () => {
          kept.push(new Uint8Array(64 * 1024))
          return "taken"
        }
      })
    }
    assert.include(fuzz(hoarder, { count: 20_000, seed: 3 }).failure, "more in use")
  })
})
