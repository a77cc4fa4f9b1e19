/** The function list, with the failing, slow and busy functions first. */
import * as ActivityOrder from "../api/ActivityOrder.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, type Element, h } from "./Dom.ts"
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

const figure = (value: string, name: string, kind?: string): Element =>
  h("span", { class: kind === undefined ? "figure" : `figure ${kind}` }, h("b", {}, value), ` ${name}`)

const stats = ({ activity, calls: lifetime }: Item): ReadonlyArray<Child> => {
  if (activity === undefined) return []
  const { abandoned, calls, errors, memoryMb, p50Ms, p99Ms } = activity
  const { coldStarts = 0, evictions = 0 } = lifetime ?? {}
  return [
    figure(Text.amount(calls), calls === 1 ? "call" : "calls"),
    figure(Text.amount(errors), errors === 1 ? "error" : "errors", errors > 0 ? "bad" : "none"),
    figure(p50Ms === null ? "–" : Text.duration(p50Ms), "median"),
    figure(p99Ms === null ? "–" : Text.duration(p99Ms), "p99"),
    figure(memoryMb === null ? "–" : Text.memory(memoryMb), "memory"),
    abandoned > 0 && figure(Text.amount(abandoned), "abandoned", "bad"),
    coldStarts > 0 && figure(Text.amount(coldStarts), coldStarts === 1 ? "cold start" : "cold starts"),
    evictions > 0 && figure(Text.amount(evictions), evictions === 1 ? "eviction" : "evictions")
  ]
}

/** Draws one dot per live node, filled if the function is warm there. */
const renderWarmNodes = ({ options, stopped, warm }: Schemas.Listed, nodes: ReadonlyArray<string>): Element => {
  if (stopped === true || options?.static !== undefined) {
    return h("span", { class: "warmth" }, h("small", {}, stopped === true ? "stopped" : "static"))
  }
  const text = warm.length === 0
    ? "no running instance; the next call will start one"
    : `warm on ${warm.toSorted().join(", ")}`
  return h(
    "span",
    { class: "warmth", title: text },
    h("span", { class: "unseen" }, text),
    ...nodes.length > 8
      ? []
      : nodes.map((node) => h("i", { class: warm.includes(node) ? "warm" : undefined, "aria-hidden": "true" })),
    h("small", { "aria-hidden": "true" }, warm.length === 0 ? "idle" : `on ${warm.length} of ${nodes.length}`)
  )
}

const row = (one: Item, nodes: ReadonlyArray<string>): Element => {
  const { health = "ok" } = one.activity ?? {}
  const isOpen = state.chosen === one.name
  return h(
    "li",
    { key: one.name, class: isOpen ? "open" : undefined },
    h(
      "button",
      {
        class: "function",
        type: "button",
        "aria-expanded": String(isOpen),
        on: { click: () => FunctionPanel.toggle(one.name) }
      },
      h(
        "span",
        { class: "name" },
        one.name,
        health !== "ok" && h("small", { class: `badge ${health}` }, ` ${health}`),
        one.movedOut && h("small", { class: "badge" }, " moved out"),
        one.rollout && h("small", {}, ` ${one.rollout.version.slice(0, 12)} has ${Text.share(one.rollout)}`)
      ),
      renderSparkline(one),
      h("span", { class: "stats" }, ...stats(one)),
      renderWarmNodes(one, nodes)
    ),
    isOpen && FunctionPanel.view(one)
  )
}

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

export const view = ({ members, ranking, status }: Cluster): Element => {
  const nodes = members.filter((one) => one.status === "alive" && one.metadata !== null).map(({ id }) => id).sort()
  const { described, history, query: { filter } } = state
  const { functions } = ranking
  // An address can name an app that is not on this page of the list.
  const linked = described === undefined || functions.some(({ name }) => name === described.name)
    ? []
    : [{ ...described, ...history && { activity: history } }]
  const shown = [...linked, ...functions].filter((each) => ActivityOrder.matches(each, filter))
  return h(
    "section",
    { class: "functions", "aria-labelledby": "functions" },
    h(
      "header",
      {},
      h("h2", { id: "functions" }, "Functions ", status.functions > 0 && h("small", {}, "last 5 min")),
      status.functions > searchThreshold && find,
      status.functions > searchThreshold && order,
      Deployment.renderFilePicker()
    ),
    status.functions === 0
      ? empty()
      : h("ul", {}, ...shown.map((one) => row(one, nodes))),
    status.functions > 0 && ranking.matching === 0 &&
      h("p", { class: "quiet" }, `No function's name contains “${filter}”.`),
    renderPager(ranking)
  )
}
