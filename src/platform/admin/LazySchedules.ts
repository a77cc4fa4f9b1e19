/** Loads the admin code for schedules only when a request needs it. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type { Options } from "../functions/options/Options.ts"
import type * as ScheduleRoutes from "./ScheduleRoutes.ts"

/** Lets a simulation provide the module up front. Simulations run in virtual time, so they cannot wait for a dynamic
 * import. */
export const Preloaded = Context.Reference<typeof ScheduleRoutes | undefined>("shoal/admin/Preloaded", {
  defaultValue: () => undefined
})

export const load: Effect.Effect<typeof ScheduleRoutes> = Effect.gen(function*() {
  return (yield* Preloaded) ?? (yield* Effect.promise(() => import("./ScheduleRoutes.ts")))
})

/** Like `ScheduleRoutes.prepare`, but skips loading that module if the version has no schedules. */
export const prepare = (options: Options | undefined): ReturnType<typeof ScheduleRoutes.prepare> =>
  options?.schedules === undefined ? Effect.succeed(() => ({})) : Effect.flatMap(load, (_) => _.prepare(options))
