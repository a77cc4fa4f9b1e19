/** A destination that keeps its objects in a map. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as Destination from "../../../../src/platform/backup/offsite/Destination.ts"

export const make = () => {
  const objects = new Map<string, Uint8Array>()
  const faults = { isLossy: false }
  const destination: Destination.Destination = {
    put: (name, content) =>
      Effect.map(Effect.tap(Stream.mkUint8Array(content), Effect.yieldNow), (bytes) => {
        objects.set(name, faults.isLossy ? bytes.subarray(0, -1) : bytes)
      }),
    read: (name) => Stream.sync(() => objects.get(name) ?? assert.fail(`${name} was deleted`)),
    list: Effect.sync(() => [...objects.keys()]),
    remove: (name) => Effect.sync(() => void objects.delete(name)),
    warnings: Effect.succeed([])
  }
  return { destination, faults, objects }
}
