/** Reports that this node lacks memory for its functions, until five minutes have passed without another sign of it. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import type * as Scope from "effect/Scope"
import * as Manifest from "../../contract/Manifest.ts"
import * as Sharing from "../../contract/options/Sharing.ts"
import type { Shortage } from "../../contract/protocol/Executor.ts"
import type { Thrashing } from "../../contract/protocol/Link.ts"
import * as Problems from "../../library/actor/Problems.ts"
import type { FunctionRecord } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"

const lastsMs = 300_000

/** `records` are the cluster's functions. */
export interface Recorder {
  readonly shortage: (shortage: Shortage, records: ReadonlyArray<FunctionRecord>) => Effect.Effect<unknown>
  readonly thrashing: (thrashing: Thrashing, records: ReadonlyArray<FunctionRecord>) => Effect.Effect<unknown>
}

const describeShortage = ({ isKill, message }: Shortage, advice: string): Problems.Report => ({
  check: "memory",
  message,
  remedy: `Add memory or a node${isKill ? ", or lower the --memory limit of a function that keeps growing" : ""}.` +
    advice,
  isWarning: !isKill,
  logAs: isKill
    ? ["a function was killed because the node ran out of memory"]
    : ["not enough memory to start a function"]
})

/** Suggests a group if most of the functions that have their own instances could share one. */
const suggestGroup = (records: ReadonlyArray<FunctionRecord>): string => {
  const alone = records.flatMap((record) => {
    const live = CatalogState.manifestOf(record, CatalogState.current(record, Manifest.live)?.version ?? "")
    return live === undefined || (live.options?.group ?? live.options?.static) !== undefined ? [] : [live]
  })
  const handlers = alone.filter(({ options }) => Sharing.findObstacle(options) === undefined).length
  return handlers < 2 || 2 * handlers < alone.length
    ? ""
    : " Or let handlers that trust each other share an instance, with `shoal update NAME... --group GROUP`."
}

const describeThrashing = (
  { coldStarts, functions, limit, missingMb }: Thrashing,
  advice: string
): Problems.Report => ({
  check: "memory",
  message: `the node is thrashing: evictions caused ${coldStarts} cold starts in the last 5 minutes`,
  remedy: (limit === undefined
    ? `Add about ${missingMb} MiB of memory, to this node or as another node. \`shoal functions\` shows the evictions.`
    : `The node needs ${functions} more instances than its limit of ${limit.max}. To run them, ${limit.remedy}.`) +
    advice,
  isWarning: true,
  logAs: ["evicted functions keep being started again"]
})

export const make: Effect.Effect<Recorder, never, Scope.Scope> = Effect.map(FiberMap.make<string>(), (timers) => {
  const report = (key: string, problem: Problems.Report): Effect.Effect<unknown> =>
    Effect.andThen(
      Problems.report(key, problem),
      FiberMap.run(timers, key, Effect.delay(Problems.resolve(key), lastsMs))
    )
  return {
    shortage: (shortage, records) =>
      report(shortage.isKill ? "memory/killed" : "memory/refused", describeShortage(shortage, suggestGroup(records))),
    thrashing: (thrashing, records) => report("memory/thrashing", describeThrashing(thrashing, suggestGroup(records)))
  }
})
