/** Lets web pages of other origins read the platform's errors of a function, as they read its answers. PURE.
 *
 * A browser hides an answer without `Access-Control-Allow-Origin` from the page that asked, and reports any error as a
 * missing permission. An error of the platform tells nothing that depends on who asks, so every page may read it, without
 * credentials. A page that the function itself allows to send credentials gets its error under the same permission.
 * Boundary: only for functions, never for administration. Preflight requests are the function's to answer. */

/** Permissions with credentials that functions gave, by function and origin, the least recently given first. */
export type Grants = Set<string>

export const maxGrants = 1000

export const make = (): Grants => new Set()

interface Asked {
  readonly name: string
  readonly origin: string
}

const keyOf = ({ name, origin }: Asked): string => `${name} ${origin}`

/** Remembers what a function's answer allows; `headers` are names and values in turn, the names in lower case. */
export const learn = (self: Grants, asked: Asked, headers: ReadonlyArray<string>): void => {
  let origin: string | undefined
  let credentials = false
  for (let at = 0; at < headers.length; at += 2) {
    if (headers[at] === "access-control-allow-origin") origin = headers[at + 1]
    if (headers[at] === "access-control-allow-credentials") credentials = headers[at + 1] === "true"
  }
  const key = keyOf(asked)
  self.delete(key)
  if (!credentials || origin !== asked.origin) return
  const [oldest] = self
  if (oldest !== undefined && self.size >= maxGrants) self.delete(oldest)
  self.add(key)
}

const exposed = ["Access-Control-Expose-Headers", "Retry-After, X-Call-Id", "Vary", "Origin"]

/** The headers of an error. */
export const headers = (self: Grants, asked: Asked): ReadonlyArray<string> =>
  self.has(keyOf(asked))
    ? ["Access-Control-Allow-Origin", asked.origin, "Access-Control-Allow-Credentials", "true", ...exposed]
    : ["Access-Control-Allow-Origin", "*", ...exposed]
