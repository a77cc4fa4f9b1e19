/** Decides whether a node with `--admin-auth off` serves a request without a token. It serves the programs on its
 * machine, but not the web pages that a browser there has opened. PURE. */
import { isLoopback } from "../../../library/membership/Loopback.ts"

export interface Request {
  readonly headers: Readonly<Record<string, unknown>>
  /** The addresses that the listener is bound to, without ports. An inherited socket may differ from `--http`. */
  readonly bound: ReadonlySet<string>
}

/** Explains why the request needs a token, or returns undefined if it needs none. */
export const refusal = ({ bound, headers }: Request): string | undefined => {
  if (![...bound].every(isLoopback)) return "the node listens on a non-loopback address"

  // Checking `Origin` is not enough: browsers omit it from same-origin GETs, and functions share the node's origin.
  const { host, origin, "sec-fetch-site": site = "none" } = headers
  if (origin !== undefined || site !== "none") {
    return "the request came from a web page (it has an Origin or Sec-Fetch-Site header)"
  }

  // DNS rebinding lets a page reach loopback under its own host name.
  const isLocal = typeof host === "string" && isLoopback(host.replace(/:\d{1,5}$/, ""))
  return isLocal ? undefined : "the Host header is not localhost or a loopback address"
}
