/** Tallies how the work besides a call's response ended. Tallies from any nodes add up, in any order. PURE. */

/** - `abandoned`: a call whose caller left. It succeeds if the function still responds, with a status below 500.
 * - `body`: a response body. It fails if it stalls.
 * - `job`: an attempt of a job that is not a scheduled run.
 * - `schedule ID`: an attempt of a scheduled run, whether that is a call or a command.
 * - `task`: a `waitUntil` task. */
export type Kind = "abandoned" | "body" | "job" | `schedule ${string}` | "task"

/** The most kinds that a version has on record. */
export const maxKinds = 128

export interface Counts {
  readonly succeeded: number
  readonly failed: number
}

export interface Tally extends Counts {
  /** A `Kind`, unless a later release sent it. */
  readonly kind: string
  readonly succeededAt?: number | undefined
  /** The failures since the last success. */
  readonly streak?: { readonly count: number; readonly since: number; readonly until: number } | undefined
  /** When such work was last seen running, far from its deadline. */
  readonly runningAt?: number | undefined
}

/** Returns the kind of a scheduled or manual run. See `LiveSchedules.runId`. */
export const kindOfRun = (jobId: string): Kind | undefined => {
  const key = /\dZ-([\da-f]{8})(?:-manual)?$/.exec(jobId)?.[1]
  return key === undefined ? undefined : `schedule ${key}`
}

const latest = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined || b === undefined ? a ?? b : Math.max(a, b)

/** Of a streak that a success has interrupted, only the last failure is known to have come later. */
const after = (streak: Tally["streak"], time = -Infinity): Tally["streak"] => {
  if (streak === undefined || streak.since >= time) return streak
  return streak.until > time ? { ...streak, count: 1, since: streak.until } : undefined
}

export const add = (a: Tally, b: Tally): Tally => {
  const succeededAt = latest(a.succeededAt, b.succeededAt)
  const x = after(a.streak, succeededAt)
  const y = after(b.streak, succeededAt)
  return {
    kind: a.kind,
    succeeded: a.succeeded + b.succeeded,
    failed: a.failed + b.failed,
    succeededAt,
    streak: x && y
      ? { count: x.count + y.count, since: Math.min(x.since, y.since), until: Math.max(x.until, y.until) }
      : x ?? y,
    runningAt: latest(a.runningAt, b.runningAt)
  }
}

export const merge = (a: ReadonlyArray<Tally> = [], b: ReadonlyArray<Tally> = []): ReadonlyArray<Tally> =>
  Array.from(Map.groupBy([...a, ...b], ({ kind }) => kind).values(), (same) => same.reduce(add)).slice(0, maxKinds)

export const shift = ({ runningAt, streak, succeededAt, ...rest }: Tally, byMs: number): Tally => {
  const move = (time: number): number => Math.round(time + byMs)
  return {
    ...rest,
    ...succeededAt !== undefined && { succeededAt: move(succeededAt) },
    ...streak && { streak: { count: streak.count, since: move(streak.since), until: move(streak.until) } },
    ...runningAt !== undefined && { runningAt: move(runningAt) }
  }
}
