/** Headers on their way through the gateway: which of them are a connection's own, which are ours. PURE.
 *
 * Boundary: names and values only; they are written and checked for forbidden characters by the HTTP server.
 * Headers that belong to one connection (RFC 9110 7.6.1) are passed in neither direction, and what the platform tells
 * about a call (`X-Shoal-*`, `X-Call-Id`) cannot be said by a function in its place. */

export type Pair = [name: string, value: string]

const hopByHop = new Set([
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authorization",
  "proxy-connection",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade"
])

const longestCallId = 128
const callIdOf = /^[A-Za-z0-9._:+/=-]+$/

/** The caller's call id if it is one we would print: visible, short, without surprises. */
export const callId = (sent: string | undefined): string | undefined =>
  sent !== undefined && sent.length <= longestCallId && callIdOf.test(sent) ? sent : undefined

/** How deep in calls of functions by functions a request is, as it says itself: it can only make itself deeper. */
export const depth = (sent: string | undefined): number => {
  if (sent === undefined) return 0
  // A function that sets the header too makes two values of it.
  return sent.split(",", 8).reduce((deepest, text) => {
    const value = text.trim()
    return /^\d{1,4}$/.test(value) ? Math.max(deepest, Number(value)) : deepest
  }, 0)
}

/** Names listed in `Connection` belong to the connection too. */
const listed = (connection: string | undefined): ReadonlySet<string> | undefined => {
  if (connection === undefined || connection.length > 1024) return undefined
  const lower = connection.toLowerCase()
  if (lower === "keep-alive" || lower === "close") return undefined
  return new Set(lower.split(",").map((name) => name.trim()))
}

const isOurs = (lower: string): boolean =>
  lower.charCodeAt(0) === 0x78 && (lower === "x-call-id" || lower.startsWith("x-shoal-"))

/** Headers as the HTTP server has them: names in lower case, repeated ones joined. */
export type Received = Readonly<Record<string, string | ReadonlyArray<string> | undefined>>

/** Whom the gateway was called by. */
export interface Peer {
  /** Address of the other end of the connection. */
  readonly address: string
  /** It is a proxy that tells its caller itself. */
  readonly trusted: boolean
}

/** A request's headers as the function gets them. As any proxy does, the gateway adds to `X-Forwarded-For` whom it was
 * called by. */
export const request = (received: Received, peer: Peer): Array<Pair> => {
  const { connection } = received
  const own = listed(typeof connection === "string" ? connection : undefined)
  const pairs: Array<Pair> = []
  let callers = false
  for (const name in received) {
    if (hopByHop.has(name) || name === "expect" || isOurs(name) || own?.has(name) === true) continue
    const value = received[name]
    if (typeof value !== "string") { for (const each of value ?? []) pairs.push([name, each]) }
    else if (name === "x-forwarded-for") {
      callers = true
      pairs.push([name, peer.trusted ? value : `${value}, ${peer.address}`])
    } else pairs.push([name, value])
  }
  if (!callers) pairs.push(["x-forwarded-for", peer.address])
  return pairs
}

/** How many fields of this name, in lower case, a request has. */
export const count = (raw: ReadonlyArray<string>, name: string): number => {
  let found = 0
  for (let at = 0; at < raw.length; at += 2) {
    const other = raw[at] ?? ""
    if (other.length === name.length && other.toLowerCase() === name) found++
  }
  return found
}

/** Whether a service worker of that scope stays among the pages of functions: in a wider one it could answer in the node's place. */
const isOwnScope = (scope: string): boolean => {
  const base = "http://node/function/name/"
  return URL.canParse(scope, base) && new URL(scope, base).pathname.startsWith("/function/")
}

/** What a function's answer says of its body, and whether its headers were usable at all. */
export interface Reply {
  /** As it declared it, undefined when it did not or not as a number. */
  readonly length: number | undefined
}

/** Appends a function's reply headers to a flat list; `content-length` is left to the caller. */
export const reply = (pairs: ReadonlyArray<readonly [string, string]>, into: Array<string>): Reply => {
  let length: number | undefined
  const own = listed(pairs.find((pair) => pair[0] === "connection")?.[1])
  for (const pair of pairs) {
    const name = pair[0]
    const value = pair[1]
    const lower = name.toLowerCase()
    if (lower === "content-length") {
      length = /^\d{1,15}$/.test(value) ? Number(value) : undefined
      continue
    }
    if (hopByHop.has(lower) || isOurs(lower) || own?.has(lower) === true) continue
    if (lower === "service-worker-allowed" && !isOwnScope(value)) continue
    // The fast path skips validation for the gateway's own spelling, `Server-Timing`.
    into.push(lower === "server-timing" ? lower : name, value)
  }
  return { length }
}
