/** Warns about background processes that keep exiting, even if each run lasts too long for a crash loop. PURE. */
import type { Copy } from "../../placement/TaskStatus.ts"
import * as Check from "./Check.ts"

const check = "processes"
const threshold = 3
const windowMs = 15 * 60_000

/** The times at which each copy's last exits were noticed. */
export type State = WeakMap<Copy, { readonly restarts: number; readonly times: ReadonlyArray<number> }>

export interface Observation {
  /** Maps each copy on this node to the name of its function. */
  readonly copies: ReadonlyMap<Copy, string>
  /** The node's other problems. The exits of a crash loop have already been reported. */
  readonly problems: ReadonlyArray<Check.Problem>
  readonly now: number
}

export const examine = (state: State, { copies, now, problems }: Observation): ReadonlyArray<Check.Problem> =>
  [...copies].flatMap(([copy, name]) => {
    const { lastExit, process, restarts } = copy
    const known = state.get(copy) ?? { restarts: 0, times: [] }
    const added = Array.from({ length: Math.min(threshold, restarts - known.restarts) }, () => now)
    const subject = `${name} ${process}`
    const isLooping = problems.some((each) => each.check === check && each.subject === subject)
    const times = isLooping ? [] : [...known.times, ...added].filter((at) => now - at < windowMs).slice(-threshold)
    state.set(copy, { restarts, times })
    const first = times[0] ?? now
    const last = times.at(-1) ?? now
    // A few exits in quick succession are over once the process has run for much longer.
    if (times.length < threshold || now - last > Math.max(60_000, 2 * (last - first))) return []
    return [Check.about(
      name,
      Check.warning(
        check,
        subject,
        `the background process ${process} of ${name} keeps exiting, ${restarts} times so far: it ${lastExit}`,
        `Run \`shoal logs ${name}\` to see its output.`
      )
    )]
  })
