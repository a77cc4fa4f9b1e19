/** Renders the page with Preact, and keeps the keyboard focus across renders. A view is a plain function of the address
 * and the `Resource`s that it reads.
 *
 * Strings become text nodes or attribute values and are never parsed as HTML, so untrusted text cannot inject
 * markup. */
import * as Preact from "preact"
import * as Text from "./Text.ts"

export type Element = Preact.VNode
export type Child = Element | string | undefined | false

/** Preact's own signature returns a type for each set of attributes, which no list of elements could hold. */
export const h: (tag: string, props: Readonly<Record<string, unknown>>, ...children: ReadonlyArray<Child>) => Element =
  (tag, props, ...children) => Preact.createElement<{}>(tag, props, ...children)

let draw = (): void => {}
let isDue = false

/** Schedules a render. Browsers suspend animation frames in hidden tabs, which avoids needless work. */
export const changed = (): void => {
  if (isDue) return
  isDue = true
  requestAnimationFrame(() => {
    isDue = false
    draw()
  })
}

const ancestorsOf = (element: globalThis.Element | null): ReadonlyArray<HTMLElement> =>
  element instanceof HTMLElement && element !== document.body ? [element, ...ancestorsOf(element.parentElement)] : []

/** If the focused element has gone, its nearest remaining ancestor takes over, so that Tab continues from there. */
const keepFocus = (render: () => void): void => {
  const before = ancestorsOf(document.activeElement)
  render()
  const heir = before.find((element) => element.isConnected)
  if (heir === undefined || document.activeElement !== document.body) return

  if (heir.tabIndex < 0) heir.tabIndex = -1
  heir.focus({ preventScroll: true })
}

export const mount = (root: globalThis.Element, view: () => ReadonlyArray<Child>): void => {
  root.replaceChildren()
  draw = () => keepFocus(() => Preact.render(view(), root))
  changed()
}

/** A `ref` that focuses an element when it first appears. Use it only where the user's own action leads. */
export const arrive = (element: HTMLElement | null): void => element?.focus()

/** A paragraph of secondary text. */
export const remark = (...children: ReadonlyArray<Child>): Element => h("p", { class: "quiet" }, ...children)

export const small = (...children: ReadonlyArray<Child>): Element => h("small", {}, ...children)

/** Formats the parts of a message that are in backticks as code. */
export const withCode = (text: string): ReadonlyArray<Child> =>
  Text.sanitize(text).split("`").map((part, at) => at % 2 === 1 ? h("code", {}, part) : part)
