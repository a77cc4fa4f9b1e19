/** Parses a node's addresses and the other settings that it presents to the cluster. PURE. */
import type * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Endpoint from "./Endpoint.ts"
import { each, keyAdvice, matching, type Parser } from "./Setting.ts"

/** A cluster key. Pass the output of `shoal key generate` as a plain or `Redacted` string, or pass the raw bytes as a
 * `Redacted` value. */
export type Key = string | Redacted.Redacted<string> | Redacted.Redacted<Uint8Array>

export const name = matching(
  /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/,
  "is not a valid node name; use 1 to 63 letters, digits, dots, dashes or underscores"
)

export const identifier = matching(/^[\x21-\x7e]{1,64}$/, "must be 1 to 64 printable characters without spaces")

/** Parses a local address whose host may be an interface name or a subnet. */
export const localAddress: Parser<Endpoint.Endpoint> = (text, { addressOn, from }) => {
  const [, bracketed, plain, port = ""] = /^(?:\[([^[\]]+)\]|([^[\]:]+)):(\d{1,5})$/.exec(text) ?? []
  const place = bracketed ?? plain ?? ""
  const isSubnet = place.includes("/") && Endpoint.isNetwork(place)
  if (isSubnet && /(?:^|[.:])0\d+\.|\.0\d/.test(place)) {
    return Result.fail(`write the subnet ${place} without leading zeros`)
  }
  const host = isSubnet || plain !== undefined && !Endpoint.isIPv4(plain) ? addressOn?.(place) : undefined
  if (isSubnet && host === undefined) return Result.fail(`no local address is in the subnet ${place}`)
  return Result.mapError(
    Endpoint.parse(host === undefined ? text : Endpoint.format({ host, port: Number(port) })),
    (why) => from === "--data" && text.includes("/") ? `${why}; did you mean --data-dir?` : why
  )
}

export const listener: Parser<Endpoint.Endpoint> = (text, context) =>
  Result.flatMap(localAddress(text, context), (at) => {
    if (!Endpoint.isLoopback(at.host) && context.keyed !== true) {
      return Result.fail(
        `${at.host} is reachable from other machines, so the node needs a cluster key; ${keyAdvice}, ` +
          `or use a loopback address such as ${Endpoint.format({ ...at, host: "127.0.0.1" })}`
      )
    }
    return Result.succeed(at.host.toLowerCase() === "localhost" ? { ...at, host: "127.0.0.1" } : at)
  })

const connectable = (parse: Parser<Endpoint.Endpoint>): Parser<Endpoint.Endpoint> => (text, context) =>
  Result.filterOrFail(parse(text, context), ({ port }) => port !== 0, () => `"${text}" must have a non-zero port`)

export const advertised: Parser<Endpoint.Endpoint> = (text, context) =>
  Result.filterOrFail(
    connectable(localAddress)(text, context),
    ({ host }) => Endpoint.isIPv4(host) || Endpoint.isIPv6(host),
    ({ host }) => `"${host}" must be an IP address, not a host name`
  )

export const seeds: Parser<ReadonlyArray<string>, ReadonlyArray<string>> = (texts, context) =>
  texts.length > 64
    ? Result.fail(`${texts.length} addresses given, but at most 64 are allowed`)
    : Result.map(each(connectable(Endpoint.parse))(texts, context), (all) => all.map(Endpoint.format))

export const datagramSize: Parser<number> = (text) => {
  const bytes = /^\d{4,5}$/.test(text) ? Number(text) : 0
  return bytes >= 1200 && bytes <= 65_507
    ? Result.succeed(bytes)
    : Result.fail(`"${text}" must be between 1200 and 65507 bytes`)
}

/** The size limit for all tags combined. Tags share the 512 bytes of member metadata with the node's addresses. */
const tagBytes = 256

export const tags: Parser<Record<string, string>, ReadonlyArray<string>> = (texts) => {
  const parsed: Record<string, string> = {}
  let size = 0
  for (const text of texts) {
    const at = text.indexOf("=")
    const key = text.slice(0, at)
    if (at < 1 || !/^[A-Za-z0-9][A-Za-z0-9._/-]{0,62}$/.test(key)) {
      return Result.fail(`"${text}" is not KEY=VALUE, such as zone=a`)
    }
    parsed[key] = text.slice(at + 1)
    size += new TextEncoder().encode(text).length
    if (size > tagBytes) return Result.fail(`the tags exceed the limit of ${tagBytes} bytes`)
  }
  return Result.succeed(parsed)
}
