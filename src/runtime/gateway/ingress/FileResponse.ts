/** Chooses the encoding, status, headers and byte range of a static file's response. */
import Negotiator from "negotiator"
import type * as Http from "node:http"
import { combineRanges, parse as parseRange } from "range-parser"
import * as MediaType from "../../../contract/MediaType.ts"
import type { Content, Site } from "./SiteFiles.ts"

const encodings = [["br", ".br"], ["zstd", ".zst"], ["gzip", ".gz"]] as const

/** Selects a file or one of its precompressed variants, and returns the headers that describe the selection. */
export const select = (
  { files }: Site,
  path: string,
  headers: Http.IncomingHttpHeaders
): { readonly location: string; readonly fields: ReadonlyArray<string> } => {
  const fields = ["Content-Type", MediaType.of(path)]
  const available = encodings.filter(([, suffix]) => files.has(path + suffix))
  if (available.length > 0) fields.push("Vary", "Accept-Encoding")
  const accepted = available.length > 0 && headers.range === undefined
    ? new Negotiator({ headers }).encodings(available.map(([name]) => name))
    : []
  const [encoding, suffix = ""] = available.find(([name]) => accepted.includes(name)) ?? []
  if (encoding !== undefined) fields.push("Content-Encoding", encoding)
  return { location: files.get(path + suffix) ?? "", fields }
}

/** The parser's code for a well-formed range that lies outside the file. */
const unsatisfiable = 2

export interface Plan {
  readonly status: number
  readonly fields: ReadonlyArray<string>
  readonly start: number
  readonly length: number
}

/** Applies conditional and range headers. A request for several separate ranges gets the whole file. */
export const plan = ({ etag, size }: Content, headers: Http.IncomingHttpHeaders): Plan => {
  const fields = ["ETag", etag, "Accept-Ranges", "bytes"]
  const { "if-match": required, "if-none-match": cached, "if-range": validator = etag, range } = headers
  const matches = (list: string) => list === "*" || list.includes(etag)
  if (required !== undefined && !matches(required)) return { status: 412, fields, start: 0, length: 0 }
  if (cached !== undefined && matches(cached)) return { status: 304, fields, start: 0, length: 0 }
  const whole = { status: 200, fields, start: 0, length: size }
  if (range?.startsWith("bytes=") !== true || validator !== etag || size === 0) return whole
  const { code, ranges } = parseRange(size, range)
  const [only, ...others] = combineRanges(ranges)
  if (only === undefined && code === unsatisfiable) {
    return { status: 416, fields: [...fields, "Content-Range", `bytes */${size}`], start: 0, length: 0 }
  }
  if (only === undefined || others.length > 0) return whole
  fields.push("Content-Range", `bytes ${only.start}-${only.end}/${size}`)
  return { status: 206, fields, start: only.start, length: only.end - only.start + 1 }
}
