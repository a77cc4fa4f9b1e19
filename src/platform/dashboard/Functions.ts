/** The function table, with the failing, slow and busy functions first. */
import * as ActivityOrder from "../api/ActivityOrder.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as Address from "./Address.ts"
import type { Cluster } from "./Cluster.ts"
import { link, offsetOf, offsetPager, search } from "./Controls.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, type Element, h, remark, small } from "./Dom.ts"
import * as FunctionPanel from "./FunctionPanel.ts"
import * as Log from "./Log.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Scope from "./Scope.ts"
import * as Text from "./Text.ts"

const pageSize = 50
/** The search box and the sort order appear when there are more functions than this. */
const searchThreshold = 12

const trendMinutes = 30

type Item = Schemas.Listed & { readonly trend?: ReadonlyArray<number> }

/** Draws a sparkline of calls per minute. */
const renderSparkline = ({ trend: values = [] }: Item): Element => {
  const top = Math.max(1, ...values)
  const points = values.map((value, at) =>
    `${(100 - (values.length - 1 - at) * 100 / (trendMinutes - 1)).toFixed(1)},${(23 - value * 21 / top).toFixed(1)}`
  )
  return h(
    "svg",
    { class: "line", viewBox: "0 0 100 24", preserveAspectRatio: "none", "aria-hidden": "true" },
    h("polyline", { points: points.length > 1 ? points.join(" ") : "0,23 100,23" })
  )
}

/** Narrow screens hide the `minor` columns. */
interface Column {
  readonly heading: string
  readonly kind?: "minor"
  readonly render: (one: Item) => Child
}

const optional = (value: number | null | undefined, format: (value: number) => string): string =>
  typeof value === "number" ? format(value) : "–"

const failures = (count: number | undefined): Element =>
  h("span", { class: count ? "bad" : "quiet" }, optional(count, Text.amount))

const renderStarts = ({ calls }: Item): string =>
  optional(calls?.coldStarts, Text.amount) + (calls?.evictions ? ` (${Text.amount(calls.evictions)} evicted)` : "")

const renderWarmNodes = ({ options, stopped, warm }: Item): Child => {
  if (stopped === true) return "stopped"
  if (options?.static !== undefined) return "static"
  if (warm.length === 0) return h("span", { class: "quiet", title: "The next call will start an instance" }, "idle")
  return h("span", { title: warm.toSorted().join(", ") }, `${warm.length} node${warm.length === 1 ? "" : "s"}`)
}

const columns: ReadonlyArray<Column> = [
  { heading: `${trendMinutes} min`, kind: "minor", render: renderSparkline },
  { heading: "Calls", render: ({ activity }) => optional(activity?.calls, Text.amount) },
  { heading: "Errors", render: ({ activity }) => failures(activity?.errors) },
  { heading: "Abandoned", kind: "minor", render: ({ activity }) => failures(activity?.abandoned) },
  { heading: "Median", kind: "minor", render: ({ activity }) => optional(activity?.p50Ms, Text.duration) },
  { heading: "p99", render: ({ activity }) => optional(activity?.p99Ms, Text.duration) },
  { heading: "Memory", kind: "minor", render: ({ activity }) => optional(activity?.memoryMb, Text.memory) },
  { heading: "Cold starts", kind: "minor", render: renderStarts },
  { heading: "Warm on", kind: "minor", render: renderWarmNodes }
]

const filterOf = (): string => Address.get("find")?.trim().toLowerCase() ?? ""

const sortOf = (): ActivityOrder.Key => ActivityOrder.keys.find((key) => key === Address.get("sort")) ?? "health"

/** Returns undefined until the scope is known. A search covers every project. */
export const read = (cluster: Cluster): Resource.Resource<Schemas.Ranking> | undefined => {
  const scope = Scope.read(cluster)
  const filter = filterOf()
  const query = { filter, sort: sortOf(), offset: offsetOf("functions"), limit: pageSize }
  return scope &&
    Resource.read("GET /system/activity", { query: { ...query, ...filter === "" && scope.query } }, { slot: "ranking" })
}

/** Brings a function that an address has opened into view. */
const reveal = (row: HTMLElement | null): void => row?.scrollIntoView({ block: "nearest" })

/** Renders a function's row, and its panel if it is open. The button's clicks bubble up to the row. */
const renderFunction = (one: Item, scope: Scope.Scope): Element => {
  const { health = "ok" } = one.activity ?? {}
  const { name, tab = "call" } = Address.app() ?? {}
  const isOpen = name === one.name
  const isOwn = scope.has(one.name)
  const owner = isOwn ? scope.address : { project: undefined, environment: undefined }
  const path = isOpen ? "/" : `/apps/${one.name}/${tab}`
  return h(
    "tbody",
    { key: one.name, class: isOpen ? "open" : undefined },
    h(
      "tr",
      {
        class: "row",
        ref: isOpen ? reveal : undefined,
        onClick: () => Address.go(Address.changing({ ...owner, path, search: undefined, call: undefined }))
      },
      h(
        "th",
        { scope: "row" },
        h(
          "button",
          { class: "function", type: "button", "aria-expanded": String(isOpen) },
          one.name,
          !isOwn && small(` in ${one.options?.project?.name ?? "no project"}`),
          health !== "ok" && h("small", { class: `badge ${health}` }, ` ${health}`),
          one.movedOut && h("small", { class: "badge" }, " moved out"),
          one.rollout && small(` ${one.rollout.version.slice(0, 12)} has ${Text.share(one.rollout)}`)
        )
      ),
      ...columns.map(({ kind, render }) => h("td", { class: kind }, render(one)))
    ),
    isOpen && h("tr", {}, h("td", { colSpan: columns.length + 1 }, FunctionPanel.view(one.name)))
  )
}

const renderHeadings = (): Element =>
  h(
    "thead",
    {},
    h(
      "tr",
      {},
      h("th", { scope: "col" }, "Name"),
      ...columns.map(({ heading, kind }) => h("th", { scope: "col", class: kind }, heading))
    )
  )

const renderOrder = (): Element =>
  h("select", {
    class: "order",
    "aria-label": "Sort functions",
    value: sortOf(),
    onChange: ({ target }: { readonly target: HTMLSelectElement }) =>
      Address.go(Address.changing({ sort: target.value, functions: undefined }))
  }, ...ActivityOrder.keys.map((value) => h("option", { value }, `By ${value}`)))

const empty = (): Element =>
  h(
    "div",
    { class: "empty" },
    h(
      "p",
      {},
      h("strong", {}, "No functions yet."),
      " Drop a .js or .ts file anywhere on this page, or start with this example:"
    ),
    h("pre", {}, Deployment.example),
    Deployment.renderExampleButton()
  )

/** The order of the latest render, and the choices that it was for. */
let held: { readonly key: string; readonly names: ReadonlyArray<string> } | undefined

/** Keeps the rows in place while one is open, so that its form does not move under the pointer. */
const holdOrder = (functions: ReadonlyArray<Item>, isSettled: boolean): ReadonlyArray<Item> => {
  const key = JSON.stringify([filterOf(), sortOf(), offsetOf("functions")])
  const names = held?.key === key && Address.app() !== undefined ? held.names : []
  const place = ({ name }: Item): number => names.includes(name) ? names.indexOf(name) : names.length
  const sorted = functions.toSorted((a, b) => place(a) - place(b))
  if (isSettled) held = { key, names: sorted.map(({ name }) => name) }
  return sorted
}

const renderList = (ranking: Resource.Resource<Schemas.Ranking>, scope: Scope.Scope): ReadonlyArray<Child> => {
  if (ranking.value === undefined) return [Panel.placeholder(ranking)]
  const { functions, matching } = ranking.value

  // An address can name an app that is not on this page of the list.
  const open = Address.app()?.name
  const isLinked = open !== undefined && !functions.some(({ name }) => name === open)
  const described = isLinked ? FunctionPanel.describe(open).value : undefined
  const activity = described && FunctionPanel.readHistory(described.name).value
  const linked = described === undefined ? [] : [{ ...described, ...activity && { activity } }]

  const rows = [...linked, ...holdOrder(functions, !ranking.isReplaced)].map((each) => renderFunction(each, scope))
  const filter = filterOf()
  return [
    h("table", {}, renderHeadings(), ...rows),
    matching === 0 && !ranking.isReplaced &&
    remark(filter === "" ? "There are no functions here." : `No function's name contains “${filter}”.`),
    offsetPager("functions", matching, pageSize)
  ]
}

const renderMissing = (name: string): Child => {
  const { error } = FunctionPanel.describe(name)
  const text = error?.status === 404 ? `The function ${name} does not exist.` : error?.message
  return error !== undefined && error.status >= 400 && error.status < 500 &&
    h("p", { class: "trouble", role: "alert" }, text)
}

export const view = (cluster: Cluster): Child =>
  Panel.view({ label: "Functions", class: "functions" }, () => {
    const scope = Scope.read(cluster)
    const ranking = read(cluster)
    if (scope === undefined || ranking === undefined) return []

    const { functions: count } = cluster.status
    const open = Address.app()?.name
    const isSearchable = count > searchThreshold || scope.all.length > 0 || filterOf() !== ""
    return [
      h(
        "header",
        {},
        h("h2", {}, "Functions ", count > 0 && small("last 5 min")),
        isSearchable && search("Find by name", "find", "functions"),
        count > searchThreshold && renderOrder(),
        count > 0 && link("Logs", Log.addressOf(undefined)),
        Deployment.renderFilePicker()
      ),
      open !== undefined && renderMissing(open),
      ...count === 0 ? [empty()] : renderList(ranking, scope)
    ]
  })
