/** The function table, with the failing, slow and busy functions first. */
import * as ActivityOrder from "../api/ActivityOrder.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, type Element, h, remark, small } from "./Dom.ts"
import * as FunctionPanel from "./FunctionPanel.ts"
import * as Polling from "./Polling.ts"
import { type Cluster, state } from "./State.ts"
import * as Text from "./Text.ts"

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

/** Renders a function's row, and its panel if it is open. The button's clicks bubble up to the row. */
const renderFunction = (one: Item): Element => {
  const { health = "ok" } = one.activity ?? {}
  const isOpen = state.chosen === one.name
  return h(
    "tbody",
    { key: one.name, class: isOpen ? "open" : undefined },
    h(
      "tr",
      { class: "row", on: { click: () => FunctionPanel.toggle(one.name) } },
      h(
        "th",
        { scope: "row" },
        h(
          "button",
          { class: "function", type: "button", "aria-expanded": String(isOpen) },
          one.name,
          health !== "ok" && h("small", { class: `badge ${health}` }, ` ${health}`),
          one.movedOut && h("small", { class: "badge" }, " moved out"),
          one.rollout && small(` ${one.rollout.version.slice(0, 12)} has ${Text.share(one.rollout)}`)
        )
      ),
      ...columns.map(({ kind, render }) => h("td", { class: kind }, render(one)))
    ),
    isOpen && h("tr", {}, h("td", { colspan: `${columns.length + 1}` }, FunctionPanel.view(one)))
  )
}

const headings = h(
  "thead",
  {},
  h(
    "tr",
    {},
    h("th", { scope: "col" }, "Name"),
    ...columns.map(({ heading, kind }) => h("th", { scope: "col", class: kind }, heading))
  )
)

const find = h("input", {
  class: "find",
  type: "search",
  placeholder: "Find by name",
  "aria-label": "Find functions by name",
  autocomplete: "off",
  spellcheck: "false",
  on: {
    input: ({ target }: { readonly target: HTMLInputElement }) =>
      Polling.select({ filter: target.value.trim().toLowerCase() })
  }
})

const order = h("select", {
  class: "order",
  "aria-label": "Sort functions",
  on: {
    change: ({ target: { value } }: { readonly target: HTMLSelectElement }) =>
      ActivityOrder.isKey(value) && Polling.select({ sort: value })
  }
}, ...ActivityOrder.keys.map((key) => h("option", { value: key, selected: key === state.query.sort }, `By ${key}`)))

const renderPager = ({ functions, matching }: Schemas.Ranking): Child => {
  const { offset } = state.query
  const link = (label: string, to: number) =>
    h(
      "button",
      { key: label, type: "button", class: "link", on: { click: () => Polling.select({ offset: to }) } },
      label
    )
  return (offset > 0 || matching > Polling.pageSize) && h(
    "nav",
    { class: "pager", "aria-label": "Pages of functions" },
    h(
      "span",
      { class: "quiet" },
      `${Math.min(matching, offset + 1)} to ${Math.min(matching, offset + functions.length)} of ${matching}`
    ),
    offset > 0 && link("Previous", Math.max(0, offset - Polling.pageSize)),
    offset + Polling.pageSize < matching && link("Next", offset + Polling.pageSize)
  )
}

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
    h(
      "button",
      { type: "button", class: "primary", on: { click: () => void Deployment.deployExample() } },
      "Deploy hello"
    )
  )

export const view = ({ ranking, status }: Cluster): Element => {
  const { described, history, query: { filter } } = state
  const { functions } = ranking
  // An address can name an app that is not on this page of the list.
  const linked = described === undefined || functions.some(({ name }) => name === described.name)
    ? []
    : [{ ...described, ...history && { activity: history } }]
  const shown = [...linked, ...functions].filter((each) => ActivityOrder.matches(each, filter))
  return h(
    "section",
    { key: "functions", class: "functions", "aria-labelledby": "functions" },
    h(
      "header",
      {},
      h("h2", { id: "functions" }, "Functions ", status.functions > 0 && small("last 5 min")),
      status.functions > searchThreshold && find,
      status.functions > searchThreshold && order,
      Deployment.renderFilePicker()
    ),
    status.functions === 0
      ? empty()
      : h("table", {}, headings, ...shown.map(renderFunction)),
    status.functions > 0 && ranking.matching === 0 &&
      remark(filter === "" ? "There are no functions here." : `No function's name contains “${filter}”.`),
    renderPager(ranking)
  )
}
