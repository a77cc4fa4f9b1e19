/** The schedule step of a deploy. The cron code is loaded only for versions that have a schedule. */
import * as Effect from "effect/Effect"
import { withDefaults } from "../functions/options/Schedules.ts"
import { type AdminError, badRequest } from "./AdminError.ts"
import type * as Schemas from "./Schemas.ts"

/** Validates the schedules before anything changes. Returns a function that lists the run times after `now`. */
export const prepare = Effect.fnUntraced(function*(
  { options }: Pick<typeof Schemas.Deploy.Type, "options">
): Effect.fn.Return<(now: number) => Pick<Schemas.Deployed, "schedules">, AdminError> {
  const schedules = options?.schedules
  if (schedules === undefined) return () => ({})
  if (options?.static !== undefined) return yield* badRequest("a static site has no code to run on a schedule")
  const Timetable = yield* Effect.promise(() => import("../jobs/schedule/Timetable.ts"))
  const timetables = yield* Effect.mapError(Effect.fromResult(Timetable.parseAll(schedules)), badRequest)
  return (now) => ({
    schedules: timetables.map(([schedule, timetable]) => {
      const { cron, timezone } = withDefaults(schedule)
      return { cron, timezone, next: Timetable.preview(timetable, now) }
    })
  })
})
