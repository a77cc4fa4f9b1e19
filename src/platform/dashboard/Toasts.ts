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
  const all = [...others, { ...notice, id }]
  state.notices = all.slice(-maxNotices)
  for (const { choice } of all.slice(0, -maxNotices)) choice?.answer(false)
  changed()
  return id
}

export const dismiss = (id: number): void => {
  state.notices = state.notices.filter((notice) => notice.id !== id)
  changed()
}

/** Shows a question until the user answers it. If newer toasts push it out, the answer is no. */
export const ask = (question: Pick<Notice, "title" | "lines">, label: string): Promise<boolean> =>
  new Promise((resolve) => {
    const answer = (isYes: boolean): void => {
      dismiss(id)
      resolve(isYes)
    }
    const id = show({ ...question, kind: "question", choice: { label, answer } })
  })

const renderChoice = ({ answer, label }: NonNullable<Notice["choice"]>): Element =>
  h(
    "div",
    { class: "pager" },
    h("button", { type: "button", class: "primary", on: { click: () => answer(true) } }, label),
    h("button", { type: "button", on: { click: () => answer(false) } }, "Cancel")
  )

export const view = (): Element =>
  h(
    "div",
    { class: "notices", role: "status" },
    ...state.notices.map(({ choice, id, kind, lines, title }) =>
      h(
        "div",
        { key: String(id), class: `notice ${kind}` },
        h("strong", {}, title),
        lines.length > 0 && h("pre", {}, lines.join("\n")),
        choice !== undefined && renderChoice(choice),
        kind === "bad" && h("button", { type: "button", "aria-label": "Close", on: { click: () => dismiss(id) } }, "×")
      )
    )
  )
