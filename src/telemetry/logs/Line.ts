/** One line of the log of a cluster, and which lines a reader wants. PURE.
 *
 * Boundary: text stays as it was written, control characters included; whoever shows it cleans it. */
import * as Schema from "effect/Schema"

/** From the least to the most severe. */
export const levels = ["trace", "debug", "info", "warn", "error"] as const
export const Level = Schema.Literals(levels)
export type Level = typeof Level.Type

/** A line as nodes keep it and send it to each other. */
export const Line = Schema.Struct({
  /** the node that wrote it, which run of its process, and which of its lines it is */
  node: Schema.String,
  run: Schema.Finite,
  seq: Schema.Finite,
  /** milliseconds since the epoch, by the clock of that node */
  at: Schema.Finite,
  level: Level,
  /** missing for what the node says of itself */
  function: Schema.optionalKey(Schema.String),
  version: Schema.optionalKey(Schema.String),
  callId: Schema.optionalKey(Schema.String),
  text: Schema.String,
  /** what a node adds to its own lines */
  fields: Schema.optionalKey(Schema.Record(Schema.String, Schema.String)),
  /** lines of the function that were lost before this one, because it wrote too fast */
  lost: Schema.optionalKey(Schema.Finite)
})
export type Line = typeof Line.Type

/** Which lines are wanted; what is missing restricts nothing. */
export const Filter = Schema.Struct({
  function: Schema.optionalKey(Schema.String),
  /** this one and the more severe ones */
  level: Schema.optionalKey(Level),
  callId: Schema.optionalKey(Schema.String),
  /** milliseconds since the epoch */
  since: Schema.optionalKey(Schema.Finite)
})
export type Filter = typeof Filter.Type

export const matches = (filter: Filter, line: Line): boolean =>
  (filter.function === undefined || line.function === filter.function) &&
  (filter.callId === undefined || line.callId === filter.callId) &&
  (filter.since === undefined || line.at >= filter.since) &&
  (filter.level === undefined || levels.indexOf(line.level) >= levels.indexOf(filter.level))

/** By time; lines of one run stay in their order when its clock stands still. */
export const byTime = (a: Line, b: Line): number =>
  a.at - b.at || (a.node < b.node ? -1 : a.node > b.node ? 1 : a.run - b.run || a.seq - b.seq)

/** The run of a node that wrote it. */
export const runOf = ({ node, run }: Pick<Line, "node" | "run">): string => `${node}/${run}`

/** The same for every copy of a line. */
export const idOf = (line: Line): string => `${runOf(line)}/${line.seq}`

/** Of every line, beside its text. */
const leastSize = 200

/** What a line takes in memory, roughly, in characters. */
export const sizeOf = (line: Line): number => {
  let size = line.text.length + leastSize
  for (const key in line.fields) size += key.length + (line.fields[key]?.length ?? 0)
  return size
}

/** How many lines and characters. */
export interface Limits {
  readonly most: number
  readonly size: number
}

/** Those at the beginning that fit; at least one. */
export const oldest = (lines: ReadonlyArray<Line>, { most, size }: Limits): ReadonlyArray<Line> => {
  let sum = 0
  const end = lines.findIndex((line, at) => at >= most || (sum += sizeOf(line)) > size)
  return end === -1 ? lines : lines.slice(0, Math.max(1, end))
}

/** Those at the end that fit. */
export const newest = (lines: ReadonlyArray<Line>, { most, size }: Limits): ReadonlyArray<Line> => {
  let left = size
  let from = lines.length
  while (from > 0 && lines.length - from < most) {
    const line = lines[from - 1]
    if (line === undefined || (left -= sizeOf(line)) < 0) break
    from--
  }
  return from === 0 ? lines : lines.slice(from)
}

/** Ages in steps of about two percent, so that recent lines are told apart in milliseconds and old ones are not. */
const ageOf = (line: Line, now: number): number => Math.floor(32 * Math.log2(Math.max(0, now - line.at) + 1))
const ages = 32 * 64

/** Somewhat more than the newest `most`, without putting all in order: there may be a hundred times as many. */
const recent = (lines: ReadonlyArray<Line>, most: number): ReadonlyArray<Line> => {
  if (lines.length <= most) return lines
  const now = lines.reduce((latest, { at }) => Math.max(latest, at), 0)
  const counts = new Uint32Array(ages)
  for (const line of lines) counts[ageOf(line, now)] = (counts[ageOf(line, now)] ?? 0) + 1
  let oldest = -1
  for (let sum = 0; sum < most && oldest < ages; sum += counts[oldest] ?? 0) oldest++
  return lines.filter((line) => ageOf(line, now) <= oldest)
}

/** The newest of many lists that match and fit, in order, and how many more match. */
export const select = (
  lists: Iterable<ReadonlyArray<Line>>,
  filter: Filter,
  size: number
): { readonly lines: ReadonlyArray<Line>; readonly more: number } => {
  const all: Array<Line> = []
  for (const list of lists) for (const line of list) if (matches(filter, line)) all.push(line)
  const most = Math.floor(size / leastSize)
  const lines = newest(recent(all, most).toSorted(byTime), { most, size })
  return { lines, more: all.length - lines.length }
}

/** A line without its place in a log. */
export type Draft = Omit<Line, "node" | "run" | "seq">
