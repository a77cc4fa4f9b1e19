/** Toast notifications for progress, success and errors.
 *
 * Invariants: M5 (at most `maxNotices` are shown). */
import { type Element, h } from "./Dom.ts"
import { changed, type Notice, state } from "./State.ts"

const maxNotices = 4

let lastId = 0

/** Shows a toast and returns its ID. Pass an existing ID to replace that toast. */
export const show = (notice: Omit<Notice, "id">, id = ++lastId): number => {
  const others = state.notices.filter((other) => other.id !== id)
  state.notices = [...others, { ...notice, id }].slice(-maxNotices)
  changed()
  return id
}

export const dismiss = (id: number): void => {
  state.notices = state.notices.filter((notice) => notice.id !== id)
  changed()
}

export const view = (): Element =>
  h(
    "div",
    { class: "notices", role: "status" },
    ...state.notices.map(({ id, kind, lines, title }) =>
      h(
        "div",
        { key: String(id), class: `notice ${kind}` },
        h("strong", {}, title),
        lines.length > 0 && h("pre", {}, lines.join("\n")),
        kind === "bad" && h("button", { type: "button", "aria-label": "Close", on: { click: () => dismiss(id) } }, "×")
      )
    )
  )
