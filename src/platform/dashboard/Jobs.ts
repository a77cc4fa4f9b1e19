/** The panel for job counts and jobs. It is hidden until the cluster has a job. */
import type { Job, Queue } from "../api/JobSchemas.ts"
import * as Action from "./Action.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { cursorPager, link, offsetPager, pageOf, tabs } from "./Controls.ts"
import { type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Log from "./Log.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import type { Scope } from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"

const pageSize = 10
const states = ["waiting", "running", "dead", "succeeded", "cancelled"] as const
const colors: Partial<Record<Job["state"], string>> = { succeeded: "good", dead: "bad" }

export const renderState = (name: Job["state"] | null): Element =>
  h("span", { class: colors[name ?? "waiting"] }, name ?? "")

export const renderAge = (iso: string): Element =>
  h("small", { title: iso }, `${Text.age(Date.now() - Date.parse(iso))} ago`)

/** Links an error to the logs of its call. */
export const renderCause = (name: string, call: string, error: string): Element =>
  h("a", { class: "bad cause", href: Log.addressOf(name, call), title: "Show the logs" }, Text.sanitize(error))

const retry = ({ function: name, id }: Job): Action.Action => ({
  subject: `job ${id}`,
  label: "Retry",
  title: `Retry the job ${id}`,
  run: async () => {
    await Client.send("POST /system/jobs/:id/retry", { params: { id } })
    return { title: `The job of ${name} runs again`, link: ["Follow its logs", Log.addressOf(name, id)] }
  }
})

const cancel = ({ function: name, id }: Job): Action.Action => ({
  subject: `job ${id}`,
  label: "Cancel",
  title: `Cancel the job ${id}`,
  question: () => ({
    title: `Cancel this job of ${name}?`,
    lines: [`${id} gets no further attempt. Work that it has already done stays done.`],
    yes: "Cancel the job"
  }),
  run: async () => {
    const { state } = await Client.send("POST /system/jobs/:id/cancel", { params: { id } })
    return `The job of ${name} is ${state}`
  }
})

const addressOf = (name: string | undefined): string => Address.changing({ "job-function": name, jobs: undefined })

const queueRow = ({ dead, function: name, lagMs, running, succeeded, waiting }: Queue) =>
  [
    name,
    [link(name, addressOf(name))],
    [Text.amount(waiting), lagMs >= 1000 && small(`${Text.age(lagMs)} behind`)],
    [Text.amount(running)],
    [Text.amount(succeeded)],
    [h("span", { class: dead > 0 ? "bad" : undefined }, Text.amount(dead))]
  ] as const

const jobRow = (job: Job) => {
  const { attempts, createdAt, error, function: name, id, state } = job
  const hasEnded = state === "dead" || state === "cancelled"
  return [
    id,
    [
      name,
      small(h("a", { href: Log.addressOf(name, id), title: "Show the logs" }, id)),
      error !== null && state !== "succeeded" && renderCause(name, id, error)
    ],
    [renderState(state), renderAge(createdAt)],
    [String(attempts)],
    [state !== "succeeded" && Action.button(hasEnded ? retry(job) : cancel(job))]
  ] as const
}

const renderJobs = (scope: Scope): ReadonlyArray<Child> => {
  const name = Address.get("job-function")
  const selected = states.find((state) => state === Address.get("job-state"))
  const owner = name === undefined ? scope.query : { function: name }
  const query = { ...owner, state: selected && [selected], limit: pageSize, after: Address.get("jobs") }
  const page = Resource.readPage("GET /system/jobs", { query })
  return [
    name !== undefined && remark(`The jobs of ${name}. `, link("Show all", addressOf(undefined))),
    tabs({
      label: "Jobs by state",
      items: [[undefined, "recent"], ...states.map((state) => [state, state] as const)],
      selected,
      addressOf: (state) => Address.changing({ "job-state": state, jobs: undefined })
    }),
    page.value === undefined
      ? Panel.placeholder(page)
      : table(["Job", "State", "Attempts", ""], page.value.items.map(jobRow)) || remark("No jobs to show."),
    cursorPager("jobs", page.value?.next)
  ]
}

export const view = (scope: Scope): Child =>
  Panel.view({ label: "Jobs", class: "jobs queues" }, () => {
    const queues = Resource.read("GET /system/queues", {}).value?.filter((queue) => scope.has(queue.function)) ?? []
    return queues.length === 0 ? [] : [
      h("h2", {}, "Jobs"),
      table(["Function", "Waiting", "Running", "Succeeded", "Dead"], pageOf("queues", queues).map(queueRow)),
      offsetPager("queues", queues.length),
      ...renderJobs(scope)
    ]
  })
