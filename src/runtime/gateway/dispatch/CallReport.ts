/** Describes a finished call for `CallSampler`: how it ended for its caller, and where its time went. */
import type * as CallSample from "../../../platform/functions/protocol/CallSample.ts"
import type { Timing } from "../metrics/CallSampler.ts"
import type { Call } from "./Call.ts"
import * as CallError from "./CallError.ts"

/** Returns undefined for a request that Shoal rejected as invalid, which says nothing about the function. */
export const resultOf = (outcome: string, status: number | undefined): CallSample.Result | undefined => {
  if (status !== undefined && status >= 500) return String(status)
  if (CallError.isReason(outcome) && (outcome === "concurrency" || CallError.status(outcome) >= 500)) return outcome
  return status !== undefined || outcome === "ok" ? "ok" : outcome === "aborted" ? "abandoned" : undefined
}

/** For a static file, whose response begins at once. */
export const untimed: Readonly<Timing> = { totalMs: 0, startMs: 0, execMs: 0 }

const timing: Timing = { ...untimed }

/** A stream's duration is up to its client, so only the time until the response began is counted. The result is valid
 * until the next call of this function. */
export const timingOf = (call: Call, now: number): Timing => {
  const { arrivedAt, lifetime, pool, respondedAt, startedAt } = call
  const hasResponse = respondedAt > 0
  // The time that a client took to read a response comes after `respondedAt`.
  const clientMs = hasResponse ? call.uploadMs : lifetime.clientMs
  const totalMs = timing.totalMs = Math.max(0, (hasResponse ? respondedAt : now) - arrivedAt - clientMs)
  const isUnstarted = startedAt === 0 && pool.slots.length === 0
  timing.startMs = isUnstarted ? totalMs : Math.min(totalMs, call.startWaitMs)
  const execMs = hasResponse ? call.execMs : startedAt === 0 ? 0 : now - startedAt
  timing.execMs = Math.min(totalMs - timing.startMs, execMs)
  return timing
}
