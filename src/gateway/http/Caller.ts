/** Who calls, and under which address: as the connection and the `Host` tell it, or as a trusted proxy does. PURE.
 *
 * Boundary: which proxies are trusted is decided by whoever is asked through `Trust`. Of several proxies each adds the one
 * that called it, so the lists are read from their end, for as long as their authors are trusted. `X-Forwarded-*` goes
 * before `Forwarded` (RFC 7239): most proxies set the former and pass on whatever a caller wrote into the latter. */

export interface Caller {
  /** Scheme and host under which the caller asked, such as `https://shop.example`. */
  readonly origin: string
  /** IP address of the caller. */
  readonly client: string
}

export interface Trust {
  /** Whether what this address says of its own caller is believed. */
  readonly proxy: (address: string) => boolean
  /** Whether the host that a proxy names is believed too. */
  readonly host: boolean
}

export interface Asked {
  readonly headers: Readonly<Record<string, string | ReadonlyArray<string> | undefined>>
  readonly host: string
  /** Address of the other end of the connection. */
  readonly peer: string
}

/** The last few origins by their hosts: nearly all calls come under the same ones. */
const origins = { http: new Map<string, string>(), https: new Map<string, string>() }
const maxOrigins = 64

/** The origin of a `Host` as it is in URLs; undefined when it is not a host. */
export const originOf = (scheme: "http" | "https", host: string): string | undefined => {
  const known = origins[scheme].get(host)
  if (known !== undefined) return known
  const text = `${scheme}://${host}`
  if (!/^[^\s/?#@\\]+$/.test(host) || !URL.canParse(text)) return undefined
  const { origin } = new URL(text)
  if (origins[scheme].size >= maxOrigins) origins[scheme].clear()
  origins[scheme].set(host, origin)
  return origin
}

/** An address without port, brackets, quotes, or the prefix that IPv4 gets on an IPv6 socket. */
export const addressOf = (text: string): string => {
  const bare = text.trim().replace(/^"(.*)"$/, "$1")
  const host = /^\[([^\]]*)\](?::\d+)?$/.exec(bare)?.[1] ?? /^([\d.]+):\d+$/.exec(bare)?.[1] ?? bare
  return host.replace(/^::ffff:(?=[\d.]+$)/i, "")
}

/** Address and port as a `Host` has them, for a request without one. */
export const hostOf = (address = "", port = 0): string => {
  const bare = addressOf(address)
  return `${bare.includes(":") ? `[${bare}]` : bare}:${port}`
}

/** A longer `Forwarded` is no work of proxies. */
const maxForwarded = 1024

type Field = "for" | "proto" | "host"

const textOf = (value: string | ReadonlyArray<string> | undefined): string | undefined =>
  typeof value === "string" ? value : value?.join(",")

const split = (text: string | undefined): ReadonlyArray<string> =>
  text === undefined ? [] : text.split(",").map((part) => part.trim())

/** What proxies say, one element for each, the oldest first. */
const toldBy = ({ headers }: Asked): Readonly<Record<Field, ReadonlyArray<string>>> | undefined => {
  const addresses = headers["x-forwarded-for"]
  const schemes = headers["x-forwarded-proto"]
  const hosts = headers["x-forwarded-host"]
  if (addresses !== undefined || schemes !== undefined || hosts !== undefined) {
    return { for: split(textOf(addresses)), proto: split(textOf(schemes)), host: split(textOf(hosts)) }
  }
  const forwarded = textOf(headers["forwarded"])
  return forwarded === undefined || forwarded.length > maxForwarded ? undefined : parseForwarded(forwarded)
}

/** The elements of a `Forwarded` header; what an element does not say is empty. */
export const parseForwarded = (text: string): Readonly<Record<Field, ReadonlyArray<string>>> => {
  const elements = text.match(/(?:"(?:\\.|[^"\\])*"|[^,])+/g) ?? []
  const read = (field: Field) => {
    const pattern = new RegExp(`(?:^|;)\\s*${field}=("(?:\\\\.|[^"\\\\])*"|[^;"\\s]*)`, "i")
    return elements.map((element) => {
      const value = pattern.exec(element)?.[1] ?? ""
      return value.startsWith(`"`) ? value.slice(1, -1).replace(/\\(.)/g, "$1") : value
    })
  }
  return { for: read("for"), proto: read("proto"), host: read("host") }
}

/** Undefined when the host is not one. */
export const of = (asked: Asked, trust: Trust): Caller | undefined => {
  const told = toldBy(asked)
  if (told === undefined || !trust.proxy(asked.peer)) {
    const origin = originOf("http", asked.host)
    return origin === undefined ? undefined : { origin, client: asked.peer }
  }
  let client = asked.peer
  let proxies = 0
  while (proxies < told.for.length && trust.proxy(client)) {
    const named = addressOf(told.for[told.for.length - 1 - proxies] ?? "")
    // A proxy may hide its caller (RFC 7239 6.3): what stands before it has no known author.
    if (!/^[\d.]+$|^[\dA-Fa-f:.%]*:[\dA-Fa-f:.%]*$/.test(named)) break
    client = named
    proxies++
  }
  /** What the first trusted proxy said; one that replaces what was there leaves a shorter list. */
  const first = (values: ReadonlyArray<string>) => values[Math.max(0, values.length - Math.max(1, proxies))]
  const scheme = first(told.proto)?.toLowerCase() === "https" ? "https" : "http"
  const named = trust.host ? first(told.host) : undefined
  const origin = (named === undefined ? undefined : originOf(scheme, named)) ?? originOf(scheme, asked.host)
  return origin === undefined ? undefined : { origin, client }
}
