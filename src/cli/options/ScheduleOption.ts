/** Reads a function's schedules from `--schedule` and `function.json`. */
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Routing from "../../bundler/Routing.ts"
import * as Schedules from "../../contract/options/Schedules.ts"
import type * as Schemas from "../../platform/api/Schemas.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import { parseAll } from "../../platform/jobs/schedule/ScheduleCheck.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"
import type * as OptionFlags from "./OptionFlags.ts"

const { fields } = Schedules.Schedule

/** Normalizes spacing and omits default values, so that equivalent schedules produce the same version ID. */
const normalize = (schedule: Readonly<Record<string, unknown>>): unknown => {
  const defaults: Readonly<Record<string, unknown>> = Schedules.defaults
  const { cron } = schedule
  return {
    ...Object.fromEntries(
      Object.entries(schedule).filter(([name, value]) => defaults[name] !== value && value !== undefined)
    ),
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

export const resolve = Effect.fnUntraced(function*(flags: OptionFlags.Values, file: FunctionJson.Decoded) {
  const overrides = yield* DeployOption.applyFlags(FunctionJson.ScheduleSettings.ast, flags, {})
  const override = Object.entries(FunctionJson.ScheduleSettings.fields).find(([name]) => name in overrides)?.[1]
  const isFromFlags = (flags.schedule?.length ?? 0) > 0
  const entries = [(isFromFlags ? flags.schedule : file.schedule) ?? [], Routing.schedulesOf(file.routes)].flat()
  if (entries.length === 0) {
    if (override === undefined) return {}
    const flag = DeployOption.flagName(String(Schema.resolveAnnotationsKey(override)?.["flag"]))
    return yield* new UsageError({ message: `--${flag} requires a schedule, such as --schedule "0 3 * * *"` })
  }
  const invalid = (problem: string) =>
    isFromFlags || override !== undefined
      ? new UsageError({ message: problem })
      : new CommandError({ message: `"schedule" in function.json: ${problem}`, reason: "not-bundled" })
  const settings = entries.map((entry) =>
    normalize({
      ...(file.timezone === undefined ? {} : { timezone: file.timezone }),
      ...(typeof entry === "string" ? { cron: entry } : entry),
      ...overrides,
      // A route's schedule always calls that route.
      ...typeof entry !== "string" && Routing.isRunPath(String(entry.path)) && { path: entry.path, command: undefined }
    })
  )
  const schedules = yield* Effect.mapError(
    Schema.decodeUnknownEffect(Schedules.Schedules)(settings, { onExcessProperty: "error" }),
    (error) => invalid(describeIssue(error))
  )
  yield* Effect.mapError(Effect.fromResult(parseAll(schedules)), invalid)
  return { schedules }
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
