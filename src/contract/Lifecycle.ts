/** The time limits for starting and stopping a version. Every timeout on the deploy path is derived here, so that an
 * outer timeout cannot fire before the inner one that explains the failure. PURE. */

/** The options of a version that affect its time limits. */
type Options = { readonly runtime?: "process"; readonly static?: object; readonly startupMs?: number }

export const defaults = {
  worker: { startupMs: 10_000, graceMs: 2000 },
  process: { startupMs: 14_000, graceMs: 5000 }
}
export const maxStartupMs = 600_000
export const maxGraceMs = 300_000

/** The time allowed for fetching and copying a version's files. It does not count toward the startup time. */
export const filesMs = 180_000
/** How long a start may wait for a core. That does not count toward the startup time either. */
export const maxCpuWaitMs = 120_000
/** How long a failed start waits for its instance to exit before it is reported. */
export const failedStopMs = 6000
/** How long a new process version without a health check must keep running before it goes live. */
export const stableMs = 3000
const marginMs = 2000

export const startupMs = (options: Options = {}): number =>
  options.startupMs ?? defaults[options.runtime ?? "worker"].startupMs

/** The time limit for a version's startup check. */
export const checkMs = (options: Options = {}): number =>
  ((options.runtime ?? options.static) === undefined ? 0 : filesMs + stableMs) + startupMs(options) + failedStopMs +
  maxCpuWaitMs + marginMs

/** The time limit for a request that runs a startup check, for callers that do not know the version's options. The
 * check runs twice if the first node becomes unavailable. */
export const maxRequestMs = 2 * checkMs({ runtime: "process", startupMs: maxStartupMs }) + 30_000
