/** The page's address after the `#`: the path of an app, and parameters for the project and the open execution. */
export type Parameter = "environment" | "execution" | "function" | "project"

export interface Change extends Partial<Record<Parameter, string | undefined>> {
  readonly path?: string
}

const listeners: Array<() => void> = []

export const path = (): string => location.hash.slice(1).split("?")[0] ?? ""

const parameters = (): URLSearchParams => new URLSearchParams(/\?(.*)/s.exec(location.hash)?.[1] ?? "")

export const get = (name: Parameter): string | undefined => parameters().get(name) ?? undefined

/** Calls `listener` after each change, whether by `go`, a link or the browser's history. */
export const onChange = (listener: () => void): void => {
  listeners.push(listener)
  addEventListener("popstate", listener)
}

/** Keeps the parts that `change` lacks, and removes those that are undefined. */
export const go = ({ path: next = path() || "/", ...change }: Change): void => {
  const all = parameters()
  for (const [name, value] of Object.entries(change)) {
    if (value === undefined) all.delete(name)
    else all.set(name, value)
  }
  history.pushState(null, "", `#${next}${all.size > 0 ? `?${all}` : ""}`)
  for (const listener of listeners) listener()
}
