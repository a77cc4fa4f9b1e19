/** The dashboard's entry point: prompts for the token, then renders the view that the address names.
 *
 * The page is served without authentication, in an isolated origin. See `gateway/admin/Dashboard`. */
import * as Address from "./Address.ts"
import * as Banner from "./Banner.ts"
import * as Checkup from "./Checkup.ts"
import * as Client from "./Client.ts"
import * as Cluster from "./Cluster.ts"
import * as ClusterDiagram from "./ClusterDiagram.ts"
import { link } from "./Controls.ts"
import * as Deployment from "./Deployment.ts"
import { type Child, h, mount } from "./Dom.ts"
import * as Functions from "./Functions.ts"
import * as Jobs from "./Jobs.ts"
import * as Keys from "./Keys.ts"
import * as Kv from "./Kv.ts"
import * as Log from "./Log.ts"
import * as Nodes from "./Nodes.ts"
import * as Panel from "./Panel.ts"
import * as Projects from "./Projects.ts"
import * as Question from "./Question.ts"
import * as Resource from "./Resource.ts"
import * as Schedules from "./Schedules.ts"
import * as Scope from "./Scope.ts"
import * as Session from "./Session.ts"
import * as Timeline from "./Timeline.ts"
import * as Toasts from "./Toasts.ts"
import * as Upgrade from "./Upgrade.ts"
import * as Workflows from "./Workflows.ts"

/** Decorative fish for the login screen. */
const welcome = (["master", "replica", "replica", "worker", "worker", "worker", "worker"] as const).map((
  role,
  at
): ClusterDiagram.DiagramMember => ({ id: String(at), role, release: null, status: "alive" }))

/** Returns the view that replaces the lists, if the address names one. */
const renderDetail = (): Child => {
  const execution = Address.get("execution")
  const namespace = Address.get("namespace")
  if (Address.path() === "/logs") return Log.page()
  if (execution !== undefined) return Timeline.view(execution)
  if (namespace !== undefined) return Keys.view(namespace)

  const isKnown = Address.path() === "/" || Address.app() !== undefined
  return !isKnown && h("p", { class: "trouble" }, "This address does not exist. ", link("Overview", "#/"))
}

const renderLists = (cluster: Cluster.Cluster): ReadonlyArray<Child> => {
  const scope = Scope.read(cluster)
  return scope === undefined ? [] : [
    Scope.view(cluster),
    Functions.view(cluster),
    Projects.view(cluster),
    Workflows.view(scope),
    Schedules.view(scope),
    Jobs.view(scope),
    Kv.view(cluster, scope)
  ]
}

/** The link that last led away from the lists. */
let origin: Element | null = null

const leave = ({ target }: MouseEvent): void => {
  origin = target instanceof Element ? target.closest("a") : null
}

/** A `ref` that also scrolls the link back into view. */
const comeBack = (lists: HTMLElement | null): void => {
  if (lists !== null && origin instanceof HTMLElement) origin.focus()
}

/** The lists stay loaded behind another view, so that Back returns to the same row. */
const renderMain = (cluster: Cluster.Cluster, trouble: string | undefined): Child => {
  const detail = renderDetail()
  return h(
    "main",
    { class: trouble === undefined ? undefined : "stale" },
    Checkup.view(cluster),
    h(
      "div",
      {},
      detail,
      h("div", { hidden: Boolean(detail), ref: detail ? undefined : comeBack, onClick: leave }, ...renderLists(cluster))
    ),
    Nodes.view(cluster)
  )
}

const view = (): ReadonlyArray<Child> => {
  const [loaded, resources] = Resource.track(() => Client.getToken() === "" ? undefined : Cluster.read())
  Session.check(loaded !== undefined, resources.find(({ error }) => error !== undefined)?.error)
  const cluster = Client.getToken() === "" ? undefined : loaded
  const trouble = Panel.describeLag(resources)
  return [
    h(
      "header",
      { class: "top" },
      h("span", { class: "mark" }, ClusterDiagram.fish("master"), "shoal"),
      cluster &&
        h(
          "span",
          { class: trouble === undefined ? "live" : "live lost" },
          trouble === undefined ? `live from ${cluster.status.self}` : "disconnected"
        )
    ),
    cluster === undefined
      ? h("div", { key: "locked", class: "water deep" }, Session.view(trouble), ClusterDiagram.view(welcome, false))
      : h("div", { key: "open", class: "water" }, ...Banner.view(cluster, trouble)),
    cluster && Upgrade.view(cluster),
    cluster && renderMain(cluster, trouble),
    Toasts.view(),
    Question.view(),
    Deployment.renderTarget(cluster && Scope.read(cluster))
  ]
}

const root = document.querySelector("#page")
if (root !== null) {
  Session.start()
  Resource.start()
  Deployment.start()
  mount(root, () => Log.frame(() => Resource.frame(view)))
}
