/** Waits for the instances and background processes of stopped functions, or of a removed preview, to exit. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Manifest from "../../contract/Manifest.ts"
import type { Placer } from "./Placer.ts"

/** Covers the default time for connections to close and for processes to exit. */
const marginMs = 45_000

const longestMs = ({ limits, options }: Manifest.Manifest): number =>
  limits.timeoutMs + (options?.graceMs ?? 0) + (options?.connections?.drainMs ?? 0)

const hasProcesses = Effect.fnUntraced(function*({ peers, tasks }: Placer["Service"], name: string) {
  const all = [tasks.status(name), ...(yield* peers.others(name)).map(({ status }) => status)]
  return all.some((status) => (status?.copies.length ?? 0) > 0)
})

/** Returns the nodes that confirmed it, or undefined if something still runs after the time that these versions allow.
 * `matches` selects instances by name. */
export const wait = (
  placer: Placer["Service"],
  versions: ReadonlyArray<Manifest.Manifest>,
  matches: (name: string) => boolean
): Effect.Effect<ReadonlyArray<string> | undefined> => {
  const schedule = Schedule.spaced("200 millis")
  const instances = Effect.repeat(placer.survey, {
    schedule,
    while: (nodes) =>
      nodes.some(({ pools, stopping = [] }) => stopping.some(matches) || pools.some(({ name }) => matches(name)))
  })
  return Effect.forEach(
    versions,
    ({ name }) => Effect.repeat(hasProcesses(placer, name), { schedule, while: (isRunning) => isRunning }),
    { concurrency: 16 }
  ).pipe(
    Effect.andThen(instances),
    Effect.map((nodes) => nodes.map(({ id }) => id)),
    Effect.timeoutOption(Math.max(0, ...versions.map(longestMs)) + marginMs),
    Effect.map(Option.getOrUndefined)
  )
}
