/** The panel that lists the chosen project's latest revisions, and rolls it back after a dry run. */
import type { Change, Listed, Outcome, Revision } from "../api/ProjectSchemas.ts"
import { withCode } from "./Checkup.ts"
import * as Client from "./Client.ts"
import { action, type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Polling from "./Polling.ts"
import * as Scope from "./Scope.ts"
import { changed } from "./State.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

const maxRevisions = 10
const maxChanges = 50
/** A rollback starts each function before it goes live. */
const timeoutMs = 600_000

type Owner = Pick<Listed, "preview" | "project">

interface Plan extends Owner {
  /** Without it, the rollback undoes the latest deploy. */
  readonly revision: number | undefined
  /** A string is the reason why the dry run failed. */
  outcome?: Outcome | string
  isOutdated?: boolean
  isRunning?: boolean
}

let plan: Plan | undefined

const send = ({ outcome, preview, project: name, revision }: Plan, dryRun: boolean): Promise<Outcome> =>
  Client.fetchJson("POST /system/projects/:name/rollback", {
    params: { name },
    payload: {
      preview,
      revision,
      dryRun,
      ifTarget: !dryRun && typeof outcome === "object" ? outcome.revision : undefined
    },
    signal: AbortSignal.timeout(timeoutMs)
  })

const open = async ({ preview, project }: Owner, revision?: number): Promise<void> => {
  const own: Plan = { project, ...preview !== undefined && { preview }, revision }
  plan = own
  changed()
  own.outcome = await send(own, true).catch(Client.messageOf)
  changed()
}

const close = (): void => {
  plan = undefined
  changed()
}

const effectOf = (outcome: Plan["outcome"]): string =>
  JSON.stringify(typeof outcome === "object" ? [outcome.revision, outcome.functions] : null)

/** The plan may have been open for a while, so it must still be what the rollback would do. */
const confirm = async (own: Plan): Promise<void> => {
  const shown = own.outcome
  own.isRunning = true
  changed()
  try {
    own.outcome = await send(own, true)
    own.isOutdated = effectOf(own.outcome) !== effectOf(shown)
    if (!own.isOutdated) {
      const { revision, warnings } = await send(own, false)
      const id = Toasts.show({ kind: "good", title: `${own.project} is at revision ${revision}`, lines: warnings })
      setTimeout(() => Toasts.dismiss(id), 6000 * (1 + warnings.length))
      if (plan === own) plan = undefined
    }
  } catch (error) {
    own.outcome = Client.messageOf(error)
  }
  own.isRunning = false
  Scope.invalidate()
  await Polling.refresh()
  changed()
}

const changeRow = ({ differences = [], name, status }: Change) =>
  [name, [name], [status, small(differences.join(", "))]] as const

const describe = ({ commit, functions, revision, warnings }: Outcome): ReadonlyArray<Child> => {
  const changes = functions.filter(({ status }) => status !== "unchanged")
  return [
    h("p", {}, h("strong", {}, `This returns to revision ${revision}.`), small(commit)),
    table(["Function", "Change"], changes.slice(0, maxChanges).map(changeRow)),
    changes.length > maxChanges && remark(`And ${changes.length - maxChanges} more.`),
    remark(changes.length === 0 ? "No function changes." : "The other functions stay as they are."),
    ...warnings.map((text) => h("p", { class: "trouble" }, ...withCode(Text.sentence(text.replace(/\.$/, "")))))
  ]
}

const renderPlan = (own: Plan): Element => {
  const { isOutdated, isRunning, outcome } = own
  return h(
    "div",
    { key: "plan", class: "plan", role: "group", "aria-label": "Dry run of the rollback" },
    isOutdated === true && h("p", { class: "trouble", role: "alert" }, "The project has changed. Check the new plan."),
    ...typeof outcome === "object"
      ? describe(outcome)
      : [h("p", { class: outcome === undefined ? "quiet" : "bad" }, ...withCode(outcome ?? "Planning …"))],
    h(
      "div",
      { key: "actions", class: "pager" },
      typeof outcome === "object" && h(
        "button",
        { type: "button", class: "primary", disabled: isRunning, on: { click: () => void confirm(own) } },
        isRunning === true ? "Rolling back …" : "Confirm rollback"
      ),
      isRunning !== true && action("Close", close)
    )
  )
}

const revisionRow = ({ revision: live, ...owner }: Listed, { at, commit, isManual, number, state }: Revision) =>
  [
    `${number} ${state}`,
    [`${owner.project} ${number}`, small(isManual === true ? "changes to single functions" : commit)],
    [state !== "complete" ? state : number === live ? "live" : ""],
    [Text.moment(Date.parse(at), Date.now())],
    [state === "complete" && number !== live && action(`Restore ${number}`, () => void open(owner, number))]
  ] as const

const renderRevisions = (shown: Listed): ReadonlyArray<Child> => {
  const { preview, project, revision, revisions, undone = [] } = shown
  const latest = [...revisions, ...undone].sort((a, b) => b.number - a.number)
    .filter(({ number }, at) => at < maxRevisions || number === revision)
  return [
    h(
      "header",
      {},
      h("h2", {}, "Revisions"),
      revisions.length > 1 && action("Undo the latest deploy", () => void open(shown))
    ),
    plan?.project === project && plan.preview === preview && renderPlan(plan),
    table(["Revision", "State", "Time", ""], latest.map((each) => revisionRow(shown, each)))
  ]
}

export const view = (): Child => {
  const shown = Scope.current()
  const { error } = Scope.state
  return shown !== undefined && h(
    "section",
    { key: "projects", class: "jobs revisions", "aria-label": "Projects" },
    ...shown.revision === undefined ? [] : renderRevisions(shown),
    shown.expiresAt !== undefined &&
      remark(`This preview expires in ${Text.age(Date.parse(shown.expiresAt) - Date.now())}.`),
    error !== undefined && h("p", { class: "bad" }, error)
  )
}
