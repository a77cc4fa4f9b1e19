/** A version's figures for each minute of the last hour in which it was used. They are packed into one array, because
 * a master holds them for thousands of functions. PURE. */
import * as CallSample from "../../../contract/protocol/CallSample.ts"

export const minuteMs = 60_000
export const kept = 60
/** The recent figures cover the current minute and this many before it. */
export const recent = 5

export interface Minute extends CallSample.Figures {
  /** The minute's number on the ledger's clock. */
  readonly minute: number
  readonly p50Ms: number
  readonly p99Ms: number
}

/** Nodes copy these rows from each other, so their layout must not change. */
const columns = ["minute", "p50Ms", "p99Ms", ...CallSample.sums, ...CallSample.peaks] as const
const width = columns.length

/** Rows in ascending order. An array is never modified. */
export type Minutes = Float32Array

export const empty: Minutes = new Float32Array(0)

export const numberOf = (time: number): number => Math.floor(time / minuteMs)

export const blank = (minute: number): Minute => ({ minute, p50Ms: 0, p99Ms: 0, ...CallSample.noFigures })

const offsetOf = (self: Minutes, minute: number): number => {
  let offset = self.length
  while (offset > 0 && (self[offset - width] ?? 0) >= minute) offset -= width
  return offset
}

const rowAt = (self: Minutes, offset: number): Minute => {
  const row = { ...blank(0) }
  columns.forEach((column, at) => row[column] = self[offset + at] ?? 0)
  return row
}

/** Lists the rows from `minute` on. */
export const since = (self: Minutes, minute: number): ReadonlyArray<Minute> => {
  const first = offsetOf(self, minute)
  return Array.from({ length: (self.length - first) / width }, (_, at) => rowAt(self, first + at * width))
}

export const last = (self: Minutes): Minute | undefined =>
  self.length === 0 ? undefined : rowAt(self, self.length - width)

/** Replaces the rows from the first of `newer` on, and drops those that are over an hour older than `minute`. */
export const update = (self: Minutes, newer: Minutes, minute: number): Minutes => {
  const older = self.subarray(offsetOf(self, minute - kept + 1), offsetOf(self, newer[0] ?? Infinity))
  if (newer.length === 0 && older.length === self.length) return self
  const rows = new Float32Array(older.length + newer.length)
  rows.set(older)
  rows.set(newer, older.length)
  return rows
}

export const put = (self: Minutes, row: Minute): Minutes =>
  update(self, Float32Array.from(columns, (column) => row[column]), row.minute)

export const encode = (self: Minutes, fromMinute: number): Uint8Array =>
  new Uint8Array(self.slice(offsetOf(self, fromMinute)).buffer)

/** Ignores an incomplete row. */
export const decode = (bytes: Uint8Array): Minutes => {
  const rowBytes = width * Float32Array.BYTES_PER_ELEMENT
  return new Float32Array(Uint8Array.from(bytes.subarray(0, bytes.length - bytes.length % rowBytes)).buffer)
}
