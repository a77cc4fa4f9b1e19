/** When the source of releases is asked again. PURE. */

const second = 1000
const minute = 60 * second
const hour = 60 * minute

/** Between two looks at a folder of this machine. */
const localMs = 3 * second
/** Between two requests to a server: with its tenth less, still more than a minute. */
const remoteMs = 67 * second
/** After failures. */
const longestLocalMs = minute
const longestRemoteMs = hour
/** A source that asks for more is asked again all the same. */
const longestAskedMs = 24 * hour

export interface Looked {
  /** How often in a row the source could not be read until now; 0 after a success. */
  readonly failures: number
  /** What it asked for with the last answer, `SourceError.waitMs`. */
  readonly waitMs?: number | undefined
  /** From 0 to 1, by chance: so that the clusters of a company do not ask at the same moment. */
  readonly draw: number
}

/** The pause until the next look, in ms: a minute for a server and seconds for a folder, give or take a tenth; twice as long after each
 * failure, up to an hour and a minute; never shorter than what the source asks for, up to a day. */
export const pauseMs = (isRemote: boolean, { draw, failures, waitMs }: Looked): number => {
  const [first, longest] = isRemote ? [remoteMs, longestRemoteMs] : [localMs, longestLocalMs]
  const pause = Math.min(first * 2 ** Math.min(failures, 30), longest) * (0.9 + 0.2 * draw)
  if (waitMs === undefined || !(waitMs > 0)) return pause
  return Math.max(pause, Math.min(waitMs, longestAskedMs) * (1 + 0.1 * draw))
}
