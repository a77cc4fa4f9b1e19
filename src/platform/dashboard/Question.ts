/** Asks for a confirmation in a modal dialog, which takes the focus and gives it back. */
import { changed, type Child, h } from "./Dom.ts"

export interface Question {
  readonly title: string
  readonly lines: ReadonlyArray<string>
  /** The label of the button that confirms. */
  readonly yes?: string
}

interface Asked extends Question {
  readonly id: number
  readonly resolve: (isYes: boolean) => void
}

/** The first one is shown. */
const waiting: Array<Asked> = []
let lastId = 0

export const ask = (question: Question): Promise<boolean> =>
  new Promise((resolve) => {
    waiting.push({ ...question, id: ++lastId, resolve })
    changed()
  })

const open = (dialog: HTMLDialogElement | null): void => dialog?.showModal()

const onClose = ({ target }: { readonly target: HTMLDialogElement }): void => {
  waiting.shift()?.resolve(target.returnValue === "yes")
  changed()
}

/** The dialog may have opened under the pointer, so the second click of a double click is no answer. */
const choice = (label: string, value: "no" | "yes"): Child =>
  h("button", {
    type: "button",
    class: value === "yes" ? "primary" : "choose",
    autofocus: value === "no",
    onClick: ({ detail, target }: MouseEvent) => detail <= 1 && (target as HTMLElement).closest("dialog")?.close(value)
  }, label)

export const view = (): Child => {
  const [asked] = waiting
  return asked !== undefined && h(
    "dialog",
    { key: asked.id, ref: open, onClose, "aria-labelledby": "question" },
    h("h2", { id: "question" }, asked.title),
    ...asked.lines.map((line) => h("p", {}, line)),
    h("div", { class: "pager" }, choice("Go back", "no"), choice(asked.yes ?? "Confirm", "yes"))
  )
}
