/** A version's schedules. PURE.
 *
 * The schema checks only their shape. Expressions and time zones are validated at deploy time (see `Timetable`), so
 * that a stored version can be read on a node with different time zone data. */
import * as Schema from "effect/Schema"
import * as IntRange from "./IntRange.ts"
import { Command } from "./Tasks.ts"

const maxSchedules = 10

const printable = (maximum: number, expected: string) =>
  Schema.String.check(Schema.isPattern(new RegExp(`^[ -~]{1,${maximum}}$`), { message: `expected ${expected}` }))

export const Schedule = Schema.Struct({
  cron: printable(200, "a cron expression of up to 200 ASCII characters, such as \"0 3 * * *\""),
  /** An IANA time zone. Default: UTC. */
  timezone: Schema.optionalKey(printable(64, "a time zone such as \"Europe/Berlin\"")),
  /** The URL path and query to call on each run. Default: `/`. */
  path: Schema.optionalKey(
    Schema.String.check(
      Schema.isPattern(/^\/[!-~]{0,199}$/, { message: "expected a URL path such as \"/tasks/nightly\"" })
    )
  ),
  /** A shell command to run instead of calling `path`. */
  command: Schema.optionalKey(Command),
  /** How many missed runs to catch up on. */
  missed: Schema.optionalKey(Schema.Literals(["one", "all", "none"])),
  /** A missed run is skipped if it is overdue by more than this. */
  missedWindowMs: Schema.optionalKey(
    IntRange.make([60_000, 366 * 86_400_000], "1 minute to 366 days")
  ),
  /** The handling of a run that is due before the previous one has finished. */
  overlap: Schema.optionalKey(Schema.Literals(["skip", "queue", "allow"]))
})
export type Schedule = typeof Schedule.Type

export const Schedules = Schema.Array(Schedule).check(
  Schema.makeFilter(({ length }: ReadonlyArray<Schedule>) =>
    length >= 1 && length <= maxSchedules ? undefined : `expected 1 to ${maxSchedules} schedules`
  )
)

export type Resolved = Required<Omit<Schedule, "command">> & Pick<Schedule, "command">

export const defaults: Omit<Resolved, "cron"> = {
  timezone: "UTC",
  path: "/",
  missed: "one",
  missedWindowMs: 86_400_000,
  overlap: "skip"
}

export const withDefaults = (schedule: Schedule): Resolved => ({ ...defaults, ...schedule })

/** Identifies a schedule within its function. Changing `missed`, `missedWindowMs` or `overlap` does not change a
 * schedule's identity. */
export const identity = ({ command, cron, path = defaults.path, timezone = defaults.timezone }: Schedule): string =>
  `${cron}\n${timezone}\n${path}${command === undefined ? "" : `\n${command}`}`
