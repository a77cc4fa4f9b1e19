/** The panel for schedules. It is hidden until the cluster has one. */
import type { Schedule } from "../api/ScheduleSchemas.ts"
import * as Action from "./Action.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { cursorPager, pageSize } from "./Controls.ts"
import { type Child, h, small } from "./Dom.ts"
import * as Jobs from "./Jobs.ts"
import * as Log from "./Log.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import type { Scope } from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

/** The latest run that this page has started. A schedule records only its timed runs. */
let manual: { readonly subject: string; readonly callId: string } | undefined

const subjectOf = ({ function: name, id }: Schedule): string => `schedule ${name} ${id}`

const runNow = (subject: string, { cron, function: name, id }: Schedule): Action.Action => ({
  subject,
  label: "Run now",
  title: `Run the schedule of ${name}`,
  question: () => ({ title: `Run ${name} now?`, lines: [`This adds a run to those of ${cron}.`] }),
  run: async () => {
    const input = { params: { name }, payload: { schedule: id } }
    const { callId } = await Client.send("POST /system/schedules/:name/run", input)
    manual = { subject, callId }
    return { title: `Started a run of ${name}`, link: ["Follow its logs", Log.addressOf(name, callId)] }
  }
})

const readManual = (subject: string): Schedule["last"] => {
  if (manual?.subject !== subject) return null
  const { value: job } = Resource.read("GET /system/jobs/:id", { params: { id: manual.callId } })
  if (job === undefined) return null

  const { createdAt: scheduledAt, error, id: callId, state } = job
  return { scheduledAt, callId, state, error: state === "succeeded" ? null : error }
}

const renderRun = (name: string, run: Schedule["last"], kind = ""): ReadonlyArray<Child> =>
  run === null ? [] : [
    h("div", {}, Jobs.renderState(run.state), kind, Jobs.renderAge(run.scheduledAt)),
    run.error !== null && Jobs.renderCause(name, run.callId, run.error)
  ]

const row = (schedule: Schedule) => {
  const { cron, error, function: name, last, next: [next], runs, skipped, timezone } = schedule
  const subject = subjectOf(schedule)
  const latest = [...renderRun(name, last), ...renderRun(name, readManual(subject), " (manual)")]
  return [
    subject,
    [name],
    [h("code", {}, cron), small(timezone)],
    [
      next === undefined
        ? h("span", { class: "bad" }, error)
        : h("span", { title: next }, `in ${Text.age(Date.parse(next) - Date.now())}`)
    ],
    latest.length === 0 ? ["–"] : latest,
    [
      Text.amount(runs),
      skipped.missed > 0 && h("small", { class: "trouble" }, `${Text.amount(skipped.missed)} missed`),
      skipped.overlap > 0 && h("small", { class: "trouble" }, `${Text.amount(skipped.overlap)} skipped for overlap`)
    ],
    [Action.button(runNow(subject, schedule))]
  ] as const
}

export const view = (scope: Scope): Child =>
  Panel.view({ label: "Schedules", class: "jobs schedules" }, () => {
    const query = { ...scope.query, limit: pageSize, after: Address.get("schedules") }
    const { items = [], next } = Resource.readPage("GET /system/schedules", { query }).value ?? {}
    return items.length === 0 && query.after === undefined ? [] : [
      h("h2", {}, "Schedules"),
      table(["Function", "Schedule", "Next run", "Last run", "Timed runs", ""], items.map(row)),
      cursorPager("schedules", next)
    ]
  })
