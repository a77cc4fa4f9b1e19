/** The stored form of a version's limits. */
import { expect, it } from "@effect/vitest"
import * as Manifest from "../../../src/contract/Manifest.ts"
import * as Archives from "../../../src/platform/stored/Archives.ts"
import * as Versions from "../../../src/platform/stored/Versions.ts"

const { defaults } = Manifest

it.each(Versions.names)("tells an unset %s from one that is set to any value", (name) => {
  expect(Versions.limit(Versions.toStored({}, defaults), name)).toBe("auto")
  for (const value of [defaults[name], defaults[name] + 1]) {
    const stored = Versions.toStored({ [name]: value }, defaults)
    expect(Versions.limit(stored, name)).toBe(value)
    expect(Versions.toGiven(stored, defaults)).toEqual({ [name]: value })
  }
})

it("stores the same limits, and so the same version ID, as 0.11.0", () => {
  const unset = { timeoutMs: 30_000, memoryMb: 128, concurrency: 100, instances: 4, bodyBytes: 6_291_456, idleMs: 3e5 }
  expect(Versions.toStored({ minInstances: 0 }, defaults)).toEqual(unset)
  expect(Versions.toStored({ instances: 4, idleMs: 1000, minInstances: 1 }, defaults))
    .toEqual({ ...unset, maxInstances: 4, idleMs: 1000, minInstances: 1 })
})

it("keeps a limit automatic when its default changes", () => {
  expect(Versions.limit(Versions.toStored({}, { ...defaults, concurrency: 1 }), "concurrency")).toBe("auto")
})

it("offers the markers that a backup may have lost", () => {
  const limits = { ...defaults, instances: 2 }
  const candidates = Archives.withLostMarkers(limits)
  expect(candidates[0]).toBe(limits)
  expect(candidates).toContainEqual({ ...limits, maxConcurrency: 100, maxTimeoutMs: 30_000 })
  expect(candidates.some((each) => "maxInstances" in each)).toBe(false)
})
