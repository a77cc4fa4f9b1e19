/** Formats how functions are doing, for `shoal functions`. PURE. */
import * as Schema from "effect/Schema"
import * as ActivitySchemas from "../../platform/api/ActivitySchemas.ts"
import { pick } from "../client/Responses.ts"
import * as Table from "./Table.ts"

export const Activity = Schema.Struct({ ...ActivitySchemas.Activity.fields, health: Schema.String })
export type Activity = typeof Activity.Type

export const History = Schema.Struct({
  ...Activity.fields,
  ...pick(ActivitySchemas.History, "problems", "minutes", "versions", "lastCalls", "statuses", "work").fields
})
export type History = typeof History.Type

const head = ["CALLS", "ERRORS", "ABANDONED", "MEDIAN", "P99", "START", "QUEUE", "EXEC", "MEMORY"]

export const columns: ReadonlyArray<string> = ["HEALTH", ...head]
/** In the order in which a narrow terminal drops them. */
export const dispensable: ReadonlyArray<string> = ["P99", "QUEUE", "START", "EXEC", "ABANDONED"]

const duration = (ms: number | null): string =>
  ms === null
    ? "-"
    : ms < 9.95
    ? `${ms.toFixed(1)}ms`
    : ms < 999.5
    ? `${Math.round(ms)}ms`
    : `${(ms / 1000).toFixed(1)}s`

const toCells = (figures: ActivitySchemas.Figures): ReadonlyArray<Table.Cell> => {
  const { abandoned, calls, errors, execMs, memoryMb, p50Ms, p99Ms, queueMs, startMs } = figures
  return [
    `${calls}`,
    { text: `${errors}`, color: errors > 0 ? "red" : undefined },
    `${abandoned}`,
    ...[p50Ms, p99Ms, startMs, queueMs, execMs].map(duration),
    memoryMb === null ? "-" : `${memoryMb.toFixed(memoryMb < 10 ? 1 : 0)}MiB`
  ]
}

export const cells = (activity: Activity | undefined): ReadonlyArray<Table.Cell> => {
  if (activity === undefined) return columns.map(() => "-")
  const { health } = activity
  return [
    { text: health, color: health === "ok" ? undefined : health === "failing" ? "red" : "yellow" },
    ...toCells(activity)
  ]
}

export const caption = ({ partial }: Pick<Activity, "partial">): string =>
  `figures for the last 5 minutes${partial === null ? "" : ` (partial: ${Table.clean(partial)})`}`

const bars = "▁▂▃▄▅▆▇█"

/** Draws one character for each minute, and names the highest value. */
const plot = (values: ReadonlyArray<number | null>, format: (value: number) => string): string => {
  const top = Math.max(0, ...values.map((value) => value ?? 0))
  const line = values.map((value) => value ? bars[Math.ceil(value / top * bars.length) - 1] : "·")
  return `${line.join("")}  max ${format(top)}`
}

const plotHour = ({ minutes }: History, style: Table.Style): string =>
  Table.render(
    [`LAST ${minutes.length} MIN`, "PER MINUTE"],
    [
      ["calls", plot(minutes.map(({ calls }) => calls), String)],
      ["errors", plot(minutes.map(({ errors }) => errors), String)],
      ["median", plot(minutes.map(({ p50Ms }) => p50Ms), duration)]
    ],
    style
  )

const formatTime = (iso: string): string => `${iso.slice(0, 19).replace("T", " ")}Z`

const listStatuses = ({ statuses }: History): ReadonlyArray<string> => {
  const parts = Object.entries(statuses ?? {}).flatMap(([name, count]) => count > 0 ? `${name}: ${count}` : [])
  return parts.length === 0 ? [] : [`Recent calls by status: ${parts.join(", ")}`]
}

const listWork = ({ work = [] }: History, style: Table.Style): ReadonlyArray<string> => {
  const rows = work.map(({ failed, kind, lastSuccessAt, succeeded }): ReadonlyArray<Table.Cell> => [
    kind,
    String(succeeded),
    { text: String(failed), color: failed > 0 ? "red" : undefined },
    lastSuccessAt === null ? "-" : formatTime(lastSuccessAt)
  ])
  return rows.length === 0 ? [] : [Table.render(["OTHER WORK", "SUCCEEDED", "FAILED", "LAST SUCCESS"], rows, style)]
}

/** Returns an empty string if nothing is on record. */
export const history = (value: History, style: Table.Style): string => {
  const { lastCalls, minutes, problems, versions } = value
  if (lastCalls.length + problems.length + (value.work?.length ?? 0) === 0) return ""
  const rows = versions.map((each) => [each.version.slice(0, 12), ...toCells(each)])
  const calls = lastCalls.map(({ at, ms, result, version }): ReadonlyArray<Table.Cell> => [
    formatTime(at),
    version.slice(0, 12),
    duration(ms),
    { text: result, color: result === "ok" ? undefined : "red" }
  ])
  return [
    ...problems.map(({ isWarning, remedy, text }) =>
      `${Table.paint(Table.clean(text), isWarning ? "yellow" : "red", style)}\n${Table.clean(remedy)}`
    ),
    ...rows.length === 0 ? [] : [`${Table.render(["VERSION", ...head], rows, style, dispensable)}\n${caption(value)}`],
    ...listStatuses(value),
    ...listWork(value, style),
    ...minutes.some(({ calls }) => calls > 0) ? [plotHour(value, style)] : [],
    ...calls.length === 0 ? [] : [Table.render(["LAST CALLS", "VERSION", "TIME", "RESULT"], calls, style)]
  ].join("\n\n")
}
