/** Decides whether a request without a token may use `/system/*`. Only local programs that connect directly may. PURE.
 *
 * A web page reveals itself by its `Origin`, a DNS rebinding attack by its `Host`, and some proxies by their headers. Other proxies
 * look exactly like a local program, so the gateway also checks which process owns the connection. */
import { isLoopback } from "../../membership/Loopback.ts"

export interface Request {
  /** The peer's address. */
  readonly remote: string
  readonly headers: Readonly<Record<string, unknown>>
  /** The addresses that the listener is bound to, without ports. */
  readonly bound: ReadonlySet<string>
}

const proxyHeader = /^(?:forwarded|via|x-real-ip|x-forwarded-.*)$/

/** Explains why the headers mark a request as coming from a web page or a proxy, if they do. */
export const indirection = (headers: Request["headers"]): string | undefined => {
  for (const name in headers) {
    // Pages served by functions share the node's origin, and browsers omit `Origin` from same-origin reads.
    if (name === "origin" || (name === "sec-fetch-site" && headers[name] !== "none")) {
      return "the request comes from a web page (Origin)"
    }
    if (proxyHeader.test(name)) return `the request came through a proxy (${name})`
  }
  return undefined
}

/** Explains why the request needs a token, or returns undefined if it needs none. */
export const refusal = ({ bound, headers, remote }: Request): string | undefined => {
  if (![...bound].every(isLoopback)) return "the node listens on a non-loopback address"
  if (!isLoopback(remote)) return "the request comes from another machine"
  const { host } = headers
  const isLocal = typeof host === "string" && isLoopback(host.replace(/:\d{1,5}$/, ""))
  return indirection(headers) ?? (isLocal ? undefined : "the Host header does not refer to this machine")
}
