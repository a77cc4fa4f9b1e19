/** The panel for schedules, job counts and recent jobs. It is hidden until the cluster has a schedule or a job. */
import type { Route } from "../api/AdminRequest.ts"
import type { Job, Queue } from "../api/JobSchemas.ts"
import type { Schedule } from "../api/ScheduleSchemas.ts"
import * as Client from "./Client.ts"
import { action, type Child, type Element, h, remark, small } from "./Dom.ts"
import { type Filter, maxRows, refresh, state } from "./JobPolling.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

const colors: Partial<Record<Job["state"], string>> = { succeeded: "good", dead: "bad" }

const post = async <R extends Route>(route: R, options: Client.Options<R>): Promise<void> => {
  await Client.fetchJson(route, options).catch((error: unknown) =>
    Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] })
  )
  await refresh()
}

const command = <R extends Route>(label: string, route: R, options: Client.Options<R>): Element =>
  action(label, () => void post(route, options))

const stateOf = (name: Job["state"] | null): Element => h("span", { class: colors[name ?? "waiting"] }, name ?? "")

const ago = (iso: string): Element => h("small", { title: iso }, `${Text.age(Date.now() - Date.parse(iso))} ago`)

const scheduleRow = ({ cron, error, function: name, id, last, next: [next], runs, skipped, timezone }: Schedule) =>
  [
    `${name} ${id}`,
    [name],
    [h("code", {}, cron), small(timezone)],
    [
      next === undefined
        ? h("span", { class: "bad" }, error)
        : h("span", { title: next }, `in ${Text.age(Date.parse(next) - Date.now())}`)
    ],
    last === null ? ["–"] : [stateOf(last.state), ago(last.scheduledAt)],
    [
      Text.amount(runs),
      skipped.missed > 0 && h("small", { class: "trouble" }, `${Text.amount(skipped.missed)} missed`),
      skipped.overlap > 0 && h("small", { class: "trouble" }, `${Text.amount(skipped.overlap)} skipped for overlap`)
    ],
    [command("Run now", "POST /system/schedules/:name/run", { params: { name }, payload: { schedule: id } })]
  ] as const

const queueRow = ({ dead, function: name, lagMs, running, succeeded, waiting }: Queue) =>
  [
    name,
    [name],
    [Text.amount(waiting), lagMs >= 1000 && small(`${Text.age(lagMs)} behind`)],
    [Text.amount(running)],
    [Text.amount(succeeded)],
    [h("span", { class: dead > 0 ? "bad" : undefined }, Text.amount(dead))]
  ] as const

const jobRow = ({ attempts, createdAt, error, function: name, id, state }: Job) =>
  [
    id,
    [
      name,
      small(id),
      error !== null && state !== "succeeded" && h("small", { class: "bad" }, Text.sanitize(error).slice(0, 200))
    ],
    [stateOf(state), ago(createdAt)],
    [String(attempts)],
    [
      state === "dead" || state === "cancelled"
        ? command("Retry", "POST /system/jobs/:id/retry", { params: { id } })
        : state !== "succeeded" && command("Cancel", "POST /system/jobs/:id/cancel", { params: { id } })
    ]
  ] as const

const tab = (filter: Filter): Element =>
  h("button", {
    type: "button",
    role: "tab",
    "aria-selected": String(state.filter === filter),
    on: {
      click: () => {
        state.filter = filter
        void refresh()
      }
    }
  }, filter ?? "recent")

const renderMore = (count: number, line: string): Child =>
  count >= maxRows &&
  remark(`Showing the first ${maxRows}. Run `, h("code", {}, line), " for more.")

export const view = (): Child => {
  const { error, jobs, queues, schedules } = state
  const { open = [], succeeded = [] } = Object.groupBy(jobs, ({ state }) => state === "succeeded" ? state : "open")
  const headings = ["Job", "State", "Attempts", ""]
  return (schedules.length > 0 || queues.length > 0 || error !== undefined) && h(
    "section",
    { key: "jobs", class: "jobs", "aria-label": "Schedules and jobs" },
    schedules.length > 0 && h("h2", {}, "Schedules"),
    table(["Function", "Schedule", "Next run", "Last run", "Runs", ""], schedules.map(scheduleRow)),
    renderMore(schedules.length, "shoal schedules"),
    (queues.length > 0 || error !== undefined) && h("h2", {}, "Jobs"),
    error !== undefined && h("p", { class: "trouble" }, error),
    table(["Function", "Waiting", "Running", "Succeeded", "Dead"], queues.slice(0, maxRows).map(queueRow)),
    renderMore(queues.length, "shoal jobs"),
    queues.length > 0 &&
      h("div", { class: "tabs", role: "tablist" }, ...([undefined, "waiting", "running", "dead"] as const).map(tab)),
    table(headings, open.map(jobRow)),
    succeeded.length > 0 &&
      h(
        "details",
        { key: "succeeded" },
        h("summary", {}, `Succeeded (${succeeded.length})`),
        table(headings, succeeded.map(jobRow))
      ),
    jobs.length === 0 && queues.length > 0 && remark("No jobs to show.")
  )
}
