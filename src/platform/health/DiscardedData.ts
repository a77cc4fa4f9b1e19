/** Reports that an app has data outside its volume, until a volume holds it, the app is removed, or a day passes.
 * It is a failure while that version is live, and a warning once another version has replaced it. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Schedule from "effect/Schedule"
import type { ControlApi } from "../../contract/LinkApi.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Volume from "../../contract/protocol/Volume.ts"
import * as UnsavedData from "../../contract/UnsavedData.ts"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"

export type Recorder = (discarded: ControlApi["discarded"]["input"]) => Effect.Effect<unknown>

/** `findLive` returns undefined for a function that has been removed. */
export const make = (findLive: (name: string) => Effect.Effect<Manifest.Manifest | undefined>) =>
  Effect.map(
    FiberMap.make<string>(),
    (watchers): Recorder =>
      Effect.fnUntraced(function*({ isLost, name, version, ...data }) {
        const key = `discarded ${name}`
        const { paths } = data
        const isLinked = UnsavedData.isUnlinked(data)
        const isKept = (live: Manifest.Manifest): boolean =>
          !isLinked && paths.every((path) => Volume.toStored(live.options?.volumes ?? [], path) !== undefined)
        const isReplaced = (live: Manifest.Manifest | undefined): boolean =>
          live !== undefined && live.version !== version
        const isWarning = isReplaced(yield* findLive(name))
        // A running instance without a live version belongs to a first deploy. A later version reports its own data.
        const isFixed = Effect.map(
          findLive(name),
          (live) => live === undefined ? isLost : isKept(live) || (!isWarning && isReplaced(live))
        )
        const fate = isLost
          ? `was set aside in unsaved/${name} in this node's data directory when its instance stopped`
          : "will be gone from the app when its instance stops"
        const report = Problems.report(key, {
          check: "volumes",
          message: `${name} wrote to ${paths.join(", ")}, and the data ${fate}`,
          remedy: UnsavedData.advise(data, name) +
            (isLost ? ` To restore a copy, then run \`shoal volume import ${name} DIRECTORY\`.` : ""),
          isWarning,
          logAs: ["an app writes data outside a volume"]
        })
        const watch = Effect.repeat(isFixed, { until: (fixed) => fixed, schedule: Schedule.spaced("5 seconds") }).pipe(
          Effect.timeoutOption("1 day"),
          Effect.andThen(Problems.resolve(key))
        )
        yield* Effect.annotateLogs(report, { function: name })
        yield* FiberMap.run(watchers, key, Background.supervise(`data watch of ${name}`, watch))
      })
  )
