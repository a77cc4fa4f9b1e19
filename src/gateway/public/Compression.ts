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

/** Picks an encoding that an `Accept-Encoding` header names explicitly. */
export const negotiate = (header: string | undefined): Encoding | undefined => {
  if (header === undefined || header.length > 256) return undefined
  const lower = header.toLowerCase()
  return isAccepted(lower, "br") ? "br" : isAccepted(lower, "gzip") ? "gzip" : undefined
}

/** Whether a response is worth compressing. `fields` alternates header names and values. */
export const isWorthwhile = (status: number, fields: ReadonlyArray<string>): boolean => {
  if (status === 204 || status === 205 || status === 206 || status === 304) return false
  let isText = false
  for (let at = 0; at < fields.length; at += 2) {
    const value = fields[at + 1] ?? ""
    switch ((fields[at] ?? "").toLowerCase()) {
      case "content-type":
        isText = textType.test(value)
        break
      case "content-length":
        if (Number(value) < minBytes) return false
        break
      case "cache-control":
        if (/no-transform/i.test(value)) return false
        break
      case "content-encoding":
      case "content-range":
      case "content-digest":
      case "repr-digest":
        return false
    }
  }
  return isText
}

/** Returns the headers of the compressed response, without a `Content-Length`. */
export const rewrite = (fields: ReadonlyArray<string>, encoding: Encoding): Array<string> => {
  const rewritten = ["Content-Encoding", encoding]
  let varies = false
  for (let at = 0; at < fields.length; at += 2) {
    const [name = "", value = ""] = [fields[at], fields[at + 1]]
    const lower = name.toLowerCase()
    if (lower === "content-length" || lower === "accept-ranges") continue
    varies ||= lower === "vary" && /accept-encoding|\*/i.test(value)
    // Weaken the ETag, because a strong ETag implies byte-identical content.
    rewritten.push(name, lower === "etag" && value.startsWith("\"") ? `W/${value}` : value)
  }
  if (!varies) rewritten.push("Vary", "Accept-Encoding")
  return rewritten
}
