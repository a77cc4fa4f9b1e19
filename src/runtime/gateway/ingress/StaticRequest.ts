/** Decides which requests the static file server sees, so that other functions never load it. */
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Exchange } from "../http/Exchange.ts"

interface Asked extends Pick<Exchange, "hasBody" | "url"> {
  readonly request: Pick<Exchange["request"], "method" | "upgrade">
}

export const mayBeFile = ({ options }: Link.Version, exchange: Asked): boolean => {
  if (options === undefined) return false
  if (options.static !== undefined) return true
  const { hashedAssets, staticDirectory } = options
  if (staticDirectory === undefined && (hashedAssets === undefined || !exchange.url.includes(hashedAssets.path))) {
    return false
  }
  const { method, upgrade } = exchange.request
  return (method === "GET" || method === "HEAD") && upgrade !== true && !exchange.hasBody
}
