/** The node table and the history of master changes. */
import type * as Schemas from "../api/Schemas.ts"
import * as Action from "./Action.ts"
import * as Client from "./Client.ts"
import type { Cluster } from "./Cluster.ts"
import { type Element, h, small } from "./Dom.ts"
import { head } from "./Table.ts"
import * as Text from "./Text.ts"

/** Membership only: a node that is alive may still fail a check. */
const states = { alive: "alive", suspect: "not responding", dead: "failed", left: "left" }
const order = (a: Schemas.Member, b: Schemas.Member): number => a.id.localeCompare(b.id, "en", { numeric: true })

const forget = (name: string): Action.Action => ({
  subject: `node ${name}`,
  label: "Forget",
  title: `Forget ${name}`,
  question: () => ({
    title: `Forget ${name}?`,
    lines: ["Do this only if the node is gone for good. The cluster stops waiting for any data that only it has."]
  }),
  run: () => Client.send("POST /system/forget", { payload: { name } }).then(() => `Forgot ${name}`)
})

const row = (member: Schemas.Member, self: string, now: number): Element => {
  const { id, release, role, startedAt, status } = member
  const isActive = status === "alive" || status === "suspect"
  return h(
    "tr",
    { key: id, class: status },
    h("th", { scope: "row" }, h("i", { class: "dot" }), id, id === self && small(" this node")),
    h("td", { class: role === "master" ? "master" : undefined }, isActive ? role ?? "member" : "–"),
    h("td", {}, states[status]),
    h("td", {}, release ?? "–"),
    h(
      "td",
      { class: "number" },
      isActive ? Text.age(now - startedAt) : status === "dead" ? Action.button(forget(id)) : "–"
    )
  )
}

export const view = ({ members, status }: Cluster): Element => {
  const now = Date.now()
  const { reigns = [] } = status
  return h(
    "section",
    { class: "nodes", "aria-labelledby": "nodes" },
    h("h2", { id: "nodes" }, "Nodes"),
    h(
      "table",
      {},
      head(["Name", "Role", "Status", "Release", "Up"]),
      h("tbody", {}, ...members.toSorted(order).map((member) => row(member, status.self, now)))
    ),
    reigns.length > 0 && h(
      "details",
      {},
      h("summary", {}, "Master history"),
      h("ol", {}, ...reigns.map((one) => h("li", { key: String(one.epoch) }, Text.describeMasterChange(one, now))))
    )
  )
}
