/** A section of the page, which says so if any of its data is not current. */
import * as Client from "./Client.ts"
import { arrive, type Child, type Element, h, withCode } from "./Dom.ts"
import * as Resource from "./Resource.ts"
import * as Text from "./Text.ts"

/** A token that is limited to some functions sees only what is in its scope, and a view explains what is missing. */
const isFault = ({ error }: Resource.Resource<unknown>): boolean =>
  error !== undefined && error.status !== 404 && !Client.isOutOfScope(error)

/** Returns undefined if all the resources are current. */
export const describeLag = (resources: ReadonlyArray<Resource.Resource<unknown>>): string | undefined => {
  const behind = resources.filter((each) => each.isLate || isFault(each))
  const cause = behind.find(isFault)?.error?.message
  const times = behind.filter(({ value }) => value !== undefined).map(({ loadedAt }) => loadedAt)
  const parts = [
    ...cause === undefined ? [] : [Text.sentence(cause)],
    ...times.length === 0 ? [] : [`Showing the last known state, from ${Text.moment(Math.min(...times), Date.now())}.`]
  ]
  return parts.length === 0 ? undefined : parts.join(" ")
}

interface Options {
  readonly label: string
  readonly class: string
  /** Makes the panel a view of its own, which takes the focus when one with a new key opens. */
  readonly key?: string
}

/** A panel without content is hidden, unless its data has never loaded. */
export const view = ({ key, label, ...rest }: Options, render: () => ReadonlyArray<Child>): Child => {
  const [children, resources] = Resource.track(render)
  const lag = describeLag(resources)
  const isEmpty = !children.some(Boolean)
  const isUnknown = resources.some((each) => each.value === undefined && isFault(each))
  return (!isEmpty || isUnknown) && h(
    "section",
    {
      class: lag === undefined ? rest.class : `${rest.class} outdated`,
      "aria-label": label,
      "aria-busy": String(resources.some(({ isReplaced }) => isReplaced)),
      ...key !== undefined && { key, tabIndex: -1, ref: arrive }
    },
    isEmpty && h("h2", {}, label),
    lag !== undefined && h("p", { class: "trouble lag", role: "status" }, ...withCode(lag)),
    ...children
  )
}

/** Stands in for a value that is missing. The panel itself reports any other error. */
export const placeholder = ({ error }: Resource.Resource<unknown>): Element | false =>
  error === undefined
    ? h("p", { class: "quiet" }, "Loading …")
    : (error.status === 404 || Client.isOutOfScope(error)) &&
      h("p", { class: "trouble", role: "alert" }, ...withCode(Text.sentence(error.message)))
