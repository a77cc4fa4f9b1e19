/** Draws the cluster as a shoal of fish led by the master. Screen readers get the same information from `Nodes`. */
import type * as Schemas from "../api/Schemas.ts"
import * as DiagramLayout from "./DiagramLayout.ts"
import { type Element, h, small } from "./Dom.ts"

const body = "M61 15C52 4 31 2 15 13.5v3C31 28 52 26 61 15Z"
const tail = "M17 15 2.5 4.5C6.5 11 6.5 19 2.5 25.5Z"
const fin = "M40 6.2C35 1 30 .5 26 1.5 28 3.5 29 5.6 29.500 7.6Z"

export const fish = (name: string): Element =>
  h(
    "svg",
    { class: `fish ${name}`, viewBox: "0 0 64 30", "aria-hidden": "true" },
    h("path", { class: "tail", d: tail }),
    h("path", { d: fin }),
    h("path", { d: body }),
    h("circle", { class: "eye", cx: "52", cy: "12.4", r: "1.7" })
  )

const percent = (share: number): string => `${(share * 100).toFixed(2)}%`

export type DiagramMember = Pick<Schemas.Member, "id" | "role" | "status" | "release">

/** Draws the diagram. During an upgrade, `arriving` is the target version, and the nodes that run it are
 * highlighted. */
export const view = (members: ReadonlyArray<DiagramMember>, isBusy: boolean, arriving?: string): Element => {
  const byId = new Map(members.map((member) => [member.id, member]))
  return h(
    "div",
    { class: isBusy ? "pond busy" : "pond", "aria-hidden": "true" },
    ...DiagramLayout.of(members).map(({ id, room, scale, x, y }) => {
      const { release, role, status } = byId.get(id) ?? { release: null, role: null, status: "alive" }
      const isNew = arriving !== undefined && release === arriving
      return h(
        "div",
        {
          key: id,
          class: `swims ${status}${isNew ? " new" : ""}`,
          title: `${id}: ${status === "alive" ? role ?? "member" : status}`,
          style: {
            "--x": percent(x),
            "--y": percent(y),
            "--scale": scale.toFixed(3),
            "--room": room.toFixed(3),
            "--late": `${(-x * y * 9).toFixed(2)}s`
          }
        },
        fish(status === "alive" ? role ?? "member" : ""),
        scale > 0.62 && h("span", {}, id, isNew && small(` ${release}`))
      )
    })
  )
}
