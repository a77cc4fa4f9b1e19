import { expect, it } from "@effect/vitest"
import { findSlow, Latencies } from "../../../src/platform/kv/Latencies.ts"

/** Returns every holder that is ever found slow, given the batch from which each takes a second. */
const blamed = (slowFrom: Record<string, number>) => {
  const latencies = new Latencies()
  const found = Array.from({ length: 40 }, (_, batch) => {
    for (const [node, from] of Object.entries(slowFrom)) {
      latencies.record(node, { began: 3000 * batch, now: 3000 * batch + (batch < from ? 5 : 1000) })
    }
    return findSlow(latencies.list()) ?? []
  })
  return [...new Set(found.flat())]
}

it("finds the only slow holder", () => {
  expect(blamed({ a: Infinity, b: 20, c: Infinity })).toEqual(["b"])
})

it("blames no holder when all of them slow down within a batch", () => {
  for (let from = 0; from < 20; from++) expect(blamed({ a: from, b: from + 1, c: from + 1 })).toEqual([])
})
