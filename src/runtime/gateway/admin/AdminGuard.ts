/** Decides whether a request may use `/system/*` without a token. Only local programs that connect directly may do so.
 * PURE.
 *
 * The `Origin` header identifies web pages, the `Host` header exposes DNS rebinding attacks, and forwarding headers
 * identify some proxies. Other proxies look exactly like a local program, so the gateway also checks which process
 * owns the connection. */
import { isLoopback } from "../../../library/membership/Loopback.ts"

export interface Request {
  /** The peer's address. */
  readonly remote: string
  readonly headers: Readonly<Record<string, unknown>>
  /** The addresses that the listener is bound to, without ports. */
  readonly bound: ReadonlySet<string>
}

const proxyHeader = /^(?:forwarded|via|x-real-ip|x-forwarded-.*)$/

/** Returns a rejection reason if the headers show that the request came from a web page or through a proxy. */
export const indirection = (headers: Request["headers"]): string | undefined => {
  for (const name in headers) {
    // Checking `Origin` is not enough: browsers omit it from same-origin GETs, and functions share the node's origin.
    if (name === "origin" || (name === "sec-fetch-site" && headers[name] !== "none")) {
      return "the request came from a web page (it has an Origin or Sec-Fetch-Site header)"
    }
    if (proxyHeader.test(name)) return `the request came through a proxy (${name})`
  }
  return undefined
}

/** Explains why the request needs a token, or returns undefined if it needs none. */
export const refusal = ({ bound, headers, remote }: Request): string | undefined => {
  if (![...bound].every(isLoopback)) return "the node listens on a non-loopback address"
  if (!isLoopback(remote)) return "the request came from another machine"
  const { host } = headers
  const isLocal = typeof host === "string" && isLoopback(host.replace(/:\d{1,5}$/, ""))
  return indirection(headers) ?? (isLocal ? undefined : "the Host header is not localhost or a loopback address")
}
