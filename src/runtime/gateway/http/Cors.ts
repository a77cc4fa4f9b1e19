/** Adds CORS headers to platform errors on function routes, so that web pages can read them. PURE.
 *
 * These errors contain nothing private, so any origin may read them without credentials. Credentials are allowed only
 * if the function itself has allowed them for that origin in an earlier response. Functions handle their own preflight
 * requests. */
import * as Bounded from "../../../os/Bounded.ts"

/** The (function, origin) pairs for which credentials are allowed, in LRU order. */
export type Grants = Set<string>

export const maxGrants = 1000

export const make = (): Grants => new Set()

interface Request {
  readonly name: string
  readonly origin: string
}

const keyOf = ({ name, origin }: Request): string => `${name} ${origin}`

/** Records whether a response allows credentials. `headers` alternates lowercase names and values. */
export const learn = (self: Grants, request: Request, headers: ReadonlyArray<string>): void => {
  let origin: string | undefined
  let credentials = false
  for (let at = 0; at < headers.length; at += 2) {
    if (headers[at] === "access-control-allow-origin") origin = headers[at + 1]
    if (headers[at] === "access-control-allow-credentials") credentials = headers[at + 1] === "true"
  }
  const key = keyOf(request)
  self.delete(key)
  if (!credentials || origin !== request.origin) return
  Bounded.trim(self.add(key), maxGrants)
}

const exposed = ["Access-Control-Expose-Headers", "Retry-After, X-Call-Id", "Vary", "Origin"]

/** Returns the CORS headers for an error response. */
export const headers = (self: Grants, request: Request): ReadonlyArray<string> =>
  self.has(keyOf(request))
    ? ["Access-Control-Allow-Origin", request.origin, "Access-Control-Allow-Credentials", "true", ...exposed]
    : ["Access-Control-Allow-Origin", "*", ...exposed]
