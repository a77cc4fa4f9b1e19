/** Log lines and filters. Text is stored verbatim, so control characters must be sanitized before display. PURE. */
import * as Schema from "effect/Schema"

/** From the least to the most severe. */
export const levels = ["trace", "debug", "info", "warn", "error"] as const
export const Level = Schema.Literals(levels)
export type Level = typeof Level.Type

/** An entry of the request log. */
export const Request = Schema.Struct({
  client: Schema.String,
  host: Schema.String,
  method: Schema.String,
  /** Without the query string. */
  path: Schema.String,
  /** 499 if the client disconnected before the response. */
  status: Schema.Finite,
  /** The size of the response body, or null if it is unknown. */
  bytes: Schema.NullOr(Schema.Finite),
  durationMs: Schema.Finite,
  /** Why the platform refused the request or the response is incomplete. */
  reason: Schema.optionalKey(Schema.String)
})
export type Request = typeof Request.Type

/** The stored and wire form of a log line. */
export const Line = Schema.Struct({
  /** The node name, boot ID and sequence number together identify a line. */
  node: Schema.String,
  run: Schema.Finite,
  seq: Schema.Finite,
  /** Unix time in milliseconds, from the node's clock. */
  at: Schema.Finite,
  level: Level,
  /** Absent if the line is not associated with a function. */
  function: Schema.optionalKey(Schema.String),
  version: Schema.optionalKey(Schema.String),
  callId: Schema.optionalKey(Schema.String),
  text: Schema.String,
  /** Log annotations, present only on lines that the node itself logged. */
  fields: Schema.optionalKey(Schema.Record(Schema.String, Schema.String)),
  /** Present only in the request log. */
  request: Schema.optionalKey(Request),
  /** The number of preceding lines dropped because the function logged too fast. */
  lost: Schema.optionalKey(Schema.Finite)
})
export type Line = typeof Line.Type

/** Selects log lines. An omitted field matches everything. */
export const Filter = Schema.Struct({
  function: Schema.optionalKey(Schema.String),
  /** Matches any of these functions. */
  functions: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The minimum severity. */
  level: Schema.optionalKey(Level),
  callId: Schema.optionalKey(Schema.String),
  /** Unix time in milliseconds. */
  since: Schema.optionalKey(Schema.Finite),
  /** Selects the request log, and in it the statuses with this prefix. */
  status: Schema.optionalKey(Schema.String),
  /** See `contains`. A node of 0.11.0 ignores it. */
  search: Schema.optionalKey(Schema.String)
})
export type Filter = typeof Filter.Type

/** Converts a status such as `404`, or a class such as `5xx`, to a prefix. Returns undefined for anything else. */
export const parseStatus = (text: string): string | undefined =>
  /^[1-5](?:\d\d|xx)$/i.test(text) ? text.replace(/xx/i, "") : undefined

export const maxSearchLength = 200

/** Whether a line's text, a field's value or a request's path contains `search`, in any case. Every line contains an
 * absent one. */
export const contains = (
  { fields = {}, request, text }: Pick<Line, "fields" | "request" | "text">,
  search: string | undefined
): boolean => {
  if (search === undefined) return true

  const wanted = search.toLowerCase()
  return [request?.path ?? text, ...Object.values(fields)].some((each) => each.toLowerCase().includes(wanted))
}

export const matches = (filter: Filter, line: Line): boolean =>
  (filter.status === undefined || (line.request !== undefined && `${line.request.status}`.startsWith(filter.status))) &&
  (filter.function === undefined || line.function === filter.function) &&
  (filter.functions === undefined || filter.functions.includes(line.function ?? "")) &&
  (filter.callId === undefined || line.callId === filter.callId) &&
  (filter.since === undefined || line.at >= filter.since) &&
  (filter.level === undefined || levels.indexOf(line.level) >= levels.indexOf(filter.level)) &&
  contains(line, filter.search)

/** Orders lines by time. Lines from one process that have the same timestamp stay in the order they were written. */
export const byTime = (a: Line, b: Line): number =>
  a.at - b.at || (a.node < b.node ? -1 : a.node > b.node ? 1 : a.run - b.run || a.seq - b.seq)

/** Identifies the process that wrote a line. */
export const runOf = ({ node, run }: Pick<Line, "node" | "run">): string => `${node}/${run}`

/** Returns a unique ID for a line. Replicated copies of the line have the same ID. */
export const idOf = (line: Line): string => `${runOf(line)}/${line.seq}`

/** The fixed overhead per line, in characters. */
const lineOverhead = 200

/** Estimates a line's memory use in characters. */
export const sizeOf = (line: Line): number => {
  let size = line.text.length + lineOverhead
  if (line.request !== undefined) size += line.request.host.length + line.request.path.length + lineOverhead
  for (const key in line.fields) size += key.length + (line.fields[key]?.length ?? 0)
  return size
}

/** The maximum line count and total characters. */
export interface Limits {
  readonly most: number
  readonly size: number
}

/** Takes the oldest lines that fit the limits, but always at least one. */
export const oldest = (lines: ReadonlyArray<Line>, { most, size }: Limits): ReadonlyArray<Line> => {
  let sum = 0
  const end = lines.findIndex((line, at) => at >= most || (sum += sizeOf(line)) > size)
  return end === -1 ? lines : lines.slice(0, Math.max(1, end))
}

/** Takes the newest lines that fit the limits. */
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

/** Buckets a line's age logarithmically, in steps of about 2%. */
const ageOf = (line: Line, now: number): number => Math.floor(32 * Math.log2(Math.max(0, now - line.at) + 1))
const ages = 32 * 64

/** Returns the newest `most` lines, and possibly a few older ones. This approximate filter saves the caller from
 * sorting the whole input. */
const recent = (lines: ReadonlyArray<Line>, most: number): ReadonlyArray<Line> => {
  if (lines.length <= most) return lines
  const now = lines.reduce((latest, { at }) => Math.max(latest, at), 0)
  const counts = new Uint32Array(ages)
  for (const line of lines) counts[ageOf(line, now)] = (counts[ageOf(line, now)] ?? 0) + 1
  let oldest = -1
  for (let sum = 0; sum < most && oldest < ages; sum += counts[oldest] ?? 0) oldest++
  return lines.filter((line) => ageOf(line, now) <= oldest)
}

/** Returns the newest matching lines, sorted by time and limited to `size` characters. `more` is the number of
 * matching lines that were left out. */
export const select = (
  lists: Iterable<ReadonlyArray<Line>>,
  filter: Filter,
  size: number
): { readonly lines: ReadonlyArray<Line>; readonly more: number } => {
  const all: Array<Line> = []
  for (const list of lists) for (const line of list) if (matches(filter, line)) all.push(line)
  const most = Math.floor(size / lineOverhead)
  const lines = newest(recent(all, most).toSorted(byTime), { most, size })
  return { lines, more: all.length - lines.length }
}

/** A line before the journal adds the node name, boot ID and sequence number. */
export type Draft = Omit<Line, "node" | "run" | "seq">
