/** Keeps the time that a call spends waiting for its client out of the function's timeout.
 *
 * Invariants: M5 (a client that makes no progress is cut off). */
import type { Call } from "./Call.ts"
import * as Pace from "./Pace.ts"

/** A response is buffered once its client has held it up for this long. Fast clients never cause the extra work. */
const slowMs = 50
/** A client that has its response may be waiting for the function, so only a steady upload counts as the client's time. */
const steadyMs = 1000
/** The entry node watches the client and buffers for it first, and reports progress only in large steps. */
const peerFactor = 5

/** Accounts for the time since the last sweep. Returns false if the client is too slow. See `Pace` for `isEnding`. */
export const record = (call: Call, elapsedMs: number, isEnding: (call: Call) => boolean): boolean => {
  const { awaited, body } = call
  if (awaited === undefined) return true
  const upload = awaited === "upload" ? body : undefined
  const pace = upload === undefined ? call.downloadPace ??= new Pace.Pace() : upload.pace ??= new Pace.Pace()
  pace.wait(elapsedMs, upload?.received ?? call.downloadProgress, isEnding(call))
  if (awaited === "upload" && call.replied && pace.lagMs > steadyMs) return true
  call.clientMs += elapsedMs
  const factor = call.info.entry ? 1 : peerFactor
  if (awaited === "download" && pace.waitedMs >= slowMs * factor) call.bufferResponse()
  return pace.lagMs <= Pace.patienceMs(call.pool.manifest.limits.timeoutMs) * factor
}

/** The bytes that an overdue call had moved when it was last checked, and the time of its next check. */
const crossings = new WeakMap<Call, { readonly bytes: number; readonly checkAt: number }>()
/** Smaller bodies cross any link without delay. */
const smallBytes = 64 * 1024

/** Whether an overdue call is still moving a body to or from a peer. Only that peer can tell a slow link from a slow
 * function, so it enforces the timeout. This node gives up after a whole timeout without progress. */
export const isCrossingLink = (call: Call, now: number): boolean => {
  if (call.node === undefined) return false
  const last = crossings.get(call)
  if (last !== undefined && now < last.checkAt) return true
  const bytes = call.deliveredBytes + (call.body?.received ?? 0)
  if (bytes <= (last?.bytes ?? smallBytes)) return false
  crossings.set(call, { bytes, checkAt: now + call.pool.manifest.limits.timeoutMs })
  return true
}
