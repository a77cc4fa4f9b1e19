/** The page's address after the `#`, which is the only record of what the page shows. */
import { changed } from "./Dom.ts"

export type Parameter =
  | "call"
  | "environment"
  | "execution"
  | "execution-of"
  | "executions"
  | "find"
  | "function"
  | "functions"
  | "job-function"
  | "job-state"
  | "jobs"
  | "key"
  | "keys"
  | "namespace"
  | "namespace-name"
  | "namespaces"
  | "prefix"
  | "project"
  | "queues"
  | "revisions"
  | "schedules"
  | "search"
  | "sort"
  | "workflow"
  | "workflow-key"
  | "workflow-state"
  | "workflows"

export interface Change extends Partial<Record<Parameter, string | undefined>> {
  readonly path?: string
}

export const path = (): string => location.hash.slice(1).split("?")[0] || "/"

const parameters = (): URLSearchParams => new URLSearchParams(/\?(.*)/s.exec(location.hash)?.[1] ?? "")

export const get = (name: Parameter): string | undefined => parameters().get(name) ?? undefined

const format = ({ path: next = path(), ...change }: Change, all: URLSearchParams): string => {
  for (const [name, value] of Object.entries(change)) {
    if (value === undefined) all.delete(name)
    else all.set(name, value)
  }
  return `#${next}${all.size > 0 ? `?${all}` : ""}`
}

/** Returns the current address with a change, which removes the parameters that are undefined. */
export const changing = (change: Change): string => format(change, parameters())

/** Returns an address that keeps none of the current parameters. */
export const of = (whole: Change): string => format(whole, new URLSearchParams())

export const go = (address: string): void => {
  location.hash = address
  changed()
}

/** Changes the address without a new entry in the browser's history, as typing should. */
export const replace = (change: Change): void => {
  history.replaceState(history.state, "", changing(change))
  changed()
}

/** Returns the function whose panel is open, from `#/apps/NAME/TAB`. */
export const app = (): { readonly name: string; readonly tab: string | undefined } | undefined => {
  const [, name, tab] = /^\/apps\/([^/]+)(?:\/(\w+))?$/.exec(path()) ?? []
  return name === undefined ? undefined : { name, tab }
}
