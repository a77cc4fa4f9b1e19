/** Computes the poll interval for a release source. PURE. */

const second = 1000
const minute = 60 * second
const hour = 60 * minute

const localMs = 3 * second
/** The poll interval for remote sources. It stays above one minute even when jitter shortens it by 10%. */
const remoteMs = 67 * second
/** Maximum backoff after failures. */
const maxLocalMs = minute
const maxRemoteMs = hour
const maxRetryAfterMs = 24 * hour

export interface PollState {
  /** The number of consecutive failed polls. */
  readonly failures: number
  /** The delay that the server requested in its last response. */
  readonly waitMs?: number | undefined
  /** A random number from 0 to 1 for jitter, so that clusters do not poll in lockstep. */
  readonly draw: number
}

/** Returns the delay before the next poll, with exponential backoff and 10% jitter. Honors `Retry-After` for up to a
 * day. */
export const pauseMs = (isRemote: boolean, { draw, failures, waitMs }: PollState): number => {
  const [first, longest] = isRemote ? [remoteMs, maxRemoteMs] : [localMs, maxLocalMs]
  const pause = Math.min(first * 2 ** Math.min(failures, 30), longest) * (0.9 + 0.2 * draw)
  if (waitMs === undefined || !(waitMs > 0)) return pause
  return Math.max(pause, Math.min(waitMs, maxRetryAfterMs) * (1 + 0.1 * draw))
}
