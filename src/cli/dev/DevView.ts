/** Derives `shoal dev` events by comparing cluster snapshots, and formats the events and the status table. PURE. */
import type * as Schemas from "../../platform/api/Schemas.ts"
import * as UpgradeText from "../../platform/api/UpgradeText.ts"
import * as LogEvent from "../../platform/telemetry/logs/Event.ts"
import * as StartupReport from "../deploy/StartupReport.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import * as VariableReport from "./VariableReport.ts"

/** The cluster's state as seen by one node. */
export interface Snapshot {
  readonly members: ReadonlyArray<Report.Member>
  readonly status: Report.Status
  readonly functions: ReadonlyArray<Report.Function>
  /** The most recent upgrade. */
  readonly release?: Schemas.Upgrade | undefined
}

/** A node process. `http` is empty until the node is ready. */
export interface Process {
  readonly name: string
  readonly pid: number
  readonly http: string
  readonly running: boolean
}

export type Event =
  | {
    readonly event: "started"
    readonly name: string
    readonly pid: number
    readonly http: string
    readonly gossip: string
  }
  /** A source file changed, and the new version is starting. */
  | { readonly event: "saved"; readonly name: string }
  /** A version went live. Its startup check ran on `node` and took `tookMs` milliseconds. */
  | {
    readonly event: "deployed"
    readonly name: string
    readonly version: string
    readonly bytes: number
    readonly node?: string
    readonly tookMs?: number
  }
  /** The most recently saved code failed to compile or start. The version in `serving` is still live. */
  | {
    readonly event: "broken"
    readonly name: string
    /** `not-bundled`, `start-failed` or the node's error code. */
    readonly reason: string
    readonly message: string
    readonly node?: string
    readonly source?: StartupReport.SourceLocation | null
    /** The function's last lines of output. */
    readonly lines?: ReadonlyArray<string>
    readonly serving?: string | null
  }
  | {
    readonly event: "ready"
    readonly nodes: number
    readonly millis: number
    readonly dataDir: string
    readonly urls: ReadonlyArray<string>
  }
  /** The local URL that stands in for one of a function's domains. */
  | { readonly event: "address"; readonly name: string; readonly domain: string; readonly url: string }
  /** Where a function's variables and secrets come from. */
  | { readonly event: "variables"; readonly name: string } & VariableReport.VariableReport
  | { readonly event: "member"; readonly id: string; readonly status: string; readonly role: string }
  | { readonly event: "reign"; readonly epoch: number; readonly master: string | null }
  | {
    readonly event: "function"
    readonly name: string
    readonly version: string
    readonly nodes: ReadonlyArray<string>
  }
  | { readonly event: "removed"; readonly name: string }
  /** Output or an error from a function running on `node`. */
  | {
    readonly event: "output"
    readonly name: string
    readonly node: string
    readonly level: string
    readonly text: string
  }
  /** An entry in a node's own log. */
  | {
    readonly event: "log"
    readonly node: string
    readonly level: string
    readonly message: string
    readonly fields: Readonly<Record<string, string>>
  }
  /** Log lines were dropped because they arrived too quickly. */
  | { readonly event: "lost"; readonly name: string; readonly node: string; readonly lines: number }
  | {
    readonly event: "ended"
    readonly name: string
    readonly pid: number
    readonly how: string
    readonly expected: boolean
    readonly lines: ReadonlyArray<string>
  }
  /** An upgraded node replaced `former`. */
  | { readonly event: "replaced"; readonly former: string; readonly name: string; readonly pid: number }
  /** An upgrade made progress. */
  | { readonly event: "step"; readonly at: string; readonly text: string }
  /** An upgrade finished. `calls` counts the probe calls made during it, and `lost` counts those that failed. */
  | {
    readonly event: "released"
    readonly from: string
    readonly to: string
    readonly outcome: string
    readonly millis: number
    readonly calls: number
    readonly lost: number
    readonly slowestMs: number
  }
  | { readonly event: "leaving"; readonly nodes: number }
  | { readonly event: "left"; readonly killed: ReadonlyArray<string> }

/** Converts a cluster log event to a display event. */
export const fromLog = (log: LogEvent.Event): Event => {
  const { node } = log
  switch (log.event) {
    case "line":
      return log.function === null || log.fields !== undefined
        ? { event: "log", node, level: log.level, message: log.text, fields: fieldsOf(log) }
        : { event: "output", name: log.function, node, level: log.level, text: log.text }
    case "lost":
      return { event: "lost", name: log.function ?? "-", node, lines: log.lines }
    case "node":
      return {
        event: "log",
        node,
        level: log.problem === LogEvent.left ? "info" : "warn",
        message: log.problem,
        fields: {}
      }
  }
}

/** Adds the function name, if any, to a log entry's fields. */
const fieldsOf = (
  { fields = {}, function: name }: LogEvent.Event & { readonly event: "line" }
): Readonly<Record<string, string>> => name === null ? fields : { ...fields, function: name }

/** Lists the changes between two snapshots. Without a previous snapshot, everything counts as new. */
export const changes = (before: Snapshot | undefined, now: Snapshot): ReadonlyArray<Event> => [
  ...reignChange(before, now),
  ...memberChanges(before, now),
  ...functionChanges(before, now),
  ...stepsSince(before, now)
]

/** Lists the upgrade steps added since the previous snapshot. */
export const stepsSince = (before: Snapshot | undefined, now: Snapshot): ReadonlyArray<Event> => {
  const key = ({ at, text }: Schemas.Upgrade["steps"][number]) => `${at} ${text}`
  const known = new Set(before?.release?.steps.map(key))
  return (now.release?.steps ?? []).filter((step) => !known.has(key(step))).map(({ at, text }) => ({
    event: "step",
    at,
    text
  }))
}

const reignChange = (before: Snapshot | undefined, now: Snapshot): ReadonlyArray<Event> => {
  const reign = now.status.reign
  if (reign === undefined || reign === null) return []
  const old = before?.status.reign
  if (old?.epoch === reign.epoch && old.master === reign.master) return []
  return [{ event: "reign", epoch: reign.epoch, master: reign.master }]
}

const memberChanges = (before: Snapshot | undefined, now: Snapshot): ReadonlyArray<Event> => {
  const old = new Map(before?.members.map((member) => [member.id, member]))
  return now.members.flatMap((member): ReadonlyArray<Event> => {
    const was = old.get(member.id)
    const same = was !== undefined && was.status === member.status && was.role === member.role &&
      was.startedAt === member.startedAt
    return same ? [] : [{ event: "member", id: member.id, status: member.status, role: member.role ?? "-" }]
  })
}

const functionChanges = (before: Snapshot | undefined, now: Snapshot): ReadonlyArray<Event> => {
  const old = new Map(before?.functions.map((fn) => [fn.name, fn]))
  const current = new Set(now.functions.map((fn) => fn.name))
  const changed = now.functions.flatMap((fn): ReadonlyArray<Event> => {
    const was = old.get(fn.name)
    const nodes = fn.warm.toSorted()
    const same = was !== undefined && was.version === fn.version && was.warm.toSorted().join() === nodes.join()
    return same ? [] : [{ event: "function", name: fn.name, version: Report.shortVersion(fn.version ?? "-"), nodes }]
  })
  const removed = [...old.keys()].filter((name) => !current.has(name))
  return [...changed, ...removed.map((name): Event => ({ event: "removed", name }))]
}

const linesOf = (text: string): ReadonlyArray<string> => text.split("\n").map((line) => Table.clean(line))

/** Formats an event as one or more lines. */
export const describe = (event: Event): string => {
  switch (event.event) {
    case "started":
      return `node      ${event.name} runs as process ${event.pid}, http://${event.http}`
    case "deployed": {
      const { node, tookMs } = event
      const started = node === undefined ? "" : `, started on ${node} in ${StartupReport.duration(tookMs ?? 0)}`
      return `deployed  ${event.name} (${event.version}, ${event.bytes} bytes)${started}`
    }
    case "address":
      return `address   ${event.url} serves ${event.name} (${event.domain})`
    case "variables":
      return VariableReport.describe(event).map((line) => `variables ${event.name}: ${Table.clean(line)}`).join("\n")
    case "saved":
      return `saved     ${event.name}`
    case "broken":
      return `broken    ${linesOf(event.message).join("\n          ")}`
    case "ready": {
      const seconds = (event.millis / 1000).toFixed(1)
      return [
        `ready     ${event.nodes} ${event.nodes === 1 ? "node" : "nodes"} in ${seconds} s, data in ${event.dataDir}`,
        ...event.urls.map((url) => `          curl ${url}`)
      ].join("\n")
    }
    case "member": {
      const role = Report.isGone(event.status) ? "" : `, ${event.role}`
      return `member    ${Table.clean(event.id)} is ${event.status}${role}`
    }
    case "reign":
      return `reign     ${event.master ?? "no node"} is master, epoch ${event.epoch}`
    case "function": {
      const where = event.nodes.length === 0 ? "nowhere" : `on ${event.nodes.join(", ")}`
      return `function  ${event.name} (${event.version}) is warm ${where}`
    }
    case "removed":
      return `function  ${event.name} was removed`
    case "output":
      return linesOf(event.text).map((line) => `${event.name.padEnd(9)} ${event.node} | ${line}`).join("\n")
    case "log": {
      const fields = Object.entries(event.fields).map(([key, value]) => ` ${key}=${Table.clean(value)}`).join("")
      return `log       ${event.node} | ${event.level}: ${Table.clean(event.message)}${fields}`
    }
    case "lost":
      return `${event.name.padEnd(9)} ${event.node} | ${event.lines} lines are missing`
    case "ended":
      return [
        `node      ${event.name}, process ${event.pid}, ${event.how}`,
        ...(event.expected ? [] : event.lines.map((line) => `          ${event.name} | ${Table.clean(line)}`))
      ].join("\n")
    case "replaced":
      return `node      ${event.name} runs as process ${event.pid}, replacing ${event.former}`
    case "step":
      return `upgrade   ${Report.time(event.at).slice(11)} ${Table.clean(event.text)}`
    case "released": {
      const { calls, from, lost, millis, outcome, slowestMs, to } = event
      const what = outcome === "promoted" ? `${to} replaced ${from}` : `${to} was rolled back to ${from}`
      const seconds = (millis / 1000).toFixed(1)
      return `finished  ${what} in ${seconds} s: ${calls} calls, ${lost} lost, slowest ${slowestMs} ms`
    }
    case "leaving":
      return `leaving   ${event.nodes} ${event.nodes === 1 ? "node" : "nodes"}`
    case "left":
      return event.killed.length === 0
        ? "left      all processes have exited"
        : `left      all processes have exited; killed after the shutdown timeout: ${event.killed.join(", ")}`
  }
}

/** The deploy status of a function's most recently saved code. */
export type Save = Extract<Event, { readonly event: "saved" | "deployed" | "broken" }>

/** Renders the live view: the current master, the node table and the watched functions. */
export const frame = (
  snapshot: Snapshot | undefined,
  processes: ReadonlyArray<Process>,
  style: Table.Style & { readonly height: number },
  saves: ReadonlyMap<string, Save> = new Map()
): string => {
  if (snapshot === undefined) return "no node is responding"
  const reign = snapshot.status.reign
  const title = reign?.master === undefined || reign.master === null
    ? "no known master"
    : `reign ${reign.epoch}: ${reign.master} is master`
  const members = new Map(snapshot.members.map((member) => [member.id, member]))
  const known = new Set(processes.map(({ name }) => name))
  const others = snapshot.members.filter(({ id, status }) => !known.has(id) && status !== "left")
  const rows = [
    ...processes.map((node) => row(node.name, members.get(node.name), node, snapshot.functions)),
    ...others.map((member) => row(member.id, member, undefined, snapshot.functions))
  ]
  const head = ["NODE", "ROLE", "STATUS", "RELEASE", "STARTED", "HTTP", "PID", "WARM"]
  // Hide the version column unless there has been an upgrade.
  const spare = snapshot.release === undefined ? head.indexOf("RELEASE") : -1
  const shown = <A>(line: ReadonlyArray<A>): ReadonlyArray<A> => line.filter((_, column) => column !== spare)
  const lines = [
    Table.paint(title, "bold", style),
    ...(snapshot.release === undefined ? [] : renderUpgrade(snapshot.release, style)),
    ...Table.render(shown(head), rows.map(shown), style, leastImportant).split("\n"),
    ...functionTable(snapshot, saves, style)
  ]
  if (lines.length <= style.height) return lines.join("\n")
  return [...lines.slice(0, style.height - 1), `and ${lines.length - style.height + 1} more`].join("\n")
}

/** Renders the upgrade status, wrapped to the terminal width. Redrawing depends on an exact line count, so the terminal
 * must not wrap lines itself. */
const renderUpgrade = (
  release: Schemas.Upgrade,
  { width = Number.POSITIVE_INFINITY }: Table.Style
): ReadonlyArray<string> => {
  const next = UpgradeText.describeNext(release, (at) => Report.time(at).slice(11))
  return [`upgrade: ${UpgradeText.describeState(release)}`, `next: ${next}`].flatMap((text) =>
    Table.wrap(Table.clean(text), width)
  )
}

/** Columns to drop on a narrow terminal, in order. */
const leastImportant = ["PID", "STARTED", "WARM"]

const functionTable = (
  { functions }: Snapshot,
  saves: ReadonlyMap<string, Save>,
  style: Table.Style
): ReadonlyArray<string> => {
  if (saves.size === 0) return []
  const rows = [...saves.values()].sort((a, b) => a.name < b.name ? -1 : 1).map((save): ReadonlyArray<Table.Cell> => {
    const version = functions.find(({ name }) => name === save.name)?.version ?? undefined
    return [save.name, version === undefined ? "nothing" : Report.shortVersion(version), verdict(save)]
  })
  return ["", ...Table.render(["FUNCTION", "SERVES", "LAST SAVE"], rows, style).split("\n")]
}

const verdict = (save: Save): Table.Cell => {
  if (save.event === "saved") return { text: "starting", color: "yellow" }
  if (save.event === "broken") {
    const [first = ""] = save.message.split("\n", 1)
    return { text: first.startsWith(`${save.name} `) ? first.slice(save.name.length + 1) : first, color: "red" }
  }
  const { node, tookMs = 0 } = save
  return {
    text: node === undefined ? "live" : `live, started in ${StartupReport.duration(tookMs)} on ${node}`,
    color: "green"
  }
}

const row = (
  name: string,
  member: Report.Member | undefined,
  node: Process | undefined,
  functions: ReadonlyArray<Report.Function>
): ReadonlyArray<Table.Cell> => {
  const status = member?.status ?? "unknown"
  return [
    name,
    Report.roleCell({ role: member?.role, status }),
    { text: status, color: Report.statusColor(status) },
    member?.release ?? "-",
    member === undefined ? "-" : Report.time(member.startedAt).slice(11),
    node?.http ?? "-",
    node === undefined ? "-" : node.running ? String(node.pid) : { text: "ended", color: "dim" },
    functions.filter((fn) => fn.warm.includes(name)).map((fn) => fn.name).sort().join(" ")
  ]
}
