/** Tells a function the public URL at which it is mounted, through `context.base` and forwarding headers. PURE. */
import * as Hop from "../forward/Hop.ts"
import type * as Headers from "../http/Headers.ts"
import type { Match } from "./RouteTable.ts"

export interface Request {
  readonly match: Match
  /** The path and query as the client sent them. */
  readonly url: string
  readonly origin: string
  readonly keepPrefix: boolean
  /** The `X-Forwarded-Prefix` header, if it came from a trusted proxy. */
  readonly proxyPrefix: string | undefined
}

/** Accepts only plain paths, so that a link built from the prefix cannot lead to another site. */
const parsePrefix = (header: string | undefined): string | undefined =>
  header !== undefined && header.length <= 512 && /^(\/[\w.~%@:-]+)*\/?$/.test(header)
    ? header.replace(/\/$/, "")
    : undefined

/** Replaces a header, or removes it if the value is empty. */
const set = (headers: Array<Headers.Pair>, name: string, value: string): void => {
  const at = headers.findIndex((pair) => pair[0] === name)
  if (at !== -1) headers.splice(at, 1)
  // Leave room for the two headers that a WebSocket upgrade adds.
  if (value !== "" && headers.length + 2 < Hop.maxHeaders) headers.push([name, value])
}

/** Returns the URL and base path that the function sees, and updates `headers` to match. An empty base is returned as
 * undefined, because peers reject a forwarded call whose base is an empty string. */
export const apply = (
  { keepPrefix, match, origin, proxyPrefix, url }: Request,
  headers: Array<Headers.Pair>
): { readonly url: string; readonly base: string | undefined } => {
  const outer = parsePrefix(proxyPrefix)
  const base = match.isDomain ? (outer ?? "") + match.base : outer ?? match.base
  if (match.isDomain) {
    // Frameworks compare these headers with `Origin` in their CSRF checks, so clients must not control them.
    const colon = origin.indexOf(":")
    set(headers, "x-forwarded-proto", origin.slice(0, colon))
    set(headers, "x-forwarded-host", origin.slice(colon + 3))
    set(headers, "x-forwarded-prefix", keepPrefix ? outer ?? "" : base)
  } else if (!keepPrefix && !headers.some((pair) => pair[0] === "x-forwarded-prefix")) {
    set(headers, "x-forwarded-prefix", base)
  }
  return { url: keepPrefix ? match.normalized ?? url : match.url, base: base === "" ? undefined : base }
}
