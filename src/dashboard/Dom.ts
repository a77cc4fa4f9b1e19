/** Elements from descriptions: what has not changed on the page stays, with its focus and what was typed.
 *
 * Boundary: texts become text nodes and values attributes, never markup, so a name or an output cannot do anything. Values of fields
 * are the user's: they are given once, and read where they are needed. */

export type Child = Element | string | undefined | false

/** An element as it should be. */
export interface Element {
  readonly tag: string
  readonly props: Props
  readonly children: ReadonlyArray<Child>
}

export interface Props {
  /** Finds an element again among its siblings, when others come and go. */
  readonly key?: string
  readonly class?: string | undefined
  /** Custom properties, by names that begin with `--`. */
  readonly style?: Readonly<Record<string, string>>
  readonly on?: Readonly<Record<string, (event: never) => void>>
  /** Called once, with the new element. */
  readonly made?: (element: never) => void
  readonly [attribute: string]: unknown
}

const svg = new Set(["svg", "path", "circle", "g", "polyline"])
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

/** Makes the children of an element as described. */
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
