/** The dashboard's entry point: prompts for the token, then renders the cluster from `State`. `Polling` keeps that
 * state up to date.
 *
 * The page is served without authentication, in an isolated origin. See `gateway/admin/Dashboard`. */
import * as Checkup from "./Checkup.ts"
import * as Client from "./Client.ts"
import * as ClusterDiagram from "./ClusterDiagram.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, type Element, h, remark, render } from "./Dom.ts"
import * as FunctionPanel from "./FunctionPanel.ts"
import * as Functions from "./Functions.ts"
import * as Jobs from "./Jobs.ts"
import * as Kv from "./Kv.ts"
import * as Log from "./Log.ts"
import * as Nodes from "./Nodes.ts"
import * as Polling from "./Polling.ts"
import * as Projects from "./Projects.ts"
import * as Scope from "./Scope.ts"
import { changed, type Cluster, onChanged, state } from "./State.ts"
import * as Text from "./Text.ts"
import * as Toasts from "./Toasts.ts"
import * as Upgrade from "./Upgrade.ts"
import * as Workflows from "./Workflows.ts"

/** The call rate, per second, at which the fish start to swim faster. */
const busy = 5

const unlock = (text: string): void => {
  const token = text.trim().replace(/^token:?\s*/i, "")
  if (token === "") return
  Client.setToken(/^[\w-]{1,100}$/.test(token) ? token : "-")
  state.phase = "opening"
  changed()
  void Polling.refresh()
}

/** Renders the login form. The input is not a password field, because browsers would save the token and autofill it
 * into pages served by functions. */
const renderLogin = (): Element =>
  h(
    "form",
    {
      class: "lock",
      autocomplete: "off",
      on: {
        submit: (event: SubmitEvent) => {
          event.preventDefault()
          const input = (event.currentTarget as HTMLFormElement).querySelector("input")
          if (input === null) return
          unlock(input.value)
          input.value = ""
        }
      }
    },
    h("h1", {}, "Welcome to Shoal."),
    h("p", {}, "Run ", h("code", {}, "shoal ui"), " in a terminal, and paste the token it prints, or an access token."),
    h(
      "div",
      {},
      h("input", {
        class: "token",
        type: "text",
        name: "shoal-token",
        "aria-label": "Token",
        placeholder: "Token",
        autocomplete: "off",
        autocapitalize: "off",
        spellcheck: "false",
        autofocus: true
      }),
      h("button", { class: "primary" }, state.phase === "opening" ? "Opening …" : "Open")
    ),
    h("p", { class: "bad", role: "alert" }, state.refusal)
  )

/** Decorative fish for the login screen. */
const welcome = ["master", "replica", "replica", "worker", "worker", "worker", "worker"].map((
  role,
  at
): ClusterDiagram.DiagramMember => ({
  id: String(at),
  role: role as "worker",
  release: null,
  status: "alive"
}))

const renderTotals = ({ ranking: { totals: { abandoned, errors, perSecond } } }: Cluster): Element => {
  const stats = [
    [perSecond < 10 ? perSecond.toFixed(1) : Text.amount(Math.round(perSecond)), "calls per second"],
    [Text.amount(errors), `${errors === 1 ? "error" : "errors"} in 5 min`],
    ...abandoned > 0 ? [[Text.amount(abandoned), "abandoned"]] : []
  ]
  return h(
    "dl",
    { class: "sums" },
    ...stats.map(([value, name]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)))
  )
}

const banner = (): ReadonlyArray<Child> => {
  const { cluster, trouble } = state
  if (cluster === undefined) return [renderLogin(), ClusterDiagram.view(welcome, false)]
  const { members, status } = cluster
  const health = trouble === undefined ? Text.health(members, state.checkup) : { isWell: false, text: "Disconnected." }
  const [current] = status.reigns ?? []
  const { partial, perSecond } = cluster.ranking.totals
  return [
    h(
      "div",
      { class: "words" },
      h("div", { role: "status" }, h("h1", { class: health.isWell ? undefined : "ill" }, health.text)),
      h(
        "p",
        {},
        status.reign === null || status.reign.master === null
          ? "There is currently no master. Calls are still served, but deploys are blocked."
          : current === undefined
          ? `${status.reign.master} is master.`
          : `${Text.reign(current, Date.now())}.`
      ),
      trouble !== undefined &&
        h("p", { class: "trouble", role: "alert" }, `${trouble} Showing the last known state while reconnecting.`),
      status.functions > 0 && renderTotals(cluster),
      status.functions > 0 && partial !== null && remark(`Partial figures: ${partial}.`)
    ),
    ClusterDiagram.view(members, perSecond >= busy, Upgrade.arriving(cluster))
  ]
}

const view = (): ReadonlyArray<Child> => {
  const { cluster, isDropping, phase, trouble } = state
  const isOpen = phase === "open" && cluster !== undefined
  return [
    h(
      "header",
      { class: "top" },
      h("span", { class: "mark" }, ClusterDiagram.fish("master"), "shoal"),
      isOpen &&
        h(
          "span",
          { class: trouble === undefined ? "live" : "live lost" },
          trouble === undefined ? `live from ${cluster.status.self}` : "disconnected"
        )
    ),
    h(
      "div",
      { class: isOpen ? "water" : "water deep" },
      ...isOpen ? banner() : [renderLogin(), ClusterDiagram.view(welcome, false)]
    ),
    isOpen && Upgrade.view(cluster),
    isOpen &&
    h(
      "main",
      { key: "main", class: trouble === undefined ? undefined : "stale" },
      Checkup.view(),
      h(
        "div",
        { key: "lists" },
        Scope.view(cluster.status.functions),
        Functions.view(cluster),
        Projects.view(),
        Workflows.view(),
        Jobs.view(),
        Kv.view()
      ),
      Nodes.view(cluster)
    ),
    Toasts.view(),
    isDropping && h("div", { class: "drop" }, h("strong", {}, "Drop to deploy"))
  ]
}

const root = document.querySelector("#page")
if (root !== null) {
  onChanged(() => {
    render(root, view())
    FunctionPanel.afterRender()
  })
  Deployment.start()
  Log.start()
  FunctionPanel.start()
  Polling.start()
  changed()
}
