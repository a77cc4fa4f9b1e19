/** Translates between calls and the HTTP/1.1 that an app's server speaks. PURE. */
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"

export const lastChunk = "0\r\n\r\n"
export const truncated = "the app closed the connection before sending a complete response"

export const headerOf = ({ headers }: Executor.CallHead, name: string): string | undefined =>
  HeaderBlock.get(headers, name)

/** GET and HEAD requests have a body only if they declare a length. */
export const hasBody = (head: Executor.CallHead): boolean =>
  (head.method !== "GET" && head.method !== "HEAD")
  || head.hasBody !== false && (headerOf(head, "content-length") ?? "0") !== "0"

/** HTTP forbids newlines in these fields, but a call that another node forwarded could still contain them. */
const line = (text: string): string => text.includes("\n") ? text.replaceAll("\n", " ") : text

let lastOrigin: string | undefined
let lastHost: string | undefined

/** Serializes the request line and headers, taking the host from the client's origin. */
export const requestHead = (
  { headers, method, origin, url }: Executor.CallHead,
  { addsScheme, isChunked }: { readonly addsScheme: boolean; readonly isChunked: boolean }
): string => {
  if (origin !== lastOrigin) lastHost = URL.parse((lastOrigin = origin) ?? "")?.host
  const sent = HeaderBlock.get(headers, "host")
  const host = lastHost ?? sent ?? "function"

  const scheme = addsScheme ? "\r\nx-forwarded-proto: https" : ""
  const block = host === sent ? headers : HeaderBlock.set(headers, "host", host)
  const encoding = isChunked ? "\r\ntransfer-encoding: chunked" : ""
  return `${line(method)} ${line(url)} HTTP/1.1${scheme}${block}${encoding}\r\n\r\n`
}

let lastHead: Executor.ReplyHead | undefined
let lastEncoded = Buffer.alloc(0)

/** Encodes a response head for the gateway. Some frameworks, such as Next.js, build redirects from the address that
 * they listen on, so a redirect to the instance's own `port` goes to the client's origin instead. */
export const replyHead = (head: Executor.ReplyHead, origin: string | undefined, port: number | undefined): Buffer => {
  const { status } = head
  if (status < 300 || status > 399 || port === undefined || origin === undefined) {
    if (head !== lastHead) lastEncoded = Buffer.from(JSON.stringify({ status, headers: (lastHead = head).headers }))
    return lastEncoded
  }
  const own = new RegExp(`^https?://(?:0\\.0\\.0\\.0|127\\.0\\.0\\.1|localhost|\\[::1?\\]):${port}\\b`)
  const headers = head.headers.map(([name, value]) =>
    [name, name.toLowerCase() === "location" ? value.replace(own, () => origin) : value] as const
  )
  return Buffer.from(JSON.stringify({ status, headers }))
}

/** Encodes an `Executor.ReplyTrailer`. It uses integers, which convert to strings much faster than fractions. */
export const trailer = (execMs: number): string => {
  const micros = Math.round(execMs * 1000)
  const rest = micros % 1000
  return `{"execMs":${(micros - rest) / 1000}.${rest < 10 ? "00" : rest < 100 ? "0" : ""}${rest}}`
}

/** Encodes an early hint, or the trailer of a response that ends with fields. See `Hop.decodeFields`. */
export const fields = (headers: Executor.ReplyHead["headers"]): Buffer => Buffer.from(JSON.stringify({ headers }))
