/** The panel that lists the chosen project's revisions, and rolls it back after a dry run. */
import type { Change, Listed, Outcome, Revision } from "../api/ProjectSchemas.ts"
import * as Action from "./Action.ts"
import * as Client from "./Client.ts"
import type { Cluster } from "./Cluster.ts"
import { offsetOf, offsetPager } from "./Controls.ts"
import { type Child, h, remark, small } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import type { Question } from "./Question.ts"
import * as Scope from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

const pageSize = 10
const maxChanges = 50
/** A rollback starts each function before it goes live. */
const timeoutMs = 600_000

const describeChange = ({ differences = [], name, status }: Change): string =>
  `${name}: ${status}${differences.length > 0 ? ` (${differences.join(", ")})` : ""}`

const describePlan = ({ commit, functions, project, revision, warnings }: Outcome): Question => {
  const changes = functions.filter(({ status }) => status !== "unchanged")
  return {
    title: `Return ${project} to revision ${revision}?`,
    lines: [
      ...commit === undefined ? [] : [commit],
      ...changes.slice(0, maxChanges).map(describeChange),
      ...changes.length > maxChanges ? [`And ${changes.length - maxChanges} more.`] : [],
      changes.length === 0 ? "No function changes." : "The other functions stay as they are.",
      ...warnings.map(Text.sentence)
    ],
    yes: "Confirm rollback"
  }
}

const effectOf = (outcome: Outcome | undefined): string => JSON.stringify([outcome?.revision, outcome?.functions])

/** Without a revision, the rollback undoes the latest deploy. */
const rollBack = ({ preview, project: name }: Listed, label: string, revision?: number): Action.Action => {
  const send = (more: { readonly dryRun: true } | { readonly ifTarget: number | undefined }): Promise<Outcome> =>
    Client.fetchJson("POST /system/projects/:name/rollback", {
      params: { name },
      payload: { preview, revision, ...more }
    }, AbortSignal.timeout(timeoutMs))
  let shown: Outcome | undefined
  return {
    subject: `project ${name} ${preview}`,
    label,
    title: `Roll ${name} back`,
    question: async () => {
      shown = await send({ dryRun: true })
      return describePlan(shown)
    },
    run: async () => {
      // The plan may have been open for a while.
      if (effectOf(await send({ dryRun: true })) !== effectOf(shown)) {
        throw new Client.RequestError(409, "The project has changed, so nothing was rolled back. Check a new plan.")
      }
      const { revision, warnings } = await send({ ifTarget: shown?.revision })
      return { title: `${name} is at revision ${revision}`, lines: warnings }
    }
  }
}

const describeState = ({ differing = [], revision: live, undone = [] }: Listed, revision: Revision) => {
  if (revision.state !== "complete") return [revision.state]
  if (revision.number !== live) return [undone.includes(revision) ? "rolled back" : "superseded"]
  return differing.length === 0 ? ["live"] : [
    h("span", { class: "trouble" }, "changed since"),
    small(`${Text.formatList(differing)} ${differing.length === 1 ? "differs" : "differ"}`)
  ]
}

const revisionRow = (shown: Listed, revision: Revision) => {
  const { at, commit, isManual, number, state } = revision
  const isRestorable = state === "complete" && (number !== shown.revision || shown.differing !== undefined)
  return [
    `${number} ${state}`,
    [`${shown.project} ${number}`, small(isManual === true ? "changes to single functions" : commit)],
    describeState(shown, revision),
    [Text.moment(Date.parse(at), Date.now())],
    [isRestorable && Action.button(rollBack(shown, `Restore ${number}`, number))]
  ] as const
}

const renderRevisions = (shown: Listed): ReadonlyArray<Child> => {
  const { revisions, undone = [] } = shown
  const all = [...revisions, ...undone].sort((a, b) => b.number - a.number)
  const page = all.slice(offsetOf("revisions"), offsetOf("revisions") + pageSize)
  return [
    h(
      "header",
      {},
      h("h2", {}, "Revisions"),
      revisions.length > 1 && Action.button(rollBack(shown, "Undo the latest deploy"))
    ),
    table(["Revision", "State", "Time", ""], page.map((each) => revisionRow(shown, each))),
    offsetPager("revisions", all.length, pageSize)
  ]
}

export const view = (cluster: Cluster): Child =>
  Panel.view({ label: "Revisions", class: "jobs revisions" }, () => {
    const shown = Scope.read(cluster)?.current
    return [
      ...shown?.revision === undefined ? [] : renderRevisions(shown),
      shown?.expiresAt !== undefined &&
      remark(`This preview expires in ${Text.age(Date.parse(shown.expiresAt) - Date.now())}.`)
    ]
  })
