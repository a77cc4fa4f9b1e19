/** The panel for workflows: their counts, and the executions of one. It is hidden until a workflow has run. */
import { finalStates, openStates } from "../../sdk/workflow/Execution.ts"
import type * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import * as Address from "./Address.ts"
import { action, type Child, type Element, h, remark, small } from "./Dom.ts"
import * as Scope from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"
import * as Timeline from "./Timeline.ts"
import { chosen, isSame, select, state } from "./WorkflowPolling.ts"

const maxWorkflows = 50

const workflowRow = (counts: ReadonlyArray<WorkflowSchemas.Count>) => {
  const workflow = { function: counts[0]?.function ?? "", workflow: counts[0]?.workflow ?? "" }
  const cell = (color: string | undefined, ...states: ReadonlyArray<WorkflowSchemas.State>): ReadonlyArray<Child> => {
    const sum = counts.reduce((sum, { count, state }) => states.includes(state) ? sum + count : sum, 0)
    return [h("span", { class: sum > 0 ? color : undefined }, Text.amount(sum))]
  }
  const name = Text.sanitize(workflow.workflow)
  return [
    JSON.stringify(workflow),
    [isSame(workflow, chosen()) ? name : action(name, () => select({ workflow })), small(workflow.function)],
    cell(undefined, "running"),
    cell(undefined, "waiting"),
    cell("bad", "failed", "suspended"),
    cell(undefined, "succeeded")
  ] as const
}

const executionRow = ({ function: name, id, problem, since, state, wakeAt }: WorkflowSchemas.Execution) =>
  [
    id,
    [
      action(Text.sanitize(id), () => Address.go({ ...Scope.address(), execution: id, function: name })),
      problem !== null && h("small", { class: "bad" }, Text.sanitize(problem))
    ],
    [Timeline.renderState(state), small(`since ${Text.moment(Date.parse(since), Date.now())}`)],
    [wakeAt === null ? "" : `in ${Text.age(Date.parse(wakeAt) - Date.now())}`]
  ] as const

const tab = (filter: WorkflowSchemas.State | undefined): Element =>
  h("button", {
    type: "button",
    role: "tab",
    "aria-selected": String(state.filter.state === filter),
    on: { click: () => select({ state: filter }) }
  }, filter ?? "all")

const renderList = (): Element => {
  const { filter, page } = state
  const isLoaded = page !== undefined && isSame(page.of, chosen())
  return h(
    "div",
    { key: "list" },
    h("div", { class: "tabs", role: "tablist" }, ...[undefined, ...openStates, ...finalStates].map(tab)),
    isLoaded && table(["Execution", "State", "Wakes"], page.items.map(executionRow)) ||
      remark(isLoaded ? "No executions to show." : "Loading …"),
    h(
      "div",
      { key: "pages", class: "pager" },
      filter.after !== undefined && action("First executions", () => select({})),
      isLoaded && page.next !== undefined && action("More executions", () => select({ after: page.next }))
    )
  )
}

export const view = (): Child => {
  const counts = state.counts.filter((each) => Scope.has(each.function))
  const workflows = [...Map.groupBy(counts, (each) => `${each.function} ${each.workflow}`).values()]
  const isOpen = Address.get("execution") !== undefined
  return (workflows.length > 0 || isOpen) && h(
    "section",
    { key: "workflows", class: "jobs workflows", "aria-label": "Workflows" },
    h("h2", {}, "Workflows"),
    state.error !== undefined && h("p", { class: "trouble" }, state.error),
    table(["Workflow", "Running", "Waiting", "Failed", "Succeeded"], workflows.slice(0, maxWorkflows).map(workflowRow)),
    workflows.length > maxWorkflows && remark(`Showing ${maxWorkflows} of ${workflows.length}.`),
    isOpen ? Timeline.view() : renderList()
  )
}
