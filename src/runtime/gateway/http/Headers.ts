/** Filters the headers that pass through the gateway. PURE.
 *
 * Hop-by-hop headers (RFC 9110 7.6.1) are dropped in both directions, and functions cannot set `X-Shoal-*` or
 * `X-Call-Id`. The HTTP server checks for invalid characters. */
import * as HeaderBlock from "../../../contract/protocol/HeaderBlock.ts"
import { hopByHop, listedIn } from "../../../contract/protocol/TransportHeaders.ts"

const longestCallId = 128
const callIdOf = /^[A-Za-z0-9._:+/=-]+$/

/** Returns the client's call ID if it is short and safe to log. */
export const callId = (sent: string | undefined): string | undefined =>
  sent !== undefined && sent.length <= longestCallId && callIdOf.test(sent) ? sent : undefined

/** Parses the nesting depth header. If there are several values, the highest wins. */
export const depth = (sent: string | undefined): number => {
  if (sent === undefined) return 0
  // The header has two values if both the runtime and the calling function set it.
  return sent.split(",", 8).reduce((deepest, text) => {
    const value = text.trim()
    return /^\d{1,4}$/.test(value) ? Math.max(deepest, Number(value)) : deepest
  }, 0)
}

const isOurs = (lower: string): boolean =>
  lower.charCodeAt(0) === 0x78 && (lower === "x-call-id" || lower.startsWith("x-shoal-"))

/** Matches the headers from which frameworks read the client's address or origin. */
const forwarding = /^(?:forwarded$|x-forwarded|(?:x-real|(?:x|true)-client)-ip$)/

const separator = /[^a-z\d-]/

/** Whether a lowercase name is another spelling of a header that the gateway controls, such as `x_shoal_schedule`.
 * Servers that follow CGI, including WSGI, Rack and PHP, turn dashes and other punctuation into underscores, so an app
 * could not tell the two apart. */
export const isAlias = (lower: string): boolean => {
  if (!separator.test(lower)) return false
  const name = lower.split(separator).join("-")
  return isOurs(name) || forwarding.test(name) || hopByHop.has(name) || name === "content-length"
}

/** Parsed request headers, with lowercase names and repeated values joined. */
export type Received = Readonly<Record<string, string | ReadonlyArray<string> | undefined>>

export interface Peer {
  /** The socket's remote address. */
  readonly address: string
  /** True for a trusted proxy, whose `X-Forwarded-For` is passed on unchanged. */
  readonly trusted: boolean
  /** True if none of the peer's forwarding headers may be passed on. */
  readonly isStranger?: boolean
}

type Treatment = "pass" | "drop" | "forwarding"

/** Caches the treatment of each name, since nearly all requests use the same few. */
const treatments = new Map<string, Treatment>()
const maxTreatments = 256

const treatmentOf = (name: string): Treatment => {
  const known = treatments.get(name)
  if (known !== undefined) return known
  const isDropped = hopByHop.has(name) || name === "expect" || isOurs(name) || isAlias(name)
  const treatment = isDropped ? "drop" : forwarding.test(name) ? "forwarding" : "pass"
  if (treatments.size >= maxTreatments) treatments.clear()
  if (name.length <= 64) treatments.set(name, treatment)
  return treatment
}

/** Builds the request headers for a function, adding the peer to `X-Forwarded-For`. `host` replaces the value of the
 * `Host` header. */
export const request = (received: Received, peer: Peer, host?: string): HeaderBlock.HeaderBlock => {
  const { connection } = received
  const own = listedIn(typeof connection === "string" ? connection : undefined)
  let block = ""
  let callers = peer.address
  for (const name in received) {
    const treatment = treatmentOf(name)
    if (treatment === "drop" || (treatment === "forwarding" && peer.isStranger === true) || own?.has(name)) continue
    const value = received[name]
    if (typeof value !== "string") {
      for (const each of value ?? []) block += HeaderBlock.line(name, each)
    } else if (name === "x-forwarded-for") {
      callers = peer.trusted ? value : `${value}, ${peer.address}`
    } else {
      block += HeaderBlock.line(name, name === "host" ? host ?? value : value)
    }
  }
  // gRPC servers check that trailers will reach the client.
  if (received["te"] === "trailers") block += HeaderBlock.line("te", "trailers")
  return block + HeaderBlock.line("x-forwarded-for", callers)
}

/** Counts the occurrences of a header. `name` must be lowercase. */
export const count = (raw: ReadonlyArray<string>, name: string): number => {
  let found = 0
  for (let at = 0; at < raw.length; at += 2) {
    const other = raw[at] ?? ""
    if (other.length === name.length && other.toLowerCase() === name) found++
  }
  return found
}

/** Whether a service worker scope stays under `/function/`. A wider scope could intercept the node's own routes. */
const isOwnScope = (scope: string): boolean => {
  const base = "http://node/function/name/"
  return URL.canParse(scope, base) && new URL(scope, base).pathname.startsWith("/function/")
}

export interface Reply {
  /** The declared `Content-Length`, or undefined if it is missing or invalid. */
  readonly length: number | undefined
  /** The `Trailer` header, which only a response without a length may have. */
  readonly trailer?: string
}

/** Appends a function's response headers to a flat list. `Content-Length` is returned separately. */
export const reply = (pairs: ReadonlyArray<readonly [string, string]>, into: Array<string>): Reply => {
  let length: number | undefined
  let trailer: string | undefined
  const own = listedIn(pairs.find((pair) => pair[0] === "connection")?.[1])
  for (const pair of pairs) {
    const name = pair[0]
    const value = pair[1]
    const lower = name.toLowerCase()
    if (lower === "content-length") {
      length = /^\d{1,15}$/.test(value) ? Number(value) : undefined
      continue
    }
    if (hopByHop.has(lower) || isOurs(lower) || own?.has(lower) === true) {
      if (lower === "trailer") trailer = trailer === undefined ? value : `${trailer}, ${value}`
      continue
    }
    if (lower === "service-worker-allowed" && !isOwnScope(value)) continue
    // The fast path skips validation for the exact name `Server-Timing`, which the gateway sets itself. Lowercase the
    // function's header so that it is still validated.
    into.push(lower === "server-timing" ? lower : name, value)
  }
  return trailer === undefined ? { length } : { length, trailer }
}
