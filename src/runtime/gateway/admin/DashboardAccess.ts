/** Provides the token and CORS headers that the dashboard needs to use the admin API.
 *
 * Every sandboxed page has the origin `null`, so CORS headers that allow the dashboard also allow any other sandboxed
 * page. Without the token, however, a page receives only an error response. */
import * as Crypto from "node:crypto"
import type * as Exchange from "../http/Exchange.ts"

export const tokenPath = "/system/token"

const readable = [
  "Access-Control-Allow-Origin",
  "null",
  "Access-Control-Expose-Headers",
  "Retry-After, X-Call-Id, X-Shoal-Next",
  "Vary",
  "Origin"
]

const permission = [
  "Access-Control-Allow-Methods",
  "GET, POST, PUT, DELETE",
  "Access-Control-Allow-Headers",
  "Authorization, Content-Type",
  "Access-Control-Max-Age",
  "7200"
]

/** Generates the seed for a node's dashboard tokens. The seed is preserved across upgrades, so that open dashboards
 * keep working. */
export const make = (): string => Crypto.randomBytes(24).toString("base64url")

/** Derives a dashboard token from a cluster key, so that removing the key revokes the token. Without a key, the seed
 * is the token. */
export const derive = (seed: string, keyToken: string | undefined): string =>
  keyToken === undefined ? seed : Crypto.createHmac("sha256", keyToken).update(seed).digest("base64url").slice(0, 32)

/** Adds CORS headers for sandboxed pages. If the request is a preflight request, responds to it and returns true. */
export const handleCors = (exchange: Exchange.Exchange): boolean => {
  const { headers, method } = exchange.request
  if (headers.origin !== "null") return false
  exchange.readable = readable
  if (method !== "OPTIONS" || headers["access-control-request-method"] === undefined) return false
  exchange.answer(200, "text/plain", "", [...readable, ...permission])
  return true
}

/** Responds to an authenticated request for the token. */
export const respond = (exchange: Exchange.Exchange, token: string): void => {
  if (exchange.request.method !== "POST") return exchange.error("method-not-allowed", {}, ["Allow", "POST"])
  const body = JSON.stringify({ token })
  exchange.answer(200, "application/json", body, [...exchange.readable, "Cache-Control", "no-store"])
}
