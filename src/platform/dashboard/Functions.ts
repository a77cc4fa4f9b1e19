/** The function list, showing call rates, latencies and warm instances. */
import type * as Schemas from "../api/Schemas.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, type Element, h } from "./Dom.ts"
import * as FunctionPanel from "./FunctionPanel.ts"
import * as Polling from "./Polling.ts"
import { type Cluster, maxRates, rates, state } from "./State.ts"
import * as Text from "./Text.ts"

/** The search box appears when there are more functions than this. */
const searchThreshold = 12

/** Draws a sparkline of calls per second. */
const renderSparkline = (name: string): Element => {
  const values = rates.get(name) ?? []
  const top = Math.max(1, ...values)
  const points = values.map((value, at) =>
    `${(100 - (values.length - 1 - at) * 100 / (maxRates - 1)).toFixed(1)},${(23 - value * 21 / top).toFixed(1)}`
  )
  return h(
    "svg",
    { class: "line", viewBox: "0 0 100 24", preserveAspectRatio: "none", "aria-hidden": "true" },
    h("polyline", { points: points.length > 1 ? points.join(" ") : "0,23 100,23" })
  )
}

const figure = (value: string, name: string, kind?: string): Element =>
  h("span", { class: kind === undefined ? "figure" : `figure ${kind}` }, h("b", {}, value), ` ${name}`)

const stats = ({ calls }: Schemas.Listed): ReadonlyArray<Child> => {
  if (calls === undefined) return []
  const { coldStarts = 0, errors, evictions = 0, p50Ms, p99Ms, total } = calls
  return [
    figure(Text.amount(total), total === 1 ? "call" : "calls"),
    figure(Text.amount(errors), errors === 1 ? "error" : "errors", errors > 0 ? "bad" : "none"),
    figure(p50Ms === null ? "–" : Text.duration(p50Ms), "median"),
    figure(p99Ms === null ? "–" : Text.duration(p99Ms), "p99"),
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

const row = (one: Schemas.Listed, nodes: ReadonlyArray<string>): Element => {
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
        one.rollout && h("small", {}, ` ${one.rollout.version.slice(0, 12)} has ${Text.share(one.rollout)}`)
      ),
      renderSparkline(one.name),
      h("span", { class: "stats" }, ...stats(one)),
      renderWarmNodes(one, nodes)
    ),
    isOpen && FunctionPanel.view(one)
  )
}

const find = h("input", {
  class: "find",
  type: "search",
  placeholder: "Find by prefix",
  "aria-label": "Find functions by prefix",
  autocomplete: "off",
  spellcheck: "false",
  on: {
    input: ({ target }: { readonly target: HTMLInputElement }) => {
      state.from = target.value.trim().toLowerCase()
      void Polling.refresh()
    }
  }
})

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

export const view = ({ functions, members, next, status }: Cluster): Element => {
  const nodes = members.filter((one) => one.status === "alive" && one.metadata !== null).map(({ id }) => id).sort()
  const { described } = state
  // An address can name an app that is not on this page of the list.
  const linked = described === undefined || functions.some(({ name }) => name === described.name) ? [] : [described]
  const shown = [...linked, ...functions].filter(({ name }) => name.startsWith(state.from))
  return h(
    "section",
    { class: "functions", "aria-labelledby": "functions" },
    h(
      "header",
      {},
      h("h2", { id: "functions" }, "Functions"),
      status.functions > searchThreshold && find,
      Deployment.renderFilePicker()
    ),
    status.functions === 0
      ? empty()
      : h("ul", {}, ...shown.map((one) => row(one, nodes))),
    status.functions > 0 && shown.length === 0 &&
      h("p", { class: "quiet" }, `No functions start with “${state.from}”.`),
    next !== null && shown.length >= functions.length &&
      h("p", { class: "quiet" }, `Showing the first ${shown.length} of ${Text.amount(status.functions)} functions.`)
  )
}
