import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as OptionFlags from "../../../src/cli/options/OptionFlags.ts"
import * as ScheduleOption from "../../../src/cli/options/ScheduleOption.ts"

type File = Parameters<typeof ScheduleOption.resolve>[1]

const resolve = (flags: OptionFlags.Values, file: File = {}) =>
  Effect.runPromise(Effect.catch(ScheduleOption.resolve(flags, file), ({ message }) => Effect.succeed(message)))

describe("the schedule option", () => {
  it("combines function.json with flags, and omits defaults", async () => {
    const file = {
      timezone: "Asia/Tokyo",
      schedule: [" 0  3 * * * ", { cron: "@daily", timezone: "UTC", missed: "all" }]
    }
    expect(await resolve({}, file)).toEqual({
      schedules: [{ cron: "0 3 * * *", timezone: "Asia/Tokyo" }, { cron: "@daily", missed: "all" }]
    })
    expect(await resolve({ schedule: ["@hourly"], overlap: "queue", missedWindow: "2h" }, file)).toEqual({
      schedules: [{ cron: "@hourly", timezone: "Asia/Tokyo", overlap: "queue", missedWindowMs: 7_200_000 }]
    })
    expect(await resolve({ schedule: [] }, { schedule: [] })).toEqual({})
  })

  it("names the weekdays of the next runs if the expression selects some", () => {
    const next = ["2027-01-05T00:10:00+09:00", "2027-01-06T23:10:00-08:00"]
    expect(ScheduleOption.preview("10 * * * 2-6", next)).toBe("2027-01-05 00:10:00, 2027-01-06 23:10:00 (Tue, Wed)")
    expect(ScheduleOption.preview("10 * * * *", next)).toBe("2027-01-05 00:10:00, 2027-01-06 23:10:00")
  })

  it.each<[OptionFlags.Values, File, string]>([
    [{ schedule: ["0 25 * * *"] }, {}, `invalid hour field "25"`],
    [{ schedule: [""] }, {}, "expected a cron expression"],
    [{ schedule: ["@daily"], timezone: "CEST" }, {}, `unknown time zone "CEST"`],
    [{ schedule: ["@daily"], overlap: "replace" }, {}, "--overlap"],
    [{ timezone: "Asia/Tokyo" }, {}, "--timezone requires a schedule"],
    [{}, { schedule: "daily" }, `"schedule" in function.json: "daily" is not a valid cron expression`],
    [{}, { schedule: { cron: "@daily", tz: "UTC" } }, `unknown field "tz"`],
    [{}, { schedule: [{ cron: "@daily", path: "tasks" }] }, `"path": expected a URL path`]
  ])("rejects %j with %j", async (flags, file, message) => {
    expect(await resolve(flags, file)).toContain(message)
  })
})
