/** The orders in which functions can be listed. Every order but `name` puts the highest figures first. PURE. */
import type { Figures } from "./ActivitySchemas.ts"

export const keys = ["name", "health", "calls", "errors", "abandoned", "latency", "memory"] as const
export type Key = typeof keys[number]

export const isKey = (text: string): text is Key => keys.some((key) => key === text)

export interface Item {
  readonly name: string
  readonly options?: { readonly project?: { readonly name: string } } | undefined
  readonly activity?: Figures & { readonly health: string } | undefined
}

/** A function this slow is listed before the busy ones, even if it always was. */
const noticeableMs = 1000

const severities: Readonly<Record<string, number>> = { failing: 4, degraded: 3, slow: 2 }

const figuresOf = (key: Key, { activity }: Item): ReadonlyArray<number> => {
  if (key === "name" || activity === undefined) return []
  const { calls, health, memoryMb, p50Ms } = activity
  const severity = severities[health] ?? Number((p50Ms ?? 0) >= noticeableMs)
  if (key === "health") return [severity, calls]
  return [key === "latency" ? p50Ms ?? 0 : key === "memory" ? memoryMb ?? 0 : activity[key]]
}

/** Whether the filter is part of the name, or names the function's project or problem. */
export const matches = ({ activity, name, options }: Item, filter: string): boolean =>
  name.includes(filter) || filter === options?.project?.name || (filter === activity?.health && filter !== "ok")

export const sort = <A extends Item>(items: ReadonlyArray<A>, key: Key): ReadonlyArray<A> =>
  items.map((item) => ({ item, figures: figuresOf(key, item) })).sort((a, b) =>
    (b.figures[0] ?? 0) - (a.figures[0] ?? 0) || (b.figures[1] ?? 0) - (a.figures[1] ?? 0) ||
    (a.item.name < b.item.name ? -1 : 1)
  ).map(({ item }) => item)
