/** The project and environment that the page shows. A cluster without projects has no choice, and shows everything. */
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type { Listed } from "../api/ProjectSchemas.ts"
import * as Address from "./Address.ts"
import type { Cluster } from "./Cluster.ts"
import { type Child, type Element, h } from "./Dom.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"

/** Stands for the functions that belong to no project. No project has this name. */
const none = "-"

export interface Scope {
  /** Each project's production, and each of its previews. */
  readonly all: ReadonlyArray<Listed>
  /** Undefined for the functions without a project. */
  readonly current: Listed | undefined
  /** The parameters that select the same functions in the admin API. */
  readonly query: { readonly project?: string; readonly preview?: string | undefined }
  /** The parameters of an address that keeps this choice. */
  readonly address: Address.Change
  /** Whether a function or a namespace is shown. One that no function owns goes by its name. */
  readonly has: (name: string) => boolean
}

/** Production comes first, then the lasting environments, and then the previews. */
const rankOf = ({ isEnvironment, preview }: Listed): number =>
  preview === undefined ? 0 : isEnvironment === true ? 1 : 2

const environmentsOf = (all: ReadonlyArray<Listed>, name: string | undefined): ReadonlyArray<Listed> =>
  all.filter(({ project }) => project === name).toSorted((a, b) =>
    rankOf(a) - rankOf(b) || (a.preview ?? "").localeCompare(b.preview ?? "", "en", { numeric: true })
  )

/** The address of an app needs no project, because it has one. */
const choose = (all: ReadonlyArray<Listed>, owners: ReadonlyMap<string, Listed>): Listed | undefined => {
  const name = Address.get("project")
  const app = Address.app()?.name
  if (app !== undefined && (name === undefined || owners.has(app))) return owners.get(app)
  if (name === none) return undefined

  const named = environmentsOf(all, name)
  const first = all.find(({ preview }) => preview === undefined) ?? all[0]
  return named.find(({ preview }) => preview === Address.get("environment")) ?? named[0] ?? first
}

/** Returns undefined until the projects have loaded or failed to. */
export const read = ({ status }: Cluster): Scope | undefined => {
  const options = { intervalMs: 4000, revision: String(status.functions) }
  const { error, value } = Resource.read("GET /system/projects", {}, options)
  if (value === undefined && error === undefined) return undefined

  const all = value ?? []
  const owners = new Map(all.flatMap((each) => each.functions.map((name) => [name, each] as const)))
  const current = choose(all, owners)
  const ownerOf = (name: string): Listed | undefined => {
    const named = ProjectNames.previewOf(name)
    return owners.get(name) ?? all.find(({ preview, project }) => project === named?.name && preview === named.preview)
  }
  return {
    all,
    current,
    query: all.length === 0 ? {} : { project: current?.project ?? "", preview: current?.preview },
    address: all.length === 0 ? {} : { project: current?.project ?? none, environment: current?.preview },
    has: (name) => ownerOf(name) === current
  }
}

/** Whether the address names a project or an environment that does not exist, so that `current` is another. */
const isMissing = ({ current }: Scope): boolean => {
  const name = Address.get("project")
  return name !== undefined && name !== none && Address.app() === undefined &&
    (current?.project !== name || current.preview !== Address.get("environment"))
}

const select = (
  label: string,
  value: string,
  options: ReadonlyArray<readonly [value: string, text: string]>,
  toChange: (value: string) => Address.Change
): Element => {
  const onChange = ({ target }: { readonly target: HTMLSelectElement }): void =>
    Address.go(Address.of({ path: "/", ...toChange(target.value) }))
  return h(
    "label",
    {},
    h("span", { class: "quiet" }, label),
    h("select", { class: "order", value, onChange }, ...options.map(([value, text]) => h("option", { value }, text)))
  )
}

const labelOf = ({ isEnvironment, preview }: Listed): string =>
  preview === undefined ? "production" : isEnvironment === true ? preview : `${preview} (preview)`

const renderChoice = (scope: Scope, functions: number): ReadonlyArray<Child> => {
  const { all, current } = scope
  const owned = all.reduce((sum, each) => sum + each.functions.length, 0)
  const names = [...new Set(all.map(({ project }) => project))].map((name) => [name, name] as const)
  const others = [none, `No project (${Math.max(0, functions - owned)})`] as const
  const environments = environmentsOf(all, current?.project).map((each) => [each.preview ?? "", labelOf(each)] as const)
  return [
    select("Project", current?.project ?? none, [...names, others], (project) => ({ project })),
    current !== undefined && select(
      "Environment",
      current.preview ?? "",
      environments,
      (preview) => ({ project: current.project, environment: preview || undefined })
    ),
    isMissing(scope) && h(
      "p",
      { class: "trouble", role: "alert" },
      `${Address.get("environment") ?? Address.get("project")} does not exist, so this page shows another environment.`
    )
  ]
}

export const view = (cluster: Cluster): Child =>
  Panel.view({ label: "Project and environment", class: "scope" }, () => {
    const scope = read(cluster)
    return scope === undefined || scope.all.length === 0 ? [] : renderChoice(scope, cluster.status.functions)
  })
