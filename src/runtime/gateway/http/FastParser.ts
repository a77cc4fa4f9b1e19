/** Parses the strict subset of HTTP/1.1 that nearly all clients use. The input must be exactly one complete request.
 * Anything else is left to `node:http`. PURE.
 *
 * Invariants: F4 (the two parsers never interpret a request differently). */

/** Requests beyond these limits are left to `node:http`. */
export const maxHead = 8192
const maxHeaders = 64

export interface PlainRequest {
  readonly method: string
  readonly url: string
  /** Names are lowercase, as in `node:http`. */
  readonly headers: Record<string, string>
  /** Size of the head in bytes, including the blank line. */
  readonly head: number
  readonly bodyLength: number
}

/** Matches the request line, unless the URL has a fragment or characters that must be percent-encoded. */
const firstLine = /^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) (\/[\w!$%&'()*+,\-./:;=?@~]*) HTTP\/1\.1\r\n/
/** Matches the header lines and the blank line. A name must start with a letter, because JavaScript objects reorder
 * numeric keys. */
const fields = new RegExp(String.raw`(?:[A-Za-z][A-Za-z0-9-]*:[\t -~\x80-\xff]*\r\n){1,${maxHeaders}}\r\n`, "y")

/** Headers that affect framing or that `node:http` treats specially. */
const special = new Set([
  "connection",
  "expect",
  "keep-alive",
  "proxy-connection",
  "set-cookie",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

const isBlank = (code: number): boolean => code === 0x20 || code === 0x09

/** `text` is the input decoded as Latin-1 and may be truncated to `maxHead`. `size` is the full input length. */
export const read = (text: string, size: number): PlainRequest | undefined => {
  const first = firstLine.exec(text)
  if (first === null) return undefined
  let at = fields.lastIndex = first[0].length
  if (!fields.test(text)) return undefined
  const head = fields.lastIndex
  const headers: Record<string, string> = {}
  let bodyLength = 0
  while (at < head - 2) {
    let start = text.indexOf(":", at) + 1
    let end = text.indexOf("\r", start)
    const lower = text.slice(at, start - 1).toLowerCase()
    at = end + 2
    while (isBlank(text.charCodeAt(start))) start++
    if (start === end) return undefined
    while (isBlank(text.charCodeAt(end - 1))) end--
    const value = text.slice(start, end)
    if (Object.hasOwn(headers, lower)) return undefined
    if (special.has(lower) && (lower !== "connection" || value.toLowerCase() !== "keep-alive")) return undefined
    if (lower === "content-length") {
      if (!/^(?:0|[1-9]\d{0,6})$/.test(value)) return undefined
      bodyLength = Number(value)
    }
    headers[lower] = value
  }
  return headers["host"] !== undefined && head <= maxHead && head + bodyLength === size
    ? { method: first[1] ?? "", url: first[2] ?? "", headers, head, bodyLength }
    : undefined
}
