/** The project and environment that the page shows. A cluster without projects has no choice, and shows everything. */
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type { Listed } from "../api/ProjectSchemas.ts"
import * as Address from "./Address.ts"
import * as Client from "./Client.ts"
import { type Child, type Element, h } from "./Dom.ts"
import { state as page } from "./State.ts"

/** Stands for the functions that belong to no project. No project has this name. */
const none = "-"
const intervalMs = 10_000

export const state = {
  /** Each project's production, and each of its previews. */
  all: [] as ReadonlyArray<Listed>,
  error: undefined as string | undefined
}

let owners = new Map<string, Listed>()
let last: { readonly at: number; readonly functions: number } | undefined

/** Loads the projects if they are due, or if the cluster has another number of functions. */
export const refresh = async (functions: number): Promise<void> => {
  if (last?.functions === functions && performance.now() < last.at + intervalMs) return
  last = { at: performance.now(), functions }
  try {
    state.all = await Client.fetchJson("GET /system/projects", {})
    owners = new Map(state.all.flatMap((each) => each.functions.map((name) => [name, each] as const)))
    state.error = undefined
  } catch (cause) {
    state.error = Client.messageOf(cause)
  }
}

export const invalidate = (): void => {
  last = undefined
}

/** Production comes first, then the lasting environments, and then the previews. */
const rankOf = ({ isEnvironment, preview }: Listed): number =>
  preview === undefined ? 0 : isEnvironment === true ? 1 : 2

const environmentsOf = (name: string | undefined): ReadonlyArray<Listed> =>
  state.all.filter(({ project }) => project === name).toSorted((a, b) =>
    rankOf(a) - rankOf(b) || (a.preview ?? "").localeCompare(b.preview ?? "", "en", { numeric: true })
  )

/** Returns undefined for the functions without a project. The address of an app needs no project, because it has one. */
export const current = (): Listed | undefined => {
  const name = Address.get("project")
  if (page.chosen !== undefined && (name === undefined || owners.has(page.chosen))) return owners.get(page.chosen)
  if (name === none) return undefined

  const named = environmentsOf(name)
  const first = state.all.find(({ preview }) => preview === undefined) ?? state.all[0]
  return named.find(({ preview }) => preview === Address.get("environment")) ?? named[0] ?? first
}

/** Whether the address names a project or an environment that does not exist, so that `current` is another. */
const isMissing = (): boolean => {
  const name = Address.get("project")
  const shown = current()
  return name !== undefined && name !== none && page.chosen === undefined &&
    (shown?.project !== name || shown.preview !== Address.get("environment"))
}

/** Whether the user has chosen an environment or a preview, even one that has since been removed. */
export const isPreview = (): boolean => current()?.preview !== undefined || Address.get("environment") !== undefined

/** The parameters that select the same functions in the admin API. */
export const query = (): { readonly project?: string; readonly preview?: string | undefined } =>
  state.all.length === 0 ? {} : { project: current()?.project ?? "", preview: current()?.preview }

/** The address that keeps this choice. */
export const address = (): Address.Change =>
  state.all.length === 0 ? {} : { project: current()?.project ?? none, environment: current()?.preview }

/** Whether a function or a namespace is shown. One that no function owns goes by its name. */
export const has = (name: string): boolean => {
  const named = ProjectNames.previewOf(name)
  const owner = owners.get(name) ??
    state.all.find(({ preview, project }) => project === named?.name && preview === named.preview)
  return owner === current()
}

const choose = (project: string, environment?: string): void =>
  Address.go({ path: "/", project, environment, execution: undefined, function: undefined })

/** A browser ignores a later change of `selected`, so each choice gets a new element. */
const select = (
  label: string,
  chosen: string,
  options: ReadonlyArray<readonly [value: string, text: string]>,
  onChange: (value: string) => void
): Element =>
  h(
    "label",
    { key: label },
    h("span", { class: "quiet" }, label),
    h(
      "select",
      {
        key: chosen,
        class: "order",
        on: { change: ({ target }: { readonly target: HTMLSelectElement }) => onChange(target.value) }
      },
      ...options.map(([value, text]) => h("option", { key: value, value, selected: value === chosen }, text))
    )
  )

const labelOf = ({ isEnvironment, preview }: Listed): string =>
  preview === undefined ? "production" : isEnvironment === true ? preview : `${preview} (preview)`

export const view = (functions: number): Child => {
  if (state.all.length === 0) return undefined

  const shown = current()
  const names = [...new Set(state.all.map(({ project }) => project))].map((name) => [name, name] as const)
  const others = [none, `No project (${Math.max(0, functions - owners.size)})`] as const
  const environments = environmentsOf(shown?.project).map((each) => [each.preview ?? "", labelOf(each)] as const)
  return h(
    "nav",
    { key: "scope", class: "scope", "aria-label": "Project and environment" },
    select("Project", shown?.project ?? none, [...names, others], (name) => choose(name)),
    shown !== undefined &&
      select(
        "Environment",
        shown.preview ?? "",
        environments,
        (preview) => choose(shown.project, preview || undefined)
      ),
    isMissing() && h(
      "p",
      { class: "trouble", role: "alert" },
      `${Address.get("environment") ?? Address.get("project")} does not exist, so this page shows another environment.`
    )
  )
}
