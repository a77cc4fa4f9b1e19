import { describe, expect, it } from "@effect/vitest"
import type { Call, Reading } from "./SerialOrder.ts"
import * as SerialOrder from "./SerialOrder.ts"

type Span = readonly [startedAt: number, endedAt: number]

/** Each write's value is its sequence number. */
const read = (key: string, sequence?: number): Reading => [
  key,
  sequence === undefined ? null : { value: String(sequence), version: `t.${sequence}` }
]

const commit = (sequence: number, [startedAt, endedAt]: Span, keys: string, ...readings: Array<Reading>): Call => ({
  name: `commit ${sequence}`,
  readings,
  changes: keys.split("").map((key) => ({ kind: "put", key, value: String(sequence) })),
  startedAt,
  endedAt,
  result: { _tag: "Applied", version: `t.${sequence}` }
})

const audit = ([startedAt, endedAt]: Span, ...readings: Array<Reading>): Call => ({
  name: "audit",
  readings,
  changes: [],
  startedAt,
  endedAt,
  result: { _tag: "Observed" }
})

const violations = (final: Record<string, string>, ...calls: Array<Call>) =>
  [...SerialOrder.check(calls, new Map(Object.entries(final)))].map((line) => line.split(" ", 1).join())

describe("the check for strict serializability", () => {
  const both = { a: "1", b: "1" }

  it("lets overlapping calls take effect in either order", () => {
    const audits = [audit([1, 4], read("a", 1), read("b", 1)), audit([2, 3], read("a"), read("b"))]
    expect(violations(both, commit(1, [0, 9], "ab"), ...audits)).toEqual([])
  })

  it("finds write skew", () => {
    const calls = [commit(1, [0, 9], "a", read("b")), commit(2, [0, 9], "b", read("a"))]
    expect(violations({ a: "1", b: "2" }, ...calls)).toEqual(["[serializable]"])
  })

  it("finds an order that contradicts the clock", () => {
    expect(violations({ a: "2" }, commit(2, [0, 1], "a"), commit(1, [2, 3], "a"))).toEqual(["[real-time]"])
  })

  it.each<[string, ReadonlyArray<Call>]>([
    ["is outdated", [audit([10, 11], read("a"))]],
    ["comes from the future", [audit([-2, -1], read("a", 1))]],
    ["has half of a commit", [audit([1, 2], read("a", 1), read("b"))]],
    ["goes back in time", [audit([1, 2], read("a", 1)), audit([3, 4], read("a"))]],
    ["is a false conflict", [{ ...audit([10, 11], read("a", 1)), result: { _tag: "Observed", conflict: 0 } }]]
  ])("finds a result that %s", (_, audits) => {
    expect(violations(both, commit(1, [0, 9], "ab"), ...audits)).toEqual(["[serializable]"])
  })

  it("finds an outdated single read", () => {
    const single: Call = { ...audit([10, 11], read("a")), result: { _tag: "Read" } }
    expect(violations(both, commit(1, [0, 9], "ab"), single)).toEqual(["[strict]"])
  })

  it("finds a commit that left only some of its keys", () => {
    expect(violations({ a: "1" }, commit(1, [0, 9], "ab"))).toEqual(["[whole]"])
    expect(violations({ a: "1" }, { ...commit(1, [0, 9], "ab"), result: { _tag: "Dropped" } })).toEqual(["[whole]"])
  })
})
