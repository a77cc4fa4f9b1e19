/** Adds call depth and trace headers when one function calls another, so that gateways can stop runaway recursion.
 *
 * A gateway cannot be recognized by its host name, so the headers are added to every `fetch` or `node:http` request
 * whose path looks like a function call. Requests over raw sockets do not get the headers, so only timeouts and
 * concurrency limits can stop their recursion. */
import * as DiagnosticsChannel from "node:diagnostics_channel"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as Target from "../../../contract/protocol/Target.ts"
import * as LogCapture from "./LogCapture.ts"

export const header = "x-shoal-depth"

/** W3C Trace Context headers. They are not added if the function sets its own `traceparent`. */
const traceHeaders = ["traceparent", "tracestate"]

export const headersFor = (path: unknown): ReadonlyArray<readonly [string, string]> | undefined => {
  if (typeof path !== "string" || !path.startsWith(Target.prefix)) return undefined
  const head = LogCapture.currentCall.getStore()?.head
  if (head === undefined) return undefined
  const traced = HeaderBlock.toPairs(head.headers).filter(([name]) => traceHeaders.includes(name))
  return [[header, String(head.depth + 1)], ...traced]
}

export interface Outgoing {
  readonly origin?: unknown
  readonly path?: unknown
  readonly headers?: unknown
  readonly addHeader?: unknown
  readonly setHeader?: unknown
  readonly hasHeader?: unknown
  readonly headersSent?: unknown
}

export const requestOf = (message: unknown): Outgoing =>
  typeof message === "object" && message !== null && "request" in message && typeof message.request === "object"
    ? message.request ?? {}
    : {}

/** Undici stores header names and values in one flat array. */
const isTraced = (headers: unknown): boolean =>
  Array.isArray(headers) && headers.some((text) => typeof text === "string" && text.toLowerCase() === "traceparent")

export const install = (): void => {
  DiagnosticsChannel.subscribe("undici:request:create", (message) => {
    const request = requestOf(message)
    const headers = headersFor(request.path)
    if (headers === undefined || typeof request.addHeader !== "function") return
    const own = isTraced(request.headers)
    for (const [name, value] of headers) if (name === header || !own) request.addHeader(name, value)
  })
  DiagnosticsChannel.subscribe("http.client.request.created", (message) => {
    const request = requestOf(message)
    const headers = headersFor(request.path)
    if (headers === undefined || request.headersSent === true || typeof request.setHeader !== "function") return
    const own = typeof request.hasHeader === "function" && request.hasHeader("traceparent") === true
    for (const [name, value] of headers) if (name === header || !own) request.setHeader(name, value)
  })
}
