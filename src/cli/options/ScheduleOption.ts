/** Reads a function's schedules from `--schedule` and `function.json`. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Schemas from "../../admin/Schemas.ts"
import * as Schedules from "../../functions/options/Schedules.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

const { fields } = Schedules.Schedule

/** In `function.json`, a schedule is a cron expression or an object. It is validated after the flags are applied. */
const Entry = Schema.Union([Schema.String, Schema.Record(Schema.String, Schema.Unknown)])

/** Returns the schedule settings that were passed as flags, as `[flag, field, value]`. They apply to every schedule. */
const overridesOf = Effect.fnUntraced(function*(flags: OptionFlags.Values) {
  const window = flags.missedWindow === undefined
    ? undefined
    : yield* DeployOption.decodeMs("missed-window", flags.missedWindow, fields.missedWindowMs.schema)
  const given = ([
    ["timezone", "timezone", flags.timezone],
    ["schedule-path", "path", flags.schedulePath],
    ["missed", "missed", flags.missed],
    ["missed-window", "missedWindowMs", window],
    ["overlap", "overlap", flags.overlap]
  ] as const).filter(([, , value]) => value !== undefined)
  for (const [flag, field, value] of given) yield* DeployOption.decodeFlag<unknown, unknown>(flag, fields[field], value)
  return given
})

/** Normalizes spacing and omits default values, so that equivalent schedules produce the same version ID. */
const normalize = (schedule: Readonly<Record<string, unknown>>): unknown => {
  const defaults: Readonly<Record<string, unknown>> = Schedules.defaults
  const { cron } = schedule
  return {
    ...Object.fromEntries(Object.entries(schedule).filter(([name, value]) => defaults[name] !== value)),
    ...(typeof cron === "string" ? { cron: cron.trim().replace(/\s+/g, " ") } : {})
  }
}

/** Turns a schema error into one line that names the field. */
const describeIssue = ({ message }: Schema.SchemaError): string => {
  const [problem = ""] = message.split("\n")
  const field = /\["(.*)"\]/.exec(message)?.[1]
  if (field === undefined) return problem
  return Object.hasOwn(fields, field)
    ? `"${field}": ${problem}`
    : `unknown field "${field}": expected one of ${Object.keys(fields).join(", ")}`
}

export const option = DeployOption.make({
  fields: { schedule: Schema.Union([Entry, Schema.Array(Entry)]), timezone: fields.timezone.schema },
  resolve: Effect.fnUntraced(function*(flags, file) {
    const overrides = yield* overridesOf(flags)
    const isFromFlags = (flags.schedule?.length ?? 0) > 0
    const entries = [(isFromFlags ? flags.schedule : file.schedule) ?? []].flat()
    if (entries.length === 0) {
      const [flag] = overrides[0] ?? []
      if (flag === undefined) return {}
      return yield* new UsageError({ message: `--${flag} requires a schedule, such as --schedule "0 3 * * *"` })
    }
    const invalid = (problem: string) =>
      isFromFlags || overrides.length > 0
        ? new UsageError({ message: problem })
        : new CommandError({ message: `"schedule" in function.json: ${problem}`, reason: "not-bundled" })
    const settings = entries.map((entry) =>
      normalize({
        ...(file.timezone === undefined ? {} : { timezone: file.timezone }),
        ...(typeof entry === "string" ? { cron: entry } : entry),
        ...Object.fromEntries(overrides.map(([, field, value]) => [field, value]))
      })
    )
    const schedules = yield* Effect.mapError(
      Schema.decodeUnknownEffect(Schedules.Schedules)(settings, { onExcessProperty: "error" }),
      (error) => invalid(describeIssue(error))
    )
    const { parseAll } = yield* Effect.promise(() => import("../../jobs/schedule/ScheduleCheck.ts"))
    yield* Effect.mapError(Effect.fromResult(parseAll(schedules)), invalid)
    return { schedules }
  })
})

/** Formats an ISO 8601 timestamp as a date and time. The UTC offset is dropped without converting the time. */
export const localTime = (iso: string): string => iso.slice(0, 19).replace("T", " ")

/** Lists run times. If the expression selects days of the week, the list names them, because cron dialects number them
 * differently. */
export const preview = (cron: string, next: ReadonlyArray<string>): string => {
  const weekdayOf = (iso: string) =>
    DateTime.formatUtc(DateTime.makeUnsafe(iso.slice(0, 10)), { locale: "en-US", weekday: "short" })
  const weekdays = /^@| \*$/.test(cron) ? "" : ` (${next.map(weekdayOf).join(", ")})`
  return next.map(localTime).join(", ") + weekdays
}

/** Lists the next run times of a deployed version, one line per schedule. */
export const describe = (schedules: Schemas.Deployed["schedules"] = []): string =>
  schedules.map(({ cron, next, timezone }) => `schedule "${cron}" (${timezone}) next runs at ${preview(cron, next)}\n`)
    .join("")
