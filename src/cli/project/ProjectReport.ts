/** Formats plans and lists of projects. */
import { abridge, pluralize } from "../../os/text/Phrase.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import * as ProjectOption from "./ProjectOption.ts"

type Changes = ReadonlyArray<ProjectSchemas.Change>

const statuses = ProjectSchemas.Change.fields.status.literals

const row = (status: string, text: string): string => `  ${status.padEnd(11)}${Table.clean(text)}\n`

const noteOf = ({ differences, status }: ProjectSchemas.Change): string =>
  status === "gone"
    ? " (keeps serving; --prune removes it)"
    : differences === undefined
    ? ""
    : ` (${differences.join(", ")})`

/** Gives each change a line, and all unchanged functions one. */
const changes = (all: Changes): string =>
  statuses.flatMap((status) => {
    const own = all.filter((change) => change.status === status)
    if (status !== "unchanged" || own.length === 0) {
      return own.map((change) => row(status, change.name + noteOf(change)))
    }
    return [row(status, abridge(own.map(({ name }) => name), 8))]
  }).join("")

export const plan = ({ functions, leftBehind = [] }: ProjectSchemas.Outcome): string =>
  changes(functions) +
  leftBehind.map((data) => row("left", `${ProjectSchemas.describeData(data)} (not deleted)`)).join("")

export const totals = (all: Changes): string =>
  statuses.flatMap((status) => {
    const { length } = all.filter((change) => change.status === status)
    return length === 0 ? [] : [`${length} ${status}`]
  }).join(", ") || "no changes"

/** The state of a project's current revision. */
const currentStateOf = ({ differing }: ProjectSchemas.Listed): Table.Cell =>
  differing === undefined
    ? "live"
    : { text: `live, except ${pluralize(differing.length, "function")}`, color: "yellow" }

const stateOf = (listed: ProjectSchemas.Listed): Table.Cell => {
  const { state = "complete" } = listed.revisions.at(-1) ?? {}
  return state === "complete" ? currentStateOf(listed) : { text: `${state} or interrupted`, color: "yellow" }
}

const describeDiffering = ({ differing, preview, project, revision }: ProjectSchemas.Listed): string => {
  if (differing === undefined) return ""
  const owner = ProjectOption.format({ name: project, ...preview !== undefined && { preview } })
  return `\n\nchanged or removed since revision ${revision}: ${Table.clean(abridge(differing, 20))}\n` +
    `return to it with: shoal rollback ${owner} --to ${revision}`
}

const labelOf = (revision: ProjectSchemas.Revision | undefined): string => {
  if (revision?.isRemoval === true) return "the project's removal"
  return revision?.commit ?? (revision?.isManual === true ? "changes to single functions" : "-")
}

export const history = (listed: ProjectSchemas.Listed, style: Table.Style): string => {
  const { revision, revisions, undone = [] } = listed
  const describeState = (each: ProjectSchemas.Revision): Table.Cell => {
    if (each.state !== "complete") return each.state
    if (undone.includes(each)) return "rolled back"
    return each.number === revision ? currentStateOf(listed) : "-"
  }

  const rows = [...revisions, ...undone].sort((a, b) => b.number - a.number)
    .map((each) => [String(each.number), Report.time(each.at), describeState(each), labelOf(each)])
  return Table.render(["REVISION", "TIME", "STATE", "COMMIT"], rows, style) + describeDiffering(listed)
}

export const list = (all: ReadonlyArray<ProjectSchemas.Listed>, style: Table.Style): string =>
  all.length === 0 ? "no projects; declare one in shoal.json and run `shoal deploy`" : Table.render(
    ["PROJECT", "COPY", "FUNCTIONS", "REVISION", "STATE", "EXPIRES", "COMMIT"],
    all.map((each) => [
      each.project,
      each.preview ?? "-",
      String(each.functions.length),
      String(each.revision ?? "-"),
      each.functions.length + each.revisions.length === 0 ? "empty" : stateOf(each),
      each.expiresAt === undefined ? "-" : Report.time(each.expiresAt),
      labelOf(each.revisions.find(({ number }) => number === each.revision))
    ]),
    style
  )
