import { assert, describe, it } from "@effect/vitest"
import * as CallHistogram from "../../../src/contract/protocol/CallHistogram.ts"

const sumOf = (tallies: CallHistogram.Histograms, name: string): CallHistogram.Sum | undefined =>
  tallies.read([name]).map(CallHistogram.sum)[0]

const near = (actual: number | null | undefined, expected: number): void => {
  assert.isAtLeast(actual ?? 0, expected)
  assert.isAtMost(actual ?? 0, expected * 1.26)
}

describe("CallHistogram", () => {
  it("reports the call count, p50 and p99", () => {
    const tallies = new CallHistogram.Histograms()
    for (let call = 1; call <= 1000; call++) tallies.count("a", call <= 980 ? 4 : 900, call % 100 === 0)
    const sum = sumOf(tallies, "a")
    assert.deepInclude(sum, { total: 1000, errors: 10 })
    near(sum?.p50Ms, 4)
    near(sum?.p99Ms, 900)
    assert.isUndefined(sumOf(tallies, "b"))
  })

  it("merges to the same result wherever calls were counted", () => {
    const [whole, ...parts] = [
      new CallHistogram.Histograms(),
      new CallHistogram.Histograms(),
      new CallHistogram.Histograms()
    ]
    let seed = 7
    for (let call = 0; call < 2000; call++) {
      seed = seed * 48_271 % 2_147_483_647
      const [name, ms, isError] = [`f${seed % 3}`, 1e-3 * 1.01 ** (seed % 2500), seed % 5 === 0] as const
      whole.count(name, ms, isError)
      parts[seed % 2]?.count(name, ms, isError)
    }
    const all = new CallHistogram.Histograms()
    for (const part of parts) for (const tally of part.read()) all.add(structuredClone(tally))
    for (const name of ["f0", "f1", "f2"]) assert.deepStrictEqual(sumOf(all, name), sumOf(whole, name))
  })

  it("evicts the least recently called function when full", () => {
    const tallies = new CallHistogram.Histograms()
    const one = (name: string): CallHistogram.CallHistogram => ({ name, errors: 0, first: 0, counts: [1] })
    for (let at = 0; at < CallHistogram.maxFunctions; at++) tallies.add(one(`f${at}`))
    tallies.add(one("f0"))
    tallies.add(one("more"))
    assert.strictEqual(tallies.size, CallHistogram.maxFunctions)
    assert.strictEqual(sumOf(tallies, "f0")?.total, 2)
    assert.isUndefined(sumOf(tallies, "f1"))
  })

  it("clamps out-of-range buckets from other nodes", () => {
    const tallies = new CallHistogram.Histograms()
    tallies.add({ name: "a", errors: 0, first: -5, counts: [1, 1] })
    tallies.add({ name: "a", errors: 0, first: 1e9, counts: Array.from({ length: 5000 }, () => 1) })
    assert.isAtMost(tallies.read()[0]?.counts.length ?? 0, 80)
  })
})
