/** The panel that lists each project's latest revisions. */
import type * as Endpoints from "../api/Endpoints.ts"
import * as Client from "./Client.ts"
import { type Child, h, remark, small } from "./Dom.ts"
import { changed } from "./State.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

type Projects = Endpoints.Result<"GET /system/projects">

const intervalMs = 10_000
const maxProjects = 10
const maxRevisions = 5

let projects: Projects = []
let error: string | undefined
let dueAt = 0

export const refresh = async (): Promise<void> => {
  if (performance.now() < dueAt) return
  dueAt = Infinity
  try {
    projects = (await Client.fetchJson("GET /system/projects", {})).filter(({ preview }) => preview === undefined)
    error = undefined
  } catch (cause) {
    error = Client.messageOf(cause)
  }
  dueAt = performance.now() + intervalMs
  changed()
}

const rowsOf = ({ project, revision, revisions, undone = [] }: Projects[number]) =>
  [...revisions, ...undone].sort((a, b) => b.number - a.number)
    .filter(({ number }, at) => at < maxRevisions || number === revision)
    .map(({ at, commit, isManual, number, state }) =>
      [
        `${project} ${number} ${state}`,
        [`${project} ${number}`, small(isManual === true ? "changes to single functions" : commit)],
        [state !== "complete" ? state : number === revision ? "live" : ""],
        [Text.moment(Date.parse(at), Date.now())]
      ] as const
    )

export const view = (): Child =>
  projects.length > 0 && h(
    "section",
    { key: "projects", class: "jobs", "aria-label": "Projects" },
    h("h2", {}, "Projects"),
    table(["Revision", "State", "Time"], projects.slice(0, maxProjects).flatMap(rowsOf)),
    projects.length > maxProjects && remark(`Showing ${maxProjects} of ${projects.length}.`),
    error !== undefined && h("p", { class: "bad" }, error)
  )
