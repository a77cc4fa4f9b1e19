/** The headers that describe one connection, or the framing of one body, and so mean nothing on another. PURE. */
import type { Pair } from "./HeaderBlock.ts"

/** See RFC 9110 7.6.1. */
export const hopByHop: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authorization",
  "proxy-connection",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

/** Returns the names in a `Connection` header, which are hop-by-hop too. */
export const listedIn = (connection: string | undefined): ReadonlySet<string> | undefined => {
  if (connection === undefined || connection.length > 1024) return undefined
  const lower = connection.toLowerCase()
  if (lower === "keep-alive" || lower === "close") return undefined
  return new Set(lower.split(",").map((name) => name.trim()))
}

/** Removes them from a request's headers, whose names must be lowercase. */
export const remove = (headers: ReadonlyArray<Pair>): Array<Pair> => {
  const listed = listedIn(headers.find(([name]) => name === "connection")?.[1])
  return headers.filter(([name]) =>
    !hopByHop.has(name) && name !== "content-length" && name !== "expect" && listed?.has(name) !== true
  )
}
