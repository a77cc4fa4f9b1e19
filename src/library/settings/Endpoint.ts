/** Validates HOST:PORT settings and explains common mistakes. Host names are not resolved. PURE. */
import * as Result from "effect/Result"
import * as HostPort from "../membership/HostPort.ts"

export interface Endpoint {
  /** An IPv4 or IPv6 address without brackets, or a host name. */
  readonly host: string
  readonly port: number
}

/** Parses an address such as `127.0.0.1:7946`, `[::1]:7946` or `node-a.example:7946`. Fails with a message for the
 * user. */
export const parse = (text: string): Result.Result<Endpoint, string> => {
  const parsed = HostPort.parse(text)
  if (typeof parsed === "string") return Result.fail(`"${text}" ${explain(text, parsed)}`)
  const { host } = parsed
  if (/\s/.test(host)) return Result.fail(`"${text}" ${explain(text)}`)
  if (text.startsWith("[")) {
    if (host.includes("%")) {
      return Result.fail(
        `"${text}" has a zone, which other machines cannot use; choose an address that is not link-local`
      )
    }
    return isIPv6(host) ? Result.succeed(parsed) : Result.fail(`"${text}" is not an IPv6 address in brackets`)
  }
  if (isIPv4(host) || isHostName(host)) return Result.succeed(parsed)
  return Result.fail(`"${host}" in "${text}" is neither an IP address nor a host name`)
}

const explain = (text: string, problem?: HostPort.Problem): string => {
  if (problem === "no-host") return `has no host; try 127.0.0.1:${/:(\d+)$/.exec(text)?.[1] ?? 7946}`
  if (problem === "no-port") return `has no port; try ${text}7946`
  if (problem === "port-too-large") return "has an invalid port; the maximum is 65535"
  const authority = /^[a-z][a-z0-9+.-]*:\/\/([^/?#\s]*)/i.exec(text)?.[1] ?? /^([^\s/]+:\d+)\/.*$/.exec(text)?.[1]
  if (authority !== undefined) return `is a URL; write only HOST:PORT, such as ${authority || "127.0.0.1:7946"}`
  const parts = text.split(/[\s,;]+/).filter((part) => part !== "")
  if (parts.length > 1 && parts.every((part) => Result.isSuccess(parse(part)))) {
    return `contains several addresses; use ${parts.join(",")} in an environment variable, or repeat the flag`
  }
  return problem === "needs-brackets"
    ? "is not HOST:PORT; an IPv6 address needs brackets, as in [::1]:7946"
    : "is not HOST:PORT, such as 127.0.0.1:7946"
}

export const format = ({ host, port }: Endpoint): string => host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`

export { isLoopback } from "../membership/Loopback.ts"

export const isIPv4 = (host: string): boolean => {
  const parts = host.split(".")
  return parts.length === 4 && parts.every((part) => /^\d{1,3}$/.test(part) && Number(part) <= 255)
}

/** Whether `host` is an IPv6 address. At most one `::` is allowed, and an embedded IPv4 address counts as two
 * groups. */
export const isIPv6 = (host: string): boolean => {
  const halves = host.split("::")
  if (halves.length > 2) return false
  const groups = halves.flatMap((half) => half === "" ? [] : half.split(":"))
  const tail = groups.at(-1)
  const embedded = tail !== undefined && tail.includes(".")
  if (embedded && !isIPv4(tail)) return false
  const plain = embedded ? groups.slice(0, -1) : groups
  if (!plain.every((group) => /^[0-9a-fA-F]{1,4}$/.test(group))) return false
  const count = plain.length + (embedded ? 2 : 0)
  return halves.length === 2 ? count <= 7 : count === 8
}

/** Whether the text is an IP address or a subnet such as `10.0.0.0/8`. */
export const isNetwork = (text: string): boolean => {
  const [address = "", bits, ...more] = text.split("/")
  const maxBits = isIPv4(address) ? 32 : isIPv6(address) ? 128 : -1
  return maxBits > 0 && more.length === 0 && (bits === undefined || (/^\d{1,3}$/.test(bits) && Number(bits) <= maxBits))
}

const isHostName = (host: string): boolean =>
  host.length <= 253 && !/^[\d.]+$/.test(host) &&
  host.replace(/\.$/, "").split(".").every((label) => /^[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9])?$/.test(label))

/** Whether an IP address belongs to a private network. */
export const isPrivate = (address: string): boolean =>
  /^(?:10\.|192\.168\.|172\.(?:1[6-9]|2\d|3[01])\.|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|f[cd])/.test(address)
