/** Tells the gateways how deep a function's own calls of functions are, on which the limit on loops stands, and to which trace they
 * belong.
 *
 * Boundary: every request of `fetch` and `node:http` whose path looks like that of a function gets the header, wherever
 * it goes, because a gateway may be reached by any name. Code that speaks HTTP by itself tells nothing; what bounds it are
 * time limits and concurrency. */
import * as DiagnosticsChannel from "node:diagnostics_channel"
import * as Target from "../functions/protocol/Target.ts"
import * as LogCapture from "./LogCapture.ts"

export const header = "x-shoal-depth"

/** Of the W3C; a function that traces itself sets them. */
const traceHeaders = ["traceparent", "tracestate"]

/** What the running call adds to what it sends there; undefined when nothing is to be told. */
const added = (path: unknown): ReadonlyArray<readonly [string, string]> | undefined => {
  if (typeof path !== "string" || !path.startsWith(Target.prefix)) return undefined
  const head = LogCapture.currentCall.getStore()?.head
  return head && [[header, String(head.depth + 1)], ...head.headers.filter(([name]) => traceHeaders.includes(name))]
}

interface Outgoing {
  readonly path?: unknown
  readonly headers?: unknown
  readonly addHeader?: unknown
  readonly setHeader?: unknown
  readonly hasHeader?: unknown
  readonly headersSent?: unknown
}

const requestOf = (message: unknown): Outgoing =>
  typeof message === "object" && message !== null && "request" in message && typeof message.request === "object"
    ? message.request ?? {}
    : {}

/** Names and values of `fetch` lie in one list. */
const isTraced = (headers: unknown): boolean =>
  Array.isArray(headers) && headers.some((text) => typeof text === "string" && text.toLowerCase() === "traceparent")

/** From now on, in this thread. */
export const install = (): void => {
  DiagnosticsChannel.subscribe("undici:request:create", (message) => {
    const request = requestOf(message)
    const headers = added(request.path)
    if (headers === undefined || typeof request.addHeader !== "function") return
    const own = isTraced(request.headers)
    for (const [name, value] of headers) if (name === header || !own) request.addHeader(name, value)
  })
  DiagnosticsChannel.subscribe("http.client.request.created", (message) => {
    const request = requestOf(message)
    const headers = added(request.path)
    if (headers === undefined || request.headersSent === true || typeof request.setHeader !== "function") return
    const own = typeof request.hasHeader === "function" && request.hasHeader("traceparent") === true
    for (const [name, value] of headers) if (name === header || !own) request.setHeader(name, value)
  })
}
