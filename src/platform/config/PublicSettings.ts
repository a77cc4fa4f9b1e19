/** Parses the settings of the internet-facing listeners and the proxies in front of them. PURE. */
import * as Result from "effect/Result"
import { type Endpoint, isNetwork } from "../../library/settings/Endpoint.ts"
import * as MemberSettings from "../../library/settings/MemberSettings.ts"
import { keyAdvice, type Parser } from "../../library/settings/Setting.ts"
import * as DomainPattern from "../domains/DomainPattern.ts"

/** Parses `:PORT` or `PORT`. The empty host stands for all interfaces, over both IPv4 and IPv6. */
export const parseBarePort = (text: string): Endpoint | undefined => {
  const port = Number(/^:?(\d{1,5})$/.exec(text)?.[1])
  return port <= 65_535 ? { host: "", port } : undefined
}

export const address: Parser<Endpoint> = (text, context) => {
  const bare = parseBarePort(text)
  return bare === undefined ? MemberSettings.localAddress(text, context) : Result.succeed(bare)
}

export const tlsAddress: Parser<Endpoint> = (text, context) =>
  context.keyed === true
    ? address(text, context)
    : Result.fail(`certificates are stored encrypted, so the node needs a cluster key; ${keyAdvice}`)

/** Adds headers to --trust-proxy. It has no flag or file key. */
export const headersVariable = "SHOAL_TRUST_PROXY_HEADERS"

export const proxyHeaders = ["x-forwarded-host", "x-forwarded-prefix"]

const proxyKeywords = ["loopback", "none", ...proxyHeaders]

export const proxy: Parser<string> = (text) =>
  proxyKeywords.includes(text) || isNetwork(text)
    ? Result.succeed(text)
    : Result.fail(`"${text}" is not an IP address, a subnet (such as 10.0.0.0/8) or one of ${proxyKeywords.join(", ")}`)

/** Returns the canonical form of an admin domain. */
export const parseAdminDomain = (text: string): Result.Result<string, string> =>
  Result.flatMap(
    Result.mapError(DomainPattern.parse(text), () => `"${text}" is not a host name such as admin.example.com`),
    (host) =>
      /[*/]/.test(host)
        ? Result.fail(`"${text}" must be a single host name, without a wildcard or a path`)
        : Result.succeed(host)
  )
