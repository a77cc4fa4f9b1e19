/** The detail panel for the selected function, with Call, Log, Versions and Load tabs. */
import type * as Schemas from "../api/Schemas.ts"
import * as Address from "./Address.ts"
import * as CallForm from "./CallForm.ts"
import * as Client from "./Client.ts"
import { type Element, h, remark } from "./Dom.ts"
import * as History from "./History.ts"
import * as Log from "./Log.ts"
import * as Overview from "./Overview.ts"
import * as Polling from "./Polling.ts"
import * as Scope from "./Scope.ts"
import { changed, state, type Tab } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"

const tabs: ReadonlyArray<readonly [Tab, string]> = [
  ["call", "Call"],
  ["log", "Log"],
  ["versions", "Versions"],
  ["load", "Load"]
]

/** Whether the log is not yet followed and the panel not yet in view, because the address was opened before login. */
let isPending = false

const select = (name: string | undefined, tab: Tab): void => {
  if (name !== state.chosen) {
    CallForm.reset()
    state.described = state.details = state.history = undefined
  }
  Object.assign(state, { chosen: name, tab })
  isPending = state.phase !== "open"
  if (isPending) return
  if (tab === "log" && name !== undefined) Log.follow(name)
  else Log.stop()
  void Polling.describe()
  changed()
}

/** Each app and tab has an address, `#/apps/NAME/TAB`. */
const readAddress = (): void => {
  const [, name, tab] = /^\/apps\/([a-z\d-]{1,63})(?:\/(\w+))?$/.exec(Address.path()) ?? []
  select(name, tabs.find(([each]) => each === tab)?.[0] ?? "call")
}

const navigate = (name: string | undefined, tab: Tab): void =>
  Address.go({ ...Scope.address(), path: name === undefined ? "/" : `/apps/${name}/${tab}` })

export const start = (): void => {
  Address.onChange(readAddress)
  readAddress()
}

export const afterRender = (): void => {
  if (!isPending || state.phase !== "open") return
  readAddress()
  document.querySelector(".functions .open")?.scrollIntoView({ block: "nearest" })
}

const show = (tab: Tab): void => navigate(state.chosen, tab)

/** Expands or collapses a function's panel. */
export const toggle = (name: string): void =>
  state.chosen === name ? navigate(undefined, "call") : navigate(name, state.tab)

const rollBack = async (name: string, version: string): Promise<void> => {
  const short = version.slice(0, 12)
  const id = Toasts.show({ kind: "busy", title: `Starting ${short} …`, lines: [] })
  try {
    await Client.fetchJson("POST /system/functions/:name/rollback", {
      params: { name },
      payload: { version },
      signal: AbortSignal.timeout(timeoutMs)
    })
    Toasts.show({ kind: "good", title: `Rolled ${name} back to ${short}`, lines: [] }, id)
    setTimeout(() => Toasts.dismiss(id), 6000)
  } catch (error) {
    Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] }, id)
  }
  await Promise.all([Polling.refresh(), Polling.describe()])
}

/** The request timeout, which leaves the node enough time to run the startup check. */
const timeoutMs = 60_000

const sendAction = async (name: string, action: "promote" | "abort"): Promise<void> => {
  try {
    await Client.fetchJson("POST /system/functions/:name/rollout", {
      params: { name },
      payload: { action },
      signal: AbortSignal.timeout(timeoutMs)
    })
  } catch (error) {
    Toasts.show({ kind: "bad", title: Client.messageOf(error), lines: [] })
  }
  await Promise.all([Polling.refresh(), Polling.describe()])
}

/** Renders a version's traffic status and available actions. */
const renderStatus = ({ name, rollout, version: live }: Schemas.Listed, version: string): ReadonlyArray<Element> => {
  const short = version.slice(0, 12)
  const link = (label: string, title: string, click: () => void) =>
    h("button", { type: "button", class: "link", "aria-label": title, on: { click } }, label)
  if (version === rollout?.version) {
    return [
      h("em", {}, Text.share(rollout)),
      link("Promote", `Promote version ${short}`, () => void sendAction(name, "promote")),
      link("Abort", `Abort the rollout of version ${short}`, () => void sendAction(name, "abort"))
    ]
  }
  return version === live
    ? [h("em", {}, "live")]
    : [link("Roll back", `Roll back to version ${short}`, () => void rollBack(name, version))]
}

/** Uses one response only. The function list may be older, and would then mark the wrong version as live. */
const versions = (): Element => {
  const { described } = state
  if (described === undefined) return remark("Loading …")
  return h(
    "ol",
    { class: "versions" },
    ...described.versions.map(({ createdAt, env, size, version, warm }) =>
      h(
        "li",
        { key: version },
        h("code", {}, version.slice(0, 12)),
        ...renderStatus(described, version),
        h(
          "span",
          {},
          "deployed ",
          new Date(createdAt).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" })
        ),
        h("span", {}, Text.size(size)),
        env.length > 0 && h("span", {}, `variables: ${env.join(", ")}`),
        warm.length > 0 && h("span", {}, `warm on ${warm.toSorted().join(", ")}`)
      )
    )
  )
}

const load = (): Element => {
  if (state.described === undefined) return remark("Loading …")
  const pools = state.described.load ?? []
  return pools.length === 0 ? remark("No running instances.") : h(
    "ol",
    { class: "versions" },
    ...pools.map(({ inflight, instances, node, queued, queueMs, utilization, version }) =>
      h(
        "li",
        { key: `${node} ${version}` },
        h("em", {}, `on ${node}`),
        h("span", {}, "version ", h("code", {}, version.slice(0, 12))),
        ...[
          `${instances} ${instances === 1 ? "instance" : "instances"}`,
          `${Math.round(utilization * 100)}% load`,
          `${inflight} in flight`,
          `${queued} queued`,
          `${queueMs.toFixed(1)} ms queue time`
        ].map((text) => h("span", {}, text))
      )
    )
  )
}

/** Switches tabs with the arrow keys, following the ARIA tabs pattern. */
const move = (event: KeyboardEvent): void => {
  const step = event.key === "ArrowRight" ? 1 : event.key === "ArrowLeft" ? tabs.length - 1 : 0
  if (step === 0) return
  const at = (tabs.findIndex(([tab]) => tab === state.tab) + step) % tabs.length
  show(tabs[at]?.[0] ?? "call")
  const list = event.currentTarget as HTMLElement
  requestAnimationFrame(() => list.querySelector<HTMLElement>("[aria-selected=true]")?.focus())
}

export const view = (one: Schemas.Listed): Element =>
  h(
    "div",
    { class: "panel" },
    History.view(state.history, state.described),
    Overview.view(one),
    h(
      "div",
      { key: "tabs", class: "tabs", role: "tablist", "aria-label": one.name, on: { keydown: move } },
      ...tabs.map(([tab, name]) =>
        h("button", {
          type: "button",
          role: "tab",
          id: `tab-${tab}`,
          "aria-selected": String(state.tab === tab),
          "aria-controls": "shown",
          tabindex: state.tab === tab ? "0" : "-1",
          on: { click: () => show(tab) }
        }, name)
      )
    ),
    h(
      "div",
      { key: state.tab, id: "shown", role: "tabpanel", "aria-labelledby": `tab-${state.tab}` },
      state.tab === "call"
        ? CallForm.view(one)
        : state.tab === "log"
        ? Log.view()
        : state.tab === "load"
        ? load()
        : versions()
    )
  )
