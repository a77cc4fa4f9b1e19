/** Keeps the most frequent reasons, paths and errors of a version's failures. They are ranked separately, because only
 * the node that ran a call knows its error. PURE.
 *
 * Invariants: M5 (the number of causes and their length are bounded). */
import type * as Work from "./Work.ts"

export const fields = ["reason", "path", "error"] as const
export type Field = typeof fields[number]
export type Kind = "call" | Work.Kind

export interface Cause {
  readonly kind: string
  readonly field: string
  /** Has its secrets masked. */
  readonly text: string
  /** The number of occurrences, in which older ones count for less. */
  readonly weight: number
  /** The time of the latest occurrence. */
  readonly at: number
}

export const maxCauses = 48
const maxPerField = 3
const halfLifeMs = 60_000
/** A cause that is this much older than the latest of its kind belongs to an earlier fault. */
const relatedMs = 90_000

const rank = (causes: ReadonlyArray<Cause>): ReadonlyArray<Cause> => {
  const weigh = ({ at, weight }: Cause, time: number): number => weight * 2 ** ((at - time) / halfLifeMs)
  const add = (a: Cause, b: Cause): Cause => a.at > b.at ? add(b, a) : { ...b, weight: b.weight + weigh(a, b.at) }
  return Array.from(Map.groupBy(causes, ({ text }) => text).values(), (same) => same.reduce(add))
    .sort((a, b) => weigh(b, a.at) - a.weight).slice(0, maxPerField)
}

/** Lists the causes of each kind and field with the most frequent first. */
export const merge = (a: ReadonlyArray<Cause> = [], b: ReadonlyArray<Cause> = []): ReadonlyArray<Cause> => {
  const newestFirst = [...a, ...b].sort((x, y) => y.at - x.at)
  return [...Map.groupBy(newestFirst, ({ kind }) => kind).values()].flatMap((same) => {
    const related = same.filter(({ at }) => (same[0]?.at ?? at) - at <= relatedMs)
    return [...Map.groupBy(related, ({ field }) => field).values()].flatMap(rank)
  }).slice(0, maxCauses)
}

/** Returns a clause to append to a message, or an empty string. */
export const describe = (merged: ReadonlyArray<Cause> | undefined, kind: Kind): string => {
  const parts = fields.flatMap((field) => {
    const top = merged?.find((each) => each.kind === kind && each.field === field)
    return top === undefined ? [] : `${field}: ${top.text}`
  })
  return parts.length === 0 ? "" : `; ${parts.join(", ")}`
}

const cut = (text: string, length: number): string =>
  (text.length > length ? `${text.slice(0, length).replace(/\p{Cs}$/u, "")}...` : text).toWellFormed()
    .replace(/[\p{Cc}\p{Bidi_Control}]/gu, " ")

/** Reduces a masked error to its first line, without the credentials and queries of any URLs. */
export const summarizeError = (text: string): string => {
  // A message may begin with a line break, unlike a stack frame.
  const [line = ""] = text.trimStart().replace(/^(\w+:)[ \t]*\n\s*(?!\s|at )/, "$1 ").split("\n", 1)
  return cut(line.replace(/:\/\/\S+/g, (url) => url.replace(/^:\/\/.*@/, "://").replace(/\?.*/, "")), 160)
}

const isIdentifier = (segment: string): boolean =>
  /^\d+$|@|%40/.test(segment) || (segment.length >= 16 && /\d/.test(segment)) || segment.length >= 32

/** Hides the segments of a masked path that look like IDs, tokens or email addresses. */
export const summarizePath = (path: string): string =>
  cut(path.split("/", 40).map((segment) => isIdentifier(segment) ? "*" : segment).join("/"), 80)
