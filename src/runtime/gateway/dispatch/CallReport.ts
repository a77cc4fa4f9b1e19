/** Describes a finished call for `GatewayMetrics.record`. To avoid an allocation for each call, all reports are one
 * object, so a report is valid only until the next. */
import type { Version } from "../metrics/CallSampler.ts"
import type { Finished } from "../metrics/GatewayMetrics.ts"
import type { Outcome } from "../metrics/Outcomes.ts"
import type { Call } from "./Call.ts"
import * as CallError from "./CallError.ts"

const report: Finished = {
  manifest: { name: "", version: "" },
  outcome: "ok",
  status: 0,
  sentStatus: 0,
  url: "",
  start: "warm",
  ms: 0,
  totalMs: 0,
  startMs: 0,
  execMs: 0,
  isEntry: true,
  hasAwaitedStart: false,
  rolloutSide: undefined,
  upgradeSide: undefined
}

/** A stream's duration is up to its client, so the phases cover only the time until the response began. */
const setPhases = (call: Call, now: number): void => {
  const { arrivedAt, lifetime, pool, respondedAt, startedAt } = call
  const hasResponse = respondedAt > 0
  // The time that a client took to read a response comes after `respondedAt`.
  const clientMs = hasResponse ? call.uploadMs : lifetime.clientMs
  const totalMs = report.totalMs = Math.max(0, (hasResponse ? respondedAt : now) - arrivedAt - clientMs)
  const isUnstarted = startedAt === 0 && pool.slots.length === 0
  report.startMs = isUnstarted ? totalMs : Math.min(totalMs, call.startWaitMs)
  const execMs = hasResponse ? call.execMs : startedAt === 0 ? 0 : now - startedAt
  report.execMs = Math.min(totalMs - report.startMs, execMs)
}

export const ofCall = (call: Call, outcome: Outcome, now: number, upgradeSide: string | undefined): Finished => {
  const { info, status } = call
  report.manifest = call.pool.manifest
  report.outcome = outcome
  report.status = status ?? 0
  report.sentStatus = status ?? (CallError.isReason(outcome) ? CallError.status(outcome) : 0)
  report.url = info.url
  report.start = call.start
  report.ms = now - call.arrivedAt - call.lifetime.clientMs
  report.isEntry = info.entry
  report.hasAwaitedStart = call.startWaitMs > 0
  report.rolloutSide = info.counted
  report.upgradeSide = upgradeSide
  setPhases(call, now)
  return report
}

interface FileRequest {
  readonly manifest: Version
  readonly url: string
  readonly counted: string | undefined
  readonly arrivedAt: number
  readonly exchange: { readonly response: { readonly statusCode?: number | undefined } }
}

/** A static file's response begins at once, and only a platform error is a failure. */
export const ofFile = (request: FileRequest, outcome: Outcome, now: number): Finished => {
  report.manifest = request.manifest
  report.outcome = outcome
  report.status = 200
  report.sentStatus = request.exchange.response.statusCode ?? 0
  report.url = request.url
  report.start = "warm"
  report.ms = now - request.arrivedAt
  report.isEntry = true
  report.hasAwaitedStart = false
  report.rolloutSide = request.counted
  report.upgradeSide = undefined
  report.totalMs = report.startMs = report.execMs = 0
  return report
}
