/** The top of the page: the cluster's health, its master, its totals and its diagram. */
import type * as Schemas from "../api/Schemas.ts"
import * as Checkup from "./Checkup.ts"
import type { Cluster } from "./Cluster.ts"
import * as ClusterDiagram from "./ClusterDiagram.ts"
import { type Child, type Element, h, remark } from "./Dom.ts"
import * as Functions from "./Functions.ts"
import * as Panel from "./Panel.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"
import * as Upgrade from "./Upgrade.ts"

/** The call rate, per second, at which the fish start to swim faster. */
const busy = 5

const renderTotals = ({ abandoned, errors, perSecond }: Schemas.Ranking["totals"]): Element => {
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

const describeMaster = ({ reign, reigns: [current] = [] }: Schemas.Status): string => {
  if (reign === null || reign.master === null) {
    return "There is currently no master. Calls are still served, but deploys are blocked."
  }
  return current === undefined ? `${reign.master} is master.` : `${Text.reign(current, Date.now())}.`
}

/** `trouble` says why the cluster's state is not current. */
export const view = (cluster: Cluster, trouble: string | undefined): ReadonlyArray<Child> => {
  const { members, status } = cluster
  const checked = Text.health(members, Checkup.read(cluster))
  const health = trouble === undefined ? checked : { isWell: false, text: "Disconnected." }

  const [ranking, resources] = Resource.track(() => Functions.read(cluster)?.value)
  const isCurrent = status.functions > 0 && Panel.describeLag(resources) === undefined
  const totals = isCurrent ? ranking?.totals : undefined
  return [
    h(
      "div",
      { class: "words" },
      h("div", { role: "status" }, h("h1", { class: health.isWell ? undefined : "ill" }, health.text)),
      h("p", {}, describeMaster(status)),
      trouble !== undefined && h("p", { class: "trouble", role: "alert" }, trouble),
      totals !== undefined && renderTotals(totals),
      typeof totals?.partial === "string" && remark(`Partial figures: ${totals.partial}.`)
    ),
    ClusterDiagram.view(members, (totals?.perSecond ?? 0) >= busy, Upgrade.arriving(cluster))
  ]
}
