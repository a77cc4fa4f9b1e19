/** One workflow execution: its steps, their logs, and its cancellation. */
import { isFinal } from "../../sdk/workflow/Execution.ts"
import type * as Endpoints from "../api/Endpoints.ts"
import type * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import * as Address from "./Address.ts"
import { withCode } from "./Checkup.ts"
import * as Client from "./Client.ts"
import * as Details from "./Details.ts"
import { action, type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Log from "./Log.ts"
import { changed } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"
import { refresh, state } from "./WorkflowPolling.ts"

const maxLogLines = 200

const colors: Partial<Record<WorkflowSchemas.State, string>> = { succeeded: "good", failed: "bad", suspended: "bad" }

/** The logs that are open, below the step with this key. A string is the reason why they could not be loaded. */
let logs: { readonly key: string; lines?: ReadonlyArray<Endpoints.Line<"GET /system/logs">> | string } | undefined
/** The execution whose cancellation awaits its confirmation. */
let cancelling: string | undefined

export const renderState = (name: WorkflowSchemas.State): Element => h("span", { class: colors[name] }, name)

const toggleLogs = async (key: string, name: string, call: string): Promise<void> => {
  const own: typeof logs = logs?.key === key ? undefined : { key }
  logs = own
  changed()
  if (own !== undefined) {
    own.lines = await Details.readLog({ function: name, call, tail: maxLogLines }).catch(Client.messageOf)
  }
  changed()
}

const renderLogs = (key: string, name: string, call: string | null): ReadonlyArray<Child> => {
  const lines = logs?.key === key ? logs.lines ?? "Loading …" : undefined
  return [
    call !== null && action(lines === undefined ? "Logs" : "Hide logs", () => void toggleLogs(key, name, call)),
    typeof lines === "string" && remark(lines),
    typeof lines === "object" &&
    (lines.length === 0
      ? remark("Its call logged nothing, or the lines have expired.")
      : h("div", { class: "log" }, Log.renderLines(lines)))
  ]
}

const describeTime = ({ at, kind, until }: WorkflowSchemas.Step): string => {
  if (until === null) return kind === "child" ? "started" : "received"
  const ms = Date.parse(until) - Date.parse(at)
  return kind === "timer" ? `waits ${Text.age(ms)}` : `took ${ms < 60_000 ? Text.duration(ms) : Text.age(ms)}`
}

const renderStep = (detail: WorkflowSchemas.Detail, step: WorkflowSchemas.Step): Element => {
  const { at, attempt, callId, error, kind, name } = step
  const key = JSON.stringify([detail.id, kind, name, attempt, at])
  return h(
    "li",
    { class: error === null ? undefined : "failed" },
    h("time", { datetime: at, title: at }, Text.moment(Date.parse(at), Date.now())),
    h(
      "div",
      {},
      h("b", {}, Text.sanitize(name)),
      h(
        "span",
        { class: "quiet" },
        `${kind}, ${describeTime(step)}${(attempt ?? 1) > 1 ? `, attempt ${attempt}` : ""}`
      ),
      error !== null && h("span", { class: "bad" }, Text.sanitize(error)),
      ...renderLogs(key, detail.function, callId)
    )
  )
}

const askToCancel = (id: string | undefined): void => {
  cancelling = id
  changed()
}

const post = async (
  verb: "cancel" | "resume" | "retry",
  { function: name, id }: WorkflowSchemas.Detail
): Promise<void> => {
  const one = { params: { id }, query: { function: name } }
  askToCancel(undefined)
  const sent = verb === "cancel"
    ? Client.fetchJson("POST /system/executions/:id/cancel", { ...one, payload: {} })
    : Client.fetchJson(`POST /system/executions/:id/${verb}`, one)
  await sent.catch((error: unknown) => Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] }))
  await refresh()
}

const renderActions = (detail: WorkflowSchemas.Detail): ReadonlyArray<Child> => {
  if (detail.state === "failed") return [action("Retry", () => void post("retry", detail))]
  if (isFinal(detail.state)) return []
  if (detail.isInterrupted) return [h("span", { class: "trouble" }, "It is being cancelled.")]
  return cancelling === detail.id
    ? [
      h("span", { class: "trouble" }, "This runs its compensations."),
      action("Confirm cancellation", () => void post("cancel", detail)),
      action("Keep it", () => askToCancel(undefined))
    ]
    : [
      detail.state === "suspended" && action("Resume", () => void post("resume", detail)),
      action("Cancel execution", () => askToCancel(detail.id))
    ]
}

const renderDetail = (detail: WorkflowSchemas.Detail): ReadonlyArray<Child> => {
  const { attempts, awaits, callId, error, id, omitted, problem, since, steps, wakeAt, workflow } = detail
  return [
    h("p", {}, h("strong", {}, Text.sanitize(workflow)), " ", h("code", {}, Text.sanitize(id))),
    h(
      "p",
      {},
      renderState(detail.state),
      ` since ${Text.moment(Date.parse(since), Date.now())}`,
      error !== null && `: ${Text.sanitize(error)}`
    ),
    problem !== null && h("p", { class: "bad" }, `After ${attempts} attempts: `, ...withCode(problem)),
    problem !== null && h("div", {}, ...renderLogs(id, detail.function, callId)),
    omitted > 0 && remark(`${omitted} earlier steps are not shown.`),
    h("ol", { key: id, class: "timeline", "aria-label": "Steps" }, ...steps.map((step) => renderStep(detail, step))),
    awaits.length > 0 && h(
      "p",
      {},
      `It waits for ${Text.sanitize(awaits.join(", "))}.`,
      wakeAt !== null && small(`Its next timer fires in ${Text.age(Date.parse(wakeAt) - Date.now())}.`)
    )
  ]
}

export const view = (): Element => {
  const { detail } = state
  const isLoaded = typeof detail === "object" && detail.id === Address.get("execution")
  return h(
    "div",
    { key: "execution", class: "execution" },
    h(
      "div",
      { class: "pager" },
      action("All executions", () => Address.go({ execution: undefined, function: undefined })),
      ...isLoaded ? renderActions(detail) : []
    ),
    ...isLoaded ? renderDetail(detail) : [remark(...withCode(typeof detail === "string" ? detail : "Loading …"))]
  )
}
