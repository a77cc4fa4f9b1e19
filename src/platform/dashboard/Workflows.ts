/** The panel for workflows: their counts, and the executions of one or of a key. It is hidden until a workflow has run. */
import { finalStates, openStates } from "../../sdk/workflow/Execution.ts"
import type * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import * as Address from "./Address.ts"
import { cursorPager, link, offsetPager, pageOf, pageSize, search, tabs } from "./Controls.ts"
import { type Child, h, remark, small } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import type { Scope } from "./Scope.ts"
import { table } from "./Table.ts"
import * as Text from "./Text.ts"
import * as Timeline from "./Timeline.ts"

const states = [...openStates, ...finalStates]

interface Workflow {
  /** Identifies it in the address. */
  readonly id: string
  readonly function: string
  readonly workflow: string
  readonly counts: ReadonlyArray<WorkflowSchemas.Count>
}

const group = (all: ReadonlyArray<WorkflowSchemas.Count>): ReadonlyArray<Workflow> =>
  [...Map.groupBy(all, (each) => `${each.function}/${each.workflow}`)]
    .map(([id, counts]) => ({ id, function: counts[0]?.function ?? "", workflow: counts[0]?.workflow ?? "", counts }))
    .sort((a, b) => a.id.localeCompare(b.id))

const workflowRow = ({ counts, function: name, id, workflow }: Workflow, isChosen: boolean) => {
  const cell = (color: string | undefined, ...states: ReadonlyArray<WorkflowSchemas.State>): ReadonlyArray<Child> => {
    const sum = counts.reduce((sum, { count, state }) => states.includes(state) ? sum + count : sum, 0)
    return [h("span", { class: sum > 0 ? color : undefined }, Text.amount(sum))]
  }
  const href = Address.changing({ workflow: id, "workflow-key": undefined, executions: undefined })
  return [
    id,
    [h("a", { class: "link", href, "aria-current": String(isChosen) }, Text.sanitize(workflow)), small(name)],
    cell(undefined, "running"),
    cell(undefined, "waiting"),
    cell("bad", "failed", "suspended"),
    cell(undefined, "succeeded")
  ] as const
}

const executionRow = (execution: WorkflowSchemas.Execution, scope: Scope) => {
  const { function: name, id, key, problem, since, state, wakeAt, workflow } = execution
  return [
    `${name} ${workflow} ${id}`,
    [
      link(
        Text.printable(key ?? id),
        Address.changing({ ...scope.address, execution: id, function: name, "execution-of": workflow })
      ),
      Address.get("workflow-key") !== undefined && small(`${Text.sanitize(workflow)} in ${name}`),
      problem !== null && h("small", { class: "bad" }, Text.sanitize(problem))
    ],
    [Timeline.renderState(state), small(`since ${Text.moment(Date.parse(since), Date.now())}`)],
    [wakeAt === null ? "" : Text.due(Date.parse(wakeAt) - Date.now())]
  ] as const
}

/** A key is looked up in every workflow and state. */
const renderExecutions = ({ function: name, workflow }: Workflow, scope: Scope): ReadonlyArray<Child> => {
  const key = Address.get("workflow-key")
  const selected = states.find((state) => state === Address.get("workflow-state"))
  const filter = key === undefined ? { function: name, workflow, state: selected && [selected] } : { key }
  const query = { ...filter, limit: pageSize, after: Address.get("executions") }
  const page = Resource.readPage("GET /system/executions", { query })
  return [
    key === undefined && tabs({
      label: "Executions by state",
      items: [[undefined, "all"], ...states.map((state) => [state, state] as const)],
      selected,
      addressOf: (state) => Address.changing({ "workflow-state": state, executions: undefined })
    }),
    page.value === undefined
      ? Panel.placeholder(page)
      : table(["Execution", "State", "Wakes"], page.value.items.map((each) => executionRow(each, scope))) ||
        remark(key === undefined ? "No executions to show." : `No execution has exactly the key “${key}”.`),
    cursorPager("executions", page.value?.next)
  ]
}

export const view = (scope: Scope): Child =>
  Panel.view({ label: "Workflows", class: "jobs workflows" }, () => {
    const counts = Resource.read("GET /system/workflows", {}).value ?? []
    const workflows = group(counts.filter((each) => scope.has(each.function)))
    const chosen = workflows.find(({ id }) => id === Address.get("workflow")) ?? workflows[0]
    const isListed = Address.get("workflow-key") === undefined
    return chosen === undefined ? [] : [
      h("header", {}, h("h2", {}, "Workflows"), search("Find by key", "workflow-key", "executions")),
      table(
        ["Workflow", "Running", "Waiting", "Failed", "Succeeded"],
        pageOf("workflows", workflows).map((each) => workflowRow(each, isListed && each === chosen))
      ),
      offsetPager("workflows", workflows.length),
      h("div", { class: "executions" }, ...renderExecutions(chosen, scope))
    ]
  })
