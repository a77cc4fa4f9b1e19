/** Fetches the workflows' counts, one page of executions, and the execution that the address names. */
import type * as WorkflowSchemas from "../api/WorkflowSchemas.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import * as Scope from "./Scope.ts"
import { changed } from "./State.ts"

export const maxRows = 20
/** A cluster without workflows is asked less often. */
const idleIntervalMs = 10_000

export interface Workflow {
  readonly function: string
  readonly workflow: string
}

interface State {
  counts: ReadonlyArray<WorkflowSchemas.Count>
  filter: {
    readonly workflow?: Workflow | undefined
    readonly state?: WorkflowSchemas.State | undefined
    readonly after?: string | undefined
  }
  /** It belongs to the workflow `of`. */
  page?: {
    readonly of: Workflow
    readonly items: ReadonlyArray<WorkflowSchemas.Execution>
    readonly next: string | undefined
  } | undefined
  /** A string is the reason why it could not be loaded. */
  detail?: WorkflowSchemas.Detail | string | undefined
  error?: string | undefined
}

export const state: State = { counts: [], filter: {} }

let isPolling = false
let dueAt = 0

export const isSame = (a: Workflow, b: Workflow | undefined): boolean =>
  a.function === b?.function && a.workflow === b.workflow

/** The workflow whose executions are listed. */
export const chosen = (): Workflow | undefined => {
  const shown = state.counts.filter((each) => Scope.has(each.function))
  return shown.find((each) => isSame(each, state.filter.workflow)) ?? shown[0]
}

const loadPage = async (of: Workflow, { after, state, workflow }: State["filter"]): Promise<State["page"]> => {
  const query = { function: of.function, workflow: of.workflow, state: state && [state], limit: maxRows }
  const response = await Client.open("GET /system/executions", {
    query: { ...query, after: isSame(of, workflow) ? after : undefined },
    signal: AbortSignal.timeout(10_000)
  })
  const next = response.headers.get("x-shoal-next")
  return { of, items: await response.json(), next: next === null ? undefined : decodeURIComponent(next) }
}

const load = async (): Promise<void> => {
  const { filter } = state
  const { hash } = location
  const counts = await Client.fetchJson("GET /system/workflows", {})
  state.counts = counts.toSorted((a, b) => a.function.localeCompare(b.function) || a.workflow.localeCompare(b.workflow))
  const workflow = chosen()
  state.page = workflow && await loadPage(workflow, filter)

  const id = Address.get("execution")
  const one = { params: { id: id ?? "" }, query: { function: Address.get("function") } }
  state.detail = id === undefined
    ? undefined
    : await Client.fetchJson("GET /system/executions/:id", one).catch(Client.messageOf)
  if (state.filter !== filter || location.hash !== hash) await load()
}

export const refresh = async (): Promise<void> => {
  if (isPolling || (state.counts.length === 0 && performance.now() < dueAt)) return
  isPolling = true
  state.error = await load().then(() => undefined, Client.messageOf)
  dueAt = performance.now() + idleIntervalMs
  isPolling = false
  changed()
}

export const select = (filter: State["filter"]): void => {
  state.filter = { workflow: chosen(), state: state.filter.state, ...filter }
  changed()
  void refresh()
}
