/** Links, search boxes, tabs and pagers. Each keeps its state in the address. */
import * as Address from "./Address.ts"
import { type Child, type Element, h } from "./Dom.ts"

export const pageSize = 20

export const link = (label: string, href: string): Element => h("a", { class: "link", href }, label)

/** `resets` names the position in the list, which a new search makes meaningless. */
export const search = (label: string, name: Address.Parameter, resets?: Address.Parameter): Element =>
  h("input", {
    class: "find",
    type: "search",
    placeholder: label,
    "aria-label": label,
    autocomplete: "off",
    spellcheck: false,
    value: Address.get(name) ?? "",
    onInput: ({ target }: { readonly target: HTMLInputElement }) =>
      Address.replace({ [name]: target.value || undefined, ...resets && { [resets]: undefined } })
  })

interface Tabs<A> {
  readonly label: string
  readonly items: ReadonlyArray<readonly [value: A, text: string]>
  readonly selected: A
  readonly addressOf: (value: A) => string
}

/** Switches tabs with the arrow keys, following the ARIA tabs pattern. */
const move = ({ currentTarget, key, target }: KeyboardEvent): void => {
  const all = [...(currentTarget as HTMLElement).querySelectorAll("button")]
  const step = { ArrowRight: 1, ArrowLeft: -1 }[key]
  if (step === undefined) return

  const next = all.at((all.findIndex((tab) => tab === target) + step) % all.length)
  next?.focus()
  next?.click()
}

export const tabs = <A>({ addressOf, items, label, selected }: Tabs<A>): Element =>
  h(
    "div",
    { class: "tabs", role: "tablist", "aria-label": label, onKeyDown: move },
    ...items.map(([value, text]) =>
      h("button", {
        type: "button",
        role: "tab",
        "aria-selected": String(value === selected),
        tabIndex: value === selected ? 0 : -1,
        onClick: () => Address.go(addressOf(value))
      }, text)
    )
  )

/** Pages through a list that the node continues after a cursor. */
export const cursorPager = (name: Address.Parameter, next: string | undefined): Child =>
  (Address.get(name) !== undefined || next !== undefined) && h(
    "nav",
    { class: "pager", "aria-label": `Pages of ${name}` },
    Address.get(name) !== undefined && link(`First ${name}`, Address.changing({ [name]: undefined })),
    next !== undefined && link(`More ${name}`, Address.changing({ [name]: next }))
  )

export const offsetOf = (name: Address.Parameter): number => Number(/^\d{1,9}$/.exec(Address.get(name) ?? "") ?? 0)

/** Pages through a list whose length is known. */
export const offsetPager = (name: Address.Parameter, total: number, size = pageSize): Child => {
  const offset = offsetOf(name)
  const to = (next: number): string => Address.changing({ [name]: next > 0 ? String(next) : undefined })
  const range = offset < total ? `${offset + 1} to ${Math.min(total, offset + size)} of ${total}` : `${total} in all`
  return (offset > 0 || total > size) && h(
    "nav",
    { class: "pager", "aria-label": `Pages of ${name}` },
    h("span", { class: "quiet" }, range),
    offset > 0 && link("Previous", to(Math.min(offset, total) - size)),
    offset + size < total && link("Next", to(offset + size))
  )
}

/** Returns the part of a list that its `offsetPager` has selected. */
export const pageOf = <A>(name: Address.Parameter, items: ReadonlyArray<A>): ReadonlyArray<A> =>
  items.slice(offsetOf(name), offsetOf(name) + pageSize)
