/** Formats plans and lists of projects. */
import { abridge } from "../../os/text/Phrase.ts"
import * as ProjectSchemas from "../../platform/api/ProjectSchemas.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"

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

const stateOf = ({ revisions }: ProjectSchemas.Listed): Table.Cell => {
  const { state = "complete" } = revisions.at(-1) ?? {}
  return state === "complete" ? "live" : { text: `${state} or interrupted`, color: "yellow" }
}

const labelOf = (revision: ProjectSchemas.Revision | undefined): string => {
  if (revision?.isRemoval === true) return "the project's removal"
  return revision?.commit ?? (revision?.isManual === true ? "changes to single functions" : "-")
}

export const history = ({ revision, revisions, undone = [] }: ProjectSchemas.Listed, style: Table.Style): string =>
  Table.render(
    ["REVISION", "TIME", "STATE", "COMMIT"],
    [...revisions, ...undone].sort((a, b) => b.number - a.number).map((each) => [
      String(each.number),
      Report.time(each.at),
      each.state !== "complete"
        ? each.state
        : undone.includes(each)
        ? "rolled back"
        : each.number === revision
        ? "live"
        : "-",
      labelOf(each)
    ]),
    style
  )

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
