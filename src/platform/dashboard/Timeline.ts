/** One workflow execution: its steps, links to their logs, and its commands. */
import { isFinal } from "../../sdk/workflow/Execution.ts"
import type * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import * as Action from "./Action.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { link } from "./Controls.ts"
import { type Child, type Element, h, remark, small, withCode } from "./Dom.ts"
import * as Log from "./Log.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

type Detail = WorkflowSchemas.Detail

const colors: Partial<Record<WorkflowSchemas.State, string>> = { succeeded: "good", failed: "bad", suspended: "bad" }

export const renderState = (name: WorkflowSchemas.State): Element => h("span", { class: colors[name] }, name)

const renderLogs = (name: string, call: string | null): Child =>
  call !== null && link("Logs", Log.addressOf(name, call))

const describeTime = ({ at, kind, until }: WorkflowSchemas.Step): string => {
  if (until === null) return kind === "child" ? "started" : "received"
  const ms = Date.parse(until) - Date.parse(at)
  return kind === "timer" ? `waits ${Text.age(ms)}` : `took ${ms < 60_000 ? Text.duration(ms) : Text.age(ms)}`
}

const renderStep = (detail: Detail, step: WorkflowSchemas.Step): Element => {
  const { at, attempt, callId, error, kind, name } = step
  const repetition = (attempt ?? 1) > 1 ? `, attempt ${attempt}` : ""
  return h(
    "li",
    { class: error === null ? undefined : "failed" },
    h("time", { dateTime: at, title: at }, Text.moment(Date.parse(at), Date.now())),
    h(
      "div",
      {},
      h("b", {}, Text.sanitize(name)),
      h("span", { class: "quiet" }, `${kind}, ${describeTime(step)}${repetition}`),
      error !== null && h("span", { class: "bad" }, Text.sanitize(error)),
      renderLogs(detail.function, callId)
    )
  )
}

const nameOf = ({ id, key, workflow }: Detail): string => `${Text.sanitize(workflow)} ${Text.printable(key ?? id)}`

const inputOf = ({ function: name, id, workflow }: Detail) => ({ params: { id }, query: { function: name, workflow } })

const proceed = (label: string, verb: "resume" | "retry", detail: Detail): Action.Action => ({
  subject: `execution ${detail.id}`,
  label,
  title: `${label} ${nameOf(detail)}`,
  run: async () => {
    await Client.send(`POST /system/executions/:id/${verb}`, inputOf(detail))
    return `${nameOf(detail)} continues`
  }
})

const cancel = (detail: Detail): Action.Action => ({
  subject: `execution ${detail.id}`,
  label: "Cancel execution",
  title: `Cancel ${nameOf(detail)}`,
  question: () => ({
    title: `Cancel ${nameOf(detail)}?`,
    lines: ["This runs its compensations, and ends it for good."]
  }),
  run: async () => {
    const { state } = await Client.send("POST /system/executions/:id/cancel", { ...inputOf(detail), payload: {} })
    return `${nameOf(detail)} ${isFinal(state) ? `has ended as ${state}` : "is being cancelled"}`
  }
})

const dismiss = (detail: Detail): Action.Action => ({
  subject: `execution ${detail.id}`,
  label: "Dismiss",
  title: `Dismiss the failure of ${nameOf(detail)}`,
  question: () => ({
    title: `Dismiss ${nameOf(detail)}?`,
    lines: ["It stays failed, but no longer counts as a problem."]
  }),
  run: async () => {
    await Client.send("POST /system/executions/:id/cancel", { ...inputOf(detail), payload: {} })
    return `Dismissed ${nameOf(detail)}`
  }
})

const renderActions = (detail: Detail): ReadonlyArray<Child> => {
  if (detail.state === "failed") {
    return [
      Action.button(proceed("Retry", "retry", detail)),
      detail.isDefect === true && Action.button(dismiss(detail))
    ]
  }
  if (isFinal(detail.state)) return []
  if (detail.isInterrupted) return [h("span", { class: "trouble" }, "It is being cancelled.")]
  return [
    detail.state === "suspended" && Action.button(proceed("Resume", "resume", detail)),
    Action.button(cancel(detail))
  ]
}

const renderDetail = (detail: Detail): ReadonlyArray<Child> => {
  const { attempts, awaits, callId, error, function: name, id, omitted, problem, since, steps, wakeAt } = detail
  return [
    remark(`In ${name}, with the ID `, h("code", {}, Text.sanitize(id))),
    h(
      "p",
      {},
      renderState(detail.state),
      ` since ${Text.moment(Date.parse(since), Date.now())}`,
      error !== null && `: ${Text.sanitize(error)}`,
      " ",
      renderLogs(name, callId)
    ),
    problem !== null && h("p", { class: "bad" }, `After ${attempts} attempts: `, ...withCode(problem)),
    awaits.length > 0 && h(
      "p",
      {},
      `It waits for ${Text.sanitize(awaits.join(", "))}.`,
      wakeAt !== null && small(` Its next timer is due ${Text.due(Date.parse(wakeAt) - Date.now())}.`)
    ),
    omitted > 0 && remark(`${omitted} earlier steps are not shown.`),
    h("ol", { class: "timeline", "aria-label": "Steps" }, ...steps.map((step) => renderStep(detail, step)))
  ]
}

export const view = (id: string): Child =>
  Panel.view({ key: `execution ${id}`, label: "Execution", class: "detail execution" }, () => {
    const query = { function: Address.get("function"), workflow: Address.get("execution-of") }
    const resource = Resource.read("GET /system/executions/:id", { params: { id }, query })
    const { value: detail } = resource
    return [
      h(
        "header",
        {},
        h("h2", {}, detail === undefined ? "Execution" : nameOf(detail)),
        h("div", { class: "commands" }, ...detail === undefined ? [] : renderActions(detail)),
        link(
          "All executions",
          Address.changing({ execution: undefined, function: undefined, "execution-of": undefined })
        )
      ),
      ...detail === undefined ? [Panel.placeholder(resource)] : renderDetail(detail)
    ]
  })
