/** The dashboard's access to the admin API: its token, and the CORS headers that let it read responses.
 *
 * Only the token grants access. The dashboard's origin is `null`, like that of any sandboxed page, so any such page may read that it
 * was refused. */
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

/** Generates the seed of a node's dashboard tokens. An upgrade passes it on, so that open dashboards keep working. */
export const make = (): string => Crypto.randomBytes(24).toString("base64url")

/** Derives the dashboard token for a cluster key, so that removing the key revokes it. Without a key, the seed is the token. */
export const derive = (seed: string, keyToken: string | undefined): string =>
  keyToken === undefined ? seed : Crypto.createHmac("sha256", keyToken).update(seed).digest("base64url").slice(0, 32)

/** Lets a sandboxed page read the response. Returns true if the request was a preflight, which is now answered. */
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
