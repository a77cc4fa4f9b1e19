/** A minimal virtual DOM that updates elements in place, preserving focus and user input.
 *
 * Strings become text nodes or attribute values and are never parsed as HTML, so untrusted text cannot inject
 * markup. */

export type Child = Element | string | undefined | false

/** A virtual element. */
export interface Element {
  readonly tag: string
  readonly props: Props
  readonly children: ReadonlyArray<Child>
}

export interface Props {
  /** Identifies an element among its siblings across renders. */
  readonly key?: string
  readonly class?: string | undefined
  /** CSS custom properties, including the `--` prefix. */
  readonly style?: Readonly<Record<string, string>>
  readonly on?: Readonly<Record<string, (event: never) => void>>
  /** Called once when the DOM element is created. */
  readonly made?: (element: never) => void
  readonly [attribute: string]: unknown
}

const svg = new Set(["svg", "path", "circle", "g", "polyline", "rect", "title"])
const special = new Set(["key", "style", "on", "made"])

export const h = (tag: string, props: Props = {}, ...children: ReadonlyArray<Child>): Element => ({
  tag,
  props,
  children
})

const shown = new WeakMap<Node, Props>()

const create = ({ props, tag }: Element): HTMLElement | SVGElement => {
  const element = svg.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag) as SVGElement
    : document.createElement(tag)
  shown.set(element, {})
  props.made?.(element as never)
  return element
}

const update = (element: HTMLElement | SVGElement, { children, props }: Element): void => {
  const before = shown.get(element) ?? {}
  for (const name of new Set([...Object.keys(before), ...Object.keys(props)])) {
    if (special.has(name) || before[name] === props[name]) continue
    const value = props[name]
    if (typeof value === "string" || value === true) element.setAttribute(name, value === true ? "" : value)
    else element.removeAttribute(name)
  }
  for (const [name, value] of Object.entries(props.style ?? {})) {
    if (before.style?.[name] !== value) element.style.setProperty(name, value)
  }
  for (const [name, listener] of Object.entries(props.on ?? {})) Object.assign(element, { [`on${name}`]: listener })
  shown.set(element, props)
  if (props.made === undefined) render(element, children)
}

/** Updates the DOM under `parent` to match `children`. */
export const render = (parent: globalThis.Element, children: ReadonlyArray<Child>): void => {
  const keyed = new Map<string, ChildNode>()
  for (const node of parent.childNodes) {
    const key = shown.get(node)?.key
    if (key !== undefined) keyed.set(key, node)
  }
  let at = parent.firstChild
  for (const child of children) {
    if (child === undefined || child === false) continue
    if (typeof child === "string") {
      if (at?.nodeType === 3) {
        if (at.nodeValue !== child) at.nodeValue = child
        at = at.nextSibling
      } else parent.insertBefore(document.createTextNode(child), at)
      continue
    }
    const { key } = child.props
    const found = key === undefined ? at : keyed.get(key)
    const fits = found !== null && found !== undefined && shown.get(found)?.key === key &&
      found.nodeName.toLowerCase() === child.tag
    const element = fits ? found as HTMLElement : create(child)
    if (element === at) at = at.nextSibling
    else parent.insertBefore(element, at)
    update(element, child)
  }
  while (at !== null) {
    const next = at.nextSibling
    at.remove()
    at = next
  }
}

/** A paragraph of secondary text. */
export const remark = (...children: ReadonlyArray<Child>): Element => h("p", { class: "quiet" }, ...children)

export const small = (...children: ReadonlyArray<Child>): Element => h("small", {}, ...children)

/** A button that looks like a link. */
export const action = (label: string, click: () => void): Element =>
  h("button", { key: label, type: "button", class: "link", on: { click } }, label)
