/** Determines a caller's IP address and origin from the connection or from trusted proxy headers. PURE.
 *
 * Each proxy appends its client's address to the forwarding header, so the header is read from right to left, up to the
 * first untrusted address. `X-Forwarded-*` takes precedence over `Forwarded` (RFC 7239), because most proxies pass
 * `Forwarded` through unchecked. */

export interface Caller {
  /** The scheme and host that the caller used, such as `https://shop.example`. */
  readonly origin: string
  /** The caller's IP address. */
  readonly client: string
  /** The `X-Forwarded-Prefix` header, if it is trusted. */
  readonly prefix?: string
}

export interface Trust {
  /** Whether an address belongs to a trusted proxy. */
  readonly proxy: (address: string) => boolean
  /** Whether the forwarded host is trusted too. */
  readonly host: boolean
  /** Whether the forwarded path prefix is trusted too. */
  readonly prefix: boolean
  /** Called when a trusted proxy sends an untrusted header that would have changed the result. */
  readonly onIgnored?: (header: "x-forwarded-host" | "x-forwarded-prefix") => void
}

export interface Request {
  readonly headers: Readonly<Record<string, string | ReadonlyArray<string> | undefined>>
  readonly host: string
  /** The socket's remote address. */
  readonly peer: string
  /** The scheme of the connection itself. Defaults to `http`. */
  readonly scheme?: "http" | "https"
}

/** Caches origins by host, since nearly all calls use the same few hosts. */
const origins = { http: new Map<string, string>(), https: new Map<string, string>() }
const maxOrigins = 64

/** Returns the normalized origin for a `Host` header, or undefined if the header is invalid. */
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

/** Strips the port, brackets, quotes and IPv4-mapped prefix from an address. */
export const addressOf = (text: string): string => {
  const bare = text.trim().replace(/^"(.*)"$/, "$1")
  const host = /^\[([^\]]*)\](?::\d+)?$/.exec(bare)?.[1] ?? /^([\d.]+):\d+$/.exec(bare)?.[1] ?? bare
  return host.replace(/^::ffff:(?=[\d.]+$)/i, "")
}

/** Builds a `Host` value for a request that has none. */
export const hostOf = (address = "", port = 0): string => {
  const bare = addressOf(address)
  return `${bare.includes(":") ? `[${bare}]` : bare}:${port}`
}

/** Longer `Forwarded` headers are ignored. */
const maxForwarded = 1024

type Field = "for" | "proto" | "host"

const textOf = (value: string | ReadonlyArray<string> | undefined): string | undefined =>
  typeof value === "string" ? value : value?.join(",")

const split = (text: string | undefined): ReadonlyArray<string> =>
  text === undefined ? [] : text.split(",").map((part) => part.trim())

/** Reads the forwarding headers into lists with one element per proxy, outermost first. */
const readForwarding = ({ headers }: Request): Readonly<Record<Field, ReadonlyArray<string>>> | undefined => {
  const addresses = headers["x-forwarded-for"]
  const schemes = headers["x-forwarded-proto"]
  const hosts = headers["x-forwarded-host"]
  if (addresses !== undefined || schemes !== undefined || hosts !== undefined) {
    return { for: split(textOf(addresses)), proto: split(textOf(schemes)), host: split(textOf(hosts)) }
  }
  const forwarded = textOf(headers["forwarded"])
  return forwarded === undefined || forwarded.length > maxForwarded ? undefined : parseForwarded(forwarded)
}

/** Parses a `Forwarded` header. Missing parameters become empty strings. */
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

const locate = (request: Request, trust: Trust): Caller | undefined => {
  const chain = readForwarding(request)
  if (chain === undefined || !trust.proxy(request.peer)) {
    const origin = originOf(request.scheme ?? "http", request.host)
    return origin === undefined ? undefined : { origin, client: request.peer }
  }
  let client = request.peer
  let proxies = 0
  while (proxies < chain.for.length && trust.proxy(client)) {
    const named = addressOf(chain.for[chain.for.length - 1 - proxies] ?? "")
    // A proxy may hide its client's address (RFC 7239 6.3), in which case earlier entries cannot be trusted.
    if (!/^[\d.]+$|^[\dA-Fa-f:.%]*:[\dA-Fa-f:.%]*$/.test(named)) break
    client = named
    proxies++
  }
  /** Picks the outermost trusted proxy's value. There may be fewer values than proxies if one overwrote the header. */
  const first = (values: ReadonlyArray<string>) => values[Math.max(0, values.length - Math.max(1, proxies))]
  const scheme = (first(chain.proto)?.toLowerCase() ?? request.scheme) === "https" ? "https" : "http"
  const host = first(chain.host)
  if (!trust.host && host && host.toLowerCase() !== request.host.toLowerCase()) trust.onIgnored?.("x-forwarded-host")
  const named = trust.host ? host : undefined
  const origin = (named === undefined ? undefined : originOf(scheme, named)) ?? originOf(scheme, request.host)
  return origin === undefined ? undefined : { origin, client }
}

/** Identifies the caller, or returns undefined if the host is invalid. */
export const of = (request: Request, trust: Trust): Caller | undefined => {
  const caller = locate(request, trust)
  const prefix = request.headers["x-forwarded-prefix"]
  if (caller === undefined || typeof prefix !== "string" || !trust.proxy(request.peer)) return caller
  if (trust.prefix) return { ...caller, prefix }
  if (prefix !== "" && prefix !== "/") trust.onIgnored?.("x-forwarded-prefix")
  return caller
}
