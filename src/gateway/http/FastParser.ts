/** Reads requests of the strictest form, which nearly all clients send. PURE.
 *
 * Job: `node:http` has to understand many forms of a request; this understands one, and only a whole request that nothing follows. What is
 * found here is what `node:http` would find in the same bytes; for all else the answer is undefined, and `node:http` gets them.
 * Invariants: F4 (two readers never understand one request differently). */

/** Longer heads, and requests with more headers, are left to `node:http`. */
export const maxHead = 8192
const maxHeaders = 64

export interface PlainRequest {
  readonly method: string
  readonly url: string
  /** Names in lower case, as `node:http` has them. */
  readonly headers: Record<string, string>
  /** Bytes of the head, with the empty line. */
  readonly head: number
  readonly bodyLength: number
}

/** Without `#`, which is no part of a target, and without what has to be percent-encoded. */
const firstLine = /^(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS) (\/function\/[\w!$%&'()*+,\-./:;=?@~]*) HTTP\/1\.1\r\n/
/** Names begin with a letter: objects have numbers in front of all others. */
const field = /([A-Za-z][A-Za-z0-9-]*):[ \t]*([!-~\x80-\xff](?:[\t -~\x80-\xff]*[!-~\x80-\xff])?)[ \t]*\r\n/y

/** Headers that change how a request is read, or how a repeated one is joined. */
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

/** `text`: the bytes as characters, of which those behind `maxHead` may be left out; `size`: how many bytes have come. */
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
