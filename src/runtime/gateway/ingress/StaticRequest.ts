/** Decides which requests the static file server sees, so that other functions never load it. */
import type * as Link from "../../../platform/functions/protocol/Link.ts"
import type { Exchange, ResponseSink } from "../http/Exchange.ts"

export const mayBeFile = ({ options }: Link.Version, exchange: Exchange<ResponseSink>): boolean => {
  if (options === undefined) return false
  if (options.static !== undefined) return true
  const { hashedAssets, staticDirectory } = options
  if (staticDirectory === undefined && (hashedAssets === undefined || !exchange.url.includes(hashedAssets.path))) {
    return false
  }
  const { method, upgrade } = exchange.request
  return (method === "GET" || method === "HEAD") && upgrade !== true && !exchange.hasBody
}
