/** Keeps the time that a call spends waiting for its client out of the function's timeout.
 *
 * Invariants: M5 (a client that makes no progress is cut off). */
import type { Call } from "./Call.ts"
import * as Pace from "./Pace.ts"

/** A response is buffered once its client has held it up for this long. Fast clients never cause the extra work. */
const slowMs = 50
/** A client that has its response may be waiting for the function, so only a steady upload counts as the client's time. */
const steadyMs = 1000
/** The entry node watches the client itself, and reports progress only in large steps. */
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
  if (awaited === "download" && pace.waitedMs >= slowMs) call.bufferResponse()
  return pace.lagMs <= Pace.patienceMs(call.pool.manifest.limits.timeoutMs) * (call.info.entry ? 1 : peerFactor)
}
