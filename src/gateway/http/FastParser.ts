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
/** Matches a header line. The name must start with a letter, because JavaScript objects reorder numeric keys. */
const field = /([A-Za-z][A-Za-z0-9-]*):[ \t]*([!-~\x80-\xff](?:[\t -~\x80-\xff]*[!-~\x80-\xff])?)[ \t]*\r\n/y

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

/** `text` is the input decoded as Latin-1 and may be truncated to `maxHead`. `size` is the full input length. */
export const read = (text: string, size: number): PlainRequest | undefined => {
  const first = firstLine.exec(text)
  if (first === null) return undefined
  const headers: Record<string, string> = {}
  let at = first[0].length
  let bodyLength = 0
  for (let count = 0; text.charCodeAt(at) !== 13; count++) {
    field.lastIndex = at
    const found = field.exec(text)
    if (found === null || count === maxHeaders) return undefined
    const [line, name = "", value = ""] = found
    const lower = name.toLowerCase()
    if (Object.hasOwn(headers, lower)) return undefined
    if (special.has(lower) && (lower !== "connection" || value.toLowerCase() !== "keep-alive")) return undefined
    if (lower === "content-length") {
      if (!/^(?:0|[1-9]\d{0,6})$/.test(value)) return undefined
      bodyLength = Number(value)
    }
    headers[lower] = value
    at += line.length
  }
  if (text.charCodeAt(at + 1) !== 10 || headers["host"] === undefined) return undefined
  const head = at + 2
  return head <= maxHead && head + bodyLength === size
    ? { method: first[1] ?? "", url: first[2] ?? "", headers, head, bodyLength }
    : undefined
}
