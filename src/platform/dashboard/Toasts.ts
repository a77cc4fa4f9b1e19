/** Toast notifications for progress, success and errors.
 *
 * Invariants: M5 (at most `maxNotices` are shown). */
import { link } from "./Controls.ts"
import { changed, type Element, h } from "./Dom.ts"

const maxNotices = 4
/** How long a success stays, for its title and for each of its lines. */
const readingMs = 6000

export interface Message {
  readonly title: string
  readonly lines?: ReadonlyArray<string>
  readonly link?: readonly [label: string, address: string]
}

type Kind = "bad" | "busy" | "good"

let notices: ReadonlyArray<Message & { readonly id: number; readonly kind: Kind }> = []
let lastId = 0

const dismiss = (id: number): void => {
  notices = notices.filter((notice) => notice.id !== id)
  changed()
}

/** Shows a toast and returns its ID. Pass an existing ID to replace that toast. An error stays until it is closed. */
export const show = (kind: Kind, message: Message, id = ++lastId): number => {
  dismiss(id)
  notices = [...notices, { ...message, id, kind }].slice(-maxNotices)
  if (kind === "good") setTimeout(() => dismiss(id), readingMs * (1 + (message.lines?.length ?? 0)))
  return id
}

export const view = (): Element =>
  h(
    "div",
    { class: "notices", role: "status" },
    ...notices.map(({ id, kind, lines = [], link: target, title }) =>
      h(
        "div",
        { key: id, class: `notice ${kind}` },
        h("strong", {}, title),
        lines.length > 0 && h("pre", {}, lines.join("\n")),
        target !== undefined && h("p", {}, link(...target)),
        kind !== "busy" && h("button", { type: "button", "aria-label": "Close", onClick: () => dismiss(id) }, "×")
      )
    )
  )
