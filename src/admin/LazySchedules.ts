/** Loads the admin code for schedules only when a request needs it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { Options } from "../functions/options/Options.ts"
import type { AdminError } from "./AdminError.ts"
import type * as ScheduleRoutes from "./ScheduleRoutes.ts"

/** Simulations provide the module directly, because virtual time cannot wait for an import. */
export const Preloaded = Context.Reference<typeof ScheduleRoutes | undefined>("shoal/admin/Preloaded", {
  defaultValue: () => undefined
})

export const load: Effect.Effect<typeof ScheduleRoutes> = Effect.gen(function*() {
  return (yield* Preloaded) ?? (yield* Effect.promise(() => import("./ScheduleRoutes.ts")))
})

/** Like `ScheduleRoutes.prepare`, but loads nothing for a version without schedules. */
export const prepare = (options: Options | undefined): Effect.Effect<ScheduleRoutes.NextRuns, AdminError> =>
  options?.schedules === undefined ? Effect.succeed(() => ({})) : Effect.flatMap(load, (_) => _.prepare(options))
