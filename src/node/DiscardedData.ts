/** Warns that an app's data was lost with an instance, until a volume holds it, the app is removed, or a day passes. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Schedule from "effect/Schedule"
import * as Problems from "../cluster/Problems.ts"
import type { ControlApi } from "../functions/LinkApi.ts"
import type * as Manifest from "../functions/Manifest.ts"

export type Recorder = (discarded: ControlApi["discarded"]["input"]) => Effect.Effect<unknown>

const advise = (name: string, paths: ReadonlyArray<string>, isLinked: boolean): string => {
  if (isLinked) return "The app replaced its volume's link. Make it write inside the directory, or keep its parent."
  const flags = paths.map((path) => `--volume ${path}`).join(" ")
  return paths.some((path) => /\.(?!db$|sqlite3?$|data$)\w+$/.test(path))
    ? "Make the app keep its data in a directory, and deploy it with `--volume DIRECTORY`."
    : `To keep such data, run \`shoal update ${name} ${flags}\`.`
}

/** `findLive` returns undefined for a function that has been removed. */
export const make = (findLive: (name: string) => Effect.Effect<Manifest.Manifest | undefined>) =>
  Effect.map(FiberMap.make<string>(), (watchers): Recorder => ({ name, paths, volumes }) => {
    const key = `discarded ${name}`
    const isLinked = paths.some((path) => volumes.includes(path))
    const isFixed = Effect.map(findLive(name), (live) =>
      live === undefined ||
      (!isLinked && paths.every((path) => live.options?.volumes?.some((each) => `${path}/`.startsWith(`${each}/`)))))
    const report = Problems.report(key, {
      check: "volumes",
      message: `${name} wrote to ${paths.join(", ")}, and the data was lost when its instance stopped`,
      remedy: advise(name, paths, isLinked),
      isWarning: true,
      logAs: ["an app's data was discarded with its instance"]
    })
    const watch = Effect.repeat(isFixed, { until: (fixed) => fixed, schedule: Schedule.spaced("5 seconds") }).pipe(
      Effect.timeoutOption("1 day"),
      Effect.andThen(Problems.resolve(key))
    )
    return Effect.andThen(Effect.annotateLogs(report, { function: name }), FiberMap.run(watchers, key, watch))
  })
