/** Formats the output of `shoal members`, `shoal status` and `shoal functions`. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import { pick } from "../client/Responses.ts"
import * as ActivityReport from "./ActivityReport.ts"
import * as Table from "./Table.ts"

export const Member = Schema.Struct({
  ...pick(Schemas.Member, "id", "address", "incarnation", "tags").fields,
  status: Schema.String,
  role: Schema.optional(Schema.NullOr(Schema.String)),
  /** Epoch milliseconds or an ISO 8601 timestamp. */
  startedAt: Schema.Union([Schema.Finite, Schema.String]),
  release: Schema.optional(Schemas.Member.fields.release),
  metadata: Schema.optional(Schema.Unknown)
})
export type Member = typeof Member.Type
export const Members = Schema.Array(Member)

export const Status = Schema.Struct({
  ...pick(Schemas.Status, "self", "replicas", "members", "functions", "routes", "releases").fields,
  reign: Schema.optional(Schemas.Status.fields.reign),
  role: Schema.NullOr(Schema.String),
  replication: Schema.optional(pick(Schemas.Replication, "target", "underReplicated", "unavailable")),
  /** Active rollouts by function name. */
  rollout: Schema.optional(Schema.NullOr(Schema.Record(Schema.String, pick(Schemas.Rollout, "share"))))
})
export type Status = typeof Status.Type

export const Function = Schema.Struct({
  ...pick(Schemas.Listed, "name", "version", "warm", "stopped", "calls", "options", "movedOut").fields,
  activity: Schema.optionalKey(ActivityReport.Activity)
})
export type Function = typeof Function.Type
export const Functions = Schema.Array(Function)

const formatTags = ({ tags = {} }: Member): string => Object.entries(tags).map((pair) => pair.join("=")).join(",")

export const members = (list: ReadonlyArray<Member>, style: Table.Style): string => {
  const showsTags = list.some((member) => formatTags(member) !== "")
  return list.length === 0 ? "no members" : Table.render(
    ["MEMBER", "ROLE", "STATUS", "ADDRESS", "STARTED", "RELEASE", ...(showsTags ? ["TAGS"] : [])],
    byId(list).map((member) => [
      member.id,
      roleCell(member),
      { text: member.status, color: statusColor(member.status) },
      member.address,
      time(member.startedAt),
      member.release ?? "-",
      ...(showsTags ? [formatTags(member) || "-"] : [])
    ]),
    style
  )
}

/** Returns a line for `shoal status` if any function version is under-replicated. */
const missingCopies = ({ replication }: Status): ReadonlyArray<readonly [string, string]> => {
  if (replication === undefined) return []
  const { target, unavailable, underReplicated } = replication
  const counts = ([[unavailable, "no copy"], [underReplicated, `fewer than ${target} copies`]] as const)
    .filter(([count]) => count > 0)
    .map(([count, copies]) => `${count} ${count === 1 ? "version has" : "versions have"} ${copies}`)
  return counts.length === 0 ? [] : [["copies", `${counts.join(", ")}; run \`shoal doctor\``]]
}

export const status = (value: Status, style: Table.Style): string => {
  const reign = value.reign?.master === undefined || value.reign.master === null
    ? "no known master"
    : `${value.reign.master} is master, epoch ${value.reign.epoch}`
  const { alive, dead, left, suspect } = value.members
  const others = [[suspect, "suspect"], [dead, "failed"], [left, "left"]] as const
  const counts = [`${alive} alive`, ...others.filter(([count]) => count > 0).map(([count, name]) => `${count} ${name}`)]
  const steps = Object.entries(value.rollout ?? {}).map(([name, { share }]) => `${name} (${share}%)`)
  const lines: ReadonlyArray<readonly [string, string]> = [
    ["node", `${value.self} (${value.role ?? "no role"})`],
    ["reign", reign],
    ["replicas", value.replicas.length === 0 ? "none" : value.replicas.join(", ")],
    ["members", counts.join(", ")],
    ["functions", `${value.functions}, warm in ${value.routes} ${value.routes === 1 ? "place" : "places"}`],
    ...missingCopies(value),
    ...(steps.length === 0 ? [] : [["rollouts", steps.join(", ")] as const])
  ]
  return lines.map(([name, text]) => `${Table.paint(name.padEnd(10), "dim", style)}${Table.clean(text)}`).join("\n")
}

/** A function that has been called has run somewhere. */
const warmCell = ({ activity, calls, stopped, warm }: Function): Table.Cell => {
  if (stopped === true) return { text: "stopped", color: "yellow" }
  const hasRun = (calls?.total ?? 0) + (calls?.evictions ?? 0) > 0 || (activity?.lastCallAt ?? null) !== null
  return warm.length > 0 ? warm.toSorted().join(", ") : { text: hasRun ? "nowhere now" : "nowhere yet", color: "dim" }
}

const groupCell = ({ movedOut, options }: Function): Table.Cell =>
  movedOut === undefined ? options?.group ?? "-" : { text: `${options?.group} (moved out)`, color: "yellow" }

/** Lists the functions in the given order. */
export const functions = (list: ReadonlyArray<Function>, style: Table.Style): string => {
  if (list.length === 0) return "no functions; deploy one with `shoal deploy FILE`"
  const events = list.some(({ calls }) => calls !== undefined) ? ["COLD STARTS", "EVICTIONS"] : []
  const hasProjects = list.some(({ options }) => options?.project !== undefined)
  const hasGroups = list.some(({ options }) => options?.group !== undefined)
  const { activity } = list.find((each) => each.activity !== undefined) ?? {}
  return Table.render(
    [
      "FUNCTION",
      "VERSION",
      ...hasProjects ? ["PROJECT"] : [],
      ...hasGroups ? ["GROUP"] : [],
      "WARM ON",
      ...events,
      ...activity ? ActivityReport.columns : []
    ],
    list.map((fn) => [
      fn.name,
      shortVersion(fn.version ?? "-"),
      ...hasProjects ? [fn.options?.project?.name ?? "-"] : [],
      ...hasGroups ? [groupCell(fn)] : [],
      warmCell(fn),
      ...events.length > 0 ? [`${fn.calls?.coldStarts ?? 0}`, `${fn.calls?.evictions ?? 0}`] : [],
      ...activity ? ActivityReport.cells(fn.activity) : []
    ]),
    style,
    activity ? [...ActivityReport.dispensable, ...events.toReversed(), "VERSION"] : []
  )
}

export const Load = pick(
  Schemas.Described,
  "name",
  "version",
  "warm",
  "limits",
  "load",
  "movedOut",
  "options",
  "processes",
  "stopped"
)

/** Shows a function's instances and load on each node. */
const instances = (
  { limits, load = [], name, options, version, warm }: typeof Load.Type,
  style: Table.Style
): string => {
  const rows = [
    ...load.map((pool) => [
      pool.node,
      shortVersion(pool.version),
      `${pool.instances}`,
      `${Math.round(pool.utilization * 100)}%`,
      `${pool.inflight}`,
      `${pool.queued}`,
      `${pool.queueMs.toFixed(1)} ms`
    ]),
    ...warm.filter((id) => !load.some(({ node }) => node === id))
      .map((id) => [id, shortVersion(version ?? "-"), "-", "-", "-", "-", "-"])
  ]
  const table = rows.length === 0
    ? `${Table.clean(name)} has no running instances; the next call will start one`
    : Table.render(["NODE", "VERSION", "INSTANCES", "LOAD", "IN FLIGHT", "QUEUED", "QUEUE TIME"], rows, style)
  const running = load.reduce((sum, pool) => pool.version === version ? sum + pool.instances : sum, 0)
  const required = Math.min(limits.minInstances ?? 0, options?.singleInstance === true ? 1 : Infinity)
  return running >= required
    ? table
    : `${table}\n${running} of the required ${required} instances are running; if this persists, check \`shoal logs\``
}

/** Shows each copy of a function's background processes, and names the processes that lack copies. */
const processes = ({ options, processes = [], version }: typeof Load.Type, style: Table.Style): string => {
  const rows = processes.map((copy) => [
    copy.process,
    copy.node,
    shortVersion(copy.version),
    copy.state,
    `${copy.restarts}`,
    copy.lastExit ?? "-"
  ]).sort((a, b) => a.join().localeCompare(b.join()))
  const counts = Object.entries(options?.processes ?? {}).flatMap(([name, { count }]) => {
    const running = processes.filter((_) => _.process === name && _.version === version && _.state === "running").length
    return running >= count && count > 0 ? [] : [`${Table.clean(name)}: ${running} of ${count} running`]
  })
  const header = ["PROCESS", "NODE", "VERSION", "STATE", "RESTARTS", "LAST EXIT"]
  return [...(rows.length === 0 ? [] : [Table.render(header, rows, style)]), ...counts].join("\n")
}

const membership = ({ movedOut = [], name, options }: typeof Load.Type): string =>
  options?.group === undefined ? "" : [
    `${name} is in the group ${options.group}`,
    ...movedOut.map(({ detail, node }) => `it moved out on ${node}, because ${detail}`)
  ].map((line) => Table.clean(line)).join("\n")

const bindings = (value: typeof Load.Type): string =>
  [...KvNames.byBinding(value)].map(([name, to]) => `\n${Table.clean(`${name} is bound to the namespace ${to}`)}`).join(
    ""
  )

export const load = (value: typeof Load.Type, style: Table.Style): string =>
  value.stopped === true
    ? `${Table.clean(value.name)} is stopped; \`shoal start ${Table.clean(value.name)}\` brings it back`
    : `${value.options?.web === false ? "" : instances(value, style)}\n\n${processes(value, style)}${membership(value)}`
      .trim() + bindings(value)

export const shortVersion = (version: string): string => version.slice(0, 12)

/** Formats a timestamp as `2026-01-31 12:00:00Z`. */
export const time = (value: number | string): string =>
  Option.match(DateTime.make(value), {
    onNone: () => "-",
    onSome: (at) => `${DateTime.formatIso(at).slice(0, 19).replace("T", " ")}Z`
  })

export const isGone = (status: string): boolean => status !== "alive" && status !== "suspect"

/** Shows a role only for active members. */
export const roleCell = ({ role, status }: Pick<Member, "role" | "status">): Table.Cell => {
  return isGone(status) || role === undefined || role === null ? "-" : { text: role, color: roleColor(role) }
}

const roleColor = (role: string | undefined): Table.Color | undefined =>
  role === "master" ? "cyan" : role === "replica" ? "bold" : undefined

export const statusColor = (name: string): Table.Color => {
  switch (name) {
    case "alive":
      return "green"
    case "suspect":
      return "yellow"
    case "left":
      return "dim"
    default:
      return "red"
  }
}

/** Sorts members in natural order, so that n10 follows n9. */
const byId = (list: ReadonlyArray<Member>): ReadonlyArray<Member> =>
  [...list].sort((a, b) => a.id.localeCompare(b.id, "en", { numeric: true }))
