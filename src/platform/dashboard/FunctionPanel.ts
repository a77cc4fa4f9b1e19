/** The detail panel for the open function, with Call, Log, Versions and Load tabs. */
import type * as Schemas from "../api/Schemas.ts"
import * as Action from "./Action.ts"
import * as Address from "./Address.ts"
import * as CallForm from "./CallForm.ts"
import * as Client from "./Client.ts"
import { tabs } from "./Controls.ts"
import { type Child, type Element, h, remark } from "./Dom.ts"
import * as History from "./History.ts"
import * as Log from "./Log.ts"
import * as Overview from "./Overview.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

const shorten = (version: string): string => version.slice(0, 12)

const rollBack = (name: string, version: string): Action.Action => ({
  subject: `function ${name}`,
  label: "Roll back",
  title: `Roll back to version ${shorten(version)}`,
  run: async () => {
    await Client.send("POST /system/functions/:name/rollback", { params: { name }, payload: { version } })
    return `Rolled ${name} back to ${shorten(version)}`
  }
})

const steer = (name: string, action: "abort" | "promote"): Promise<unknown> =>
  Client.send("POST /system/functions/:name/rollout", { params: { name }, payload: { action } })

const promote = (name: string, version: string): Action.Action => ({
  subject: `function ${name}`,
  label: "Promote",
  title: `Promote version ${shorten(version)}`,
  run: () => steer(name, "promote").then(() => `Promoted ${shorten(version)} of ${name}`)
})

const abort = (name: string, version: string): Action.Action => ({
  subject: `function ${name}`,
  label: "Abort",
  title: `Abort the rollout of version ${shorten(version)}`,
  question: () => ({
    title: `Abort the rollout of ${name}?`,
    lines: [`${shorten(version)} gets no more calls. To roll it out again, you have to deploy it again.`]
  }),
  run: () => steer(name, "abort").then(() => `Aborted the rollout of ${name}`)
})

/** Renders a version's traffic status and available actions. */
const renderStatus = ({ name, rollout, version: live }: Schemas.Listed, version: string): ReadonlyArray<Element> => {
  if (version === rollout?.version) {
    return [
      h("em", {}, Text.share(rollout)),
      Action.button(promote(name, version)),
      Action.button(abort(name, version))
    ]
  }
  return [version === live ? h("em", {}, "live") : Action.button(rollBack(name, version))]
}

const renderVersions = (described: Schemas.Described): Element =>
  h(
    "ol",
    { class: "versions" },
    ...described.versions.toSorted((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt)).map((
      { createdAt, env, size, version, warm }
    ) =>
      h(
        "li",
        { key: version },
        h("code", {}, shorten(version)),
        h("span", { class: "commands" }, ...renderStatus(described, version)),
        h(
          "span",
          {},
          "deployed ",
          new Date(createdAt).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" })
        ),
        h("span", {}, Text.size(size)),
        env.length > 0 && h("span", {}, `variables: ${env.join(", ")}`),
        warm.length > 0 && h("span", {}, `warm on ${warm.toSorted().join(", ")}`)
      )
    )
  )

const renderLoad = ({ load: pools = [] }: Schemas.Described): Element =>
  pools.length === 0 ? remark("No running instances.") : h(
    "ol",
    { class: "versions" },
    ...pools.map(({ inflight, instances, node, queued, queueMs, utilization, version }) =>
      h(
        "li",
        { key: `${node} ${version}` },
        h("em", {}, `on ${node}`),
        h("span", {}, "version ", h("code", {}, shorten(version))),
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

const calling = { id: "call", label: "Call", render: CallForm.view }
const pages: ReadonlyArray<typeof calling> = [
  calling,
  { id: "log", label: "Log", render: ({ name }) => Log.view(name) },
  { id: "versions", label: "Versions", render: renderVersions },
  { id: "load", label: "Load", render: renderLoad }
]

export const describe = (name: string): Resource.Resource<Schemas.Described> =>
  Resource.read("GET /system/functions/:name", { params: { name } })

export const readHistory = (name: string) => Resource.read("GET /system/functions/:name/activity", { params: { name } })

export const view = (name: string): Child =>
  Panel.view({ label: name, class: "panel" }, () => {
    const described = describe(name)
    const { value: history } = readHistory(name)
    if (described.value === undefined) return [Panel.placeholder(described)]

    const page = pages.find(({ id }) => id === Address.app()?.tab) ?? calling
    return [
      History.view(history, described.value),
      Overview.view(described.value),
      tabs({
        label: name,
        items: pages.map(({ id, label }) => [id, label] as const),
        selected: page.id,
        addressOf: (tab) => Address.changing({ path: `/apps/${name}/${tab}` })
      }),
      h("div", { key: page.id, role: "tabpanel", "aria-label": page.label }, page.render(described.value))
    ]
  })
