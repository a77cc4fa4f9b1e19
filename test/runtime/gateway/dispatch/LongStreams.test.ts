import { expect, it } from "@effect/vitest"
import type { Call } from "../../../../src/runtime/gateway/dispatch/Call.ts"
import * as LongStreams from "../../../../src/runtime/gateway/dispatch/LongStreams.ts"
import * as Fakes from "../Fakes.ts"

/** Sweeps a response once a second until its deadline, and returns when it was accepted as a long stream. */
const acceptedAt = (options: object, timeoutMs: number, stallsAt: number): number | undefined => {
  const manifest = { ...Fakes.manifestOf("app", { timeoutMs }), options }
  const call = { deadline: timeoutMs, clientMs: 0, deliveredBytes: 0, replied: true, pool: { manifest } }
  for (let now = 0; now <= timeoutMs; now += 1000) {
    call.deliveredBytes = Math.min(now, stallsAt)
    if (LongStreams.includes(call as Call, now)) return now
  }
  return undefined
}

it("lets an app's active download outlast only the default timeout", () => {
  expect(acceptedAt({ runtime: "process" }, 30_000, Infinity)).toBe(30_000)
  expect(acceptedAt({ runtime: "process" }, 30_000, 5000)).toBeUndefined()
  expect(acceptedAt({ runtime: "process" }, 20_000, Infinity)).toBeUndefined()
  expect(acceptedAt({}, 30_000, Infinity)).toBeUndefined()
  expect(acceptedAt({ connections: { streams: true } }, 20_000, 0)).toBe(0)
})
