/** Decides whether and how to compress a response. PURE. */

export type Encoding = "br" | "gzip"

/** Smaller bodies are not compressed, because they already fit in one packet. */
const minBytes = 1024

/** Matches compressible content types. It excludes event streams, which are long-lived and would each tie up a
 * compressor. */
const textType = /^\s*(?:text\/(?!event-stream)|[^;]*[/+-](?:json|ndjson|javascript|xml|wasm|yaml)\s*(?:;|$))/i

const isAccepted = (header: string, encoding: Encoding): boolean =>
  header.split(",").some((item) => {
    const [name = "", weight = ""] = item.split(";")
    return name.trim() === encoding && !/^\s*q=0(?:\.0*)?\s*$/.test(weight)
  })

/** Caches the last result, since browsers all send the same header. */
let last: { readonly header: string; readonly encoding: Encoding | undefined } = { header: "", encoding: undefined }

/** Picks an encoding that an `Accept-Encoding` header names explicitly. */
export const negotiate = (header: string | undefined): Encoding | undefined => {
  if (header === undefined || header.length > 256) return undefined
  if (header === last.header) return last.encoding
  const lower = header.toLowerCase()
  last = { header, encoding: isAccepted(lower, "br") ? "br" : isAccepted(lower, "gzip") ? "gzip" : undefined }
  return last.encoding
}

/** Whether a response is worth compressing. `fields` alternates header names and values. */
export const isWorthwhile = (status: number, fields: ReadonlyArray<string>): boolean =>
  status !== 204 && status !== 205 && status !== 206 && status !== 304 && classify(fields) === "text"

/** `validator` means that the response has an `ETag` or date but no type, like a 304, and may stand for text. */
const classify = (fields: ReadonlyArray<string>): "text" | "validator" | undefined => {
  let kind: "text" | "validator" | undefined
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1] ?? ""
    switch ((fields[at] ?? "").toLowerCase()) {
      case "content-type":
        if (!textType.test(value)) return undefined
        kind = "text"
        break
      case "etag":
      case "last-modified":
        kind ??= "validator"
        break
      case "content-length":
        if (Number(value) < minBytes) return undefined
        break
      case "cache-control":
        if (/no-transform/i.test(value)) return undefined
        break
      case "content-encoding":
      case "content-range":
      case "content-digest":
      case "repr-digest":
        return undefined
    }
  }
  return kind
}

const vary = (fields: Array<string>): void => {
  const varies = fields.some((name, at) =>
    at % 2 === 0 && name.toLowerCase() === "vary" && /accept-encoding|\*/i.test(fields[at + 1] ?? "")
  )
  if (!varies) fields.push("Vary", "Accept-Encoding")
}

/** Adds `Vary` to an uncompressed response if another client could receive it compressed. */
export const addVary = (fields: Array<string>): void => {
  if (classify(fields) !== undefined) vary(fields)
}

/** A strong `ETag` promises identical bytes, so each encoding needs its own. A suffix can be removed again when the tag
 * comes back, whereas a weakened tag could not be told from one that the function made weak. */
const tag = (etag: string, encoding: Encoding): string => etag.replace(/^(".*)"$/, `$1-shoal-${encoding}"`)

/** Restores the function's own tags in an `If-Match` or `If-None-Match` header. */
export const untag = (header: string): string => header.replace(/-shoal-(?:br|gzip)"/g, "\"")

/** Gives a 304 response the tag of the compressed copy, if that is the copy that the client asked about. */
export const retag = (fields: Array<string>, encoding: Encoding, ifNoneMatch: string): Array<string> =>
  fields.map((value, at) =>
    at % 2 === 1 && fields[at - 1]?.toLowerCase() === "etag" && ifNoneMatch.includes(tag(value, encoding))
      ? tag(value, encoding)
      : value
  )

/** Returns the headers of the compressed response, without a `Content-Length`. */
export const rewrite = (fields: ReadonlyArray<string>, encoding: Encoding): Array<string> => {
  const rewritten = ["Content-Encoding", encoding]
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at] ?? ""
    const value = fields[at + 1] ?? ""
    const lower = name.toLowerCase()
    if (lower === "content-length" || lower === "accept-ranges") continue
    rewritten.push(name, lower === "etag" ? tag(value, encoding) : value)
  }
  vary(rewritten)
  return rewritten
}
