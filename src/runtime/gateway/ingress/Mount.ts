/** Tells a function the public URL at which it is mounted, through `context.base` and forwarding headers. PURE. */
import type { Options } from "../../../contract/options/Options.ts"
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import * as Hop from "../forward/Hop.ts"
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

/** Whether a function sees the prefix under which a request has reached it. */
export const keepsPrefix = (options: Options | undefined, { isDomain }: Match): boolean =>
  options?.keepPrefix === true || (isDomain === true && options?.keepDomainPrefix === true)

/** Accepts only plain paths, so that a link built from the prefix cannot lead to another site. */
const parsePrefix = (header: string | undefined): string | undefined =>
  header !== undefined && header.length <= 512 && /^(\/[\w.~%@:-]+)*\/?$/.test(header)
    ? header.replace(/\/$/, "")
    : undefined

const mountHeaders = /\r\nx-forwarded-(?:proto|host|prefix): [^\r]*/g

/** Adds a header, unless its value is empty. It leaves room for the two headers that a WebSocket upgrade adds. */
const add = (headers: HeaderBlock.HeaderBlock, name: string, value: string): HeaderBlock.HeaderBlock =>
  value === "" || HeaderBlock.exceeds(headers, Hop.maxHeaders - 3) ? headers : headers + HeaderBlock.line(name, value)

/** Returns the URL, base path and headers that the function sees. An empty base is returned as undefined, because peers
 * reject a forwarded call whose base is an empty string. */
export const apply = (
  { keepPrefix, match, origin, proxyPrefix, url }: Request,
  headers: HeaderBlock.HeaderBlock
): { readonly url: string; readonly base: string | undefined; readonly headers: HeaderBlock.HeaderBlock } => {
  const outer = parsePrefix(proxyPrefix)
  const base = match.isDomain ? (outer ?? "") + match.base : outer ?? match.base
  if (match.isDomain) {
    // Frameworks compare these headers with `Origin` in their CSRF checks, so clients must not control them.
    const colon = origin.indexOf(":")
    headers = add(headers.replace(mountHeaders, ""), "x-forwarded-proto", origin.slice(0, colon))
    headers = add(headers, "x-forwarded-host", origin.slice(colon + 3))
    headers = add(headers, "x-forwarded-prefix", keepPrefix ? outer ?? "" : base)
  } else if (!keepPrefix && HeaderBlock.get(headers, "x-forwarded-prefix") === undefined) {
    headers = add(headers, "x-forwarded-prefix", base)
  }
  return { url: keepPrefix ? match.normalized ?? url : match.url, base: base === "" ? undefined : base, headers }
}
