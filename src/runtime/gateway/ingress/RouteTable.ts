/** Maps a request's host and path to a function, for every listener and both HTTP parsers. PURE.
 *
 * An exact host takes precedence over a wildcard, and the longest matching path prefix wins. The cost of a lookup does
 * not depend on the number of domains: it takes two map reads for the host and a bounded number of reads for the
 * path.
 *
 * A domain's path is normalized before it is matched. Under `/function/NAME`, only the rest of the path is normalized,
 * because a proxy that publishes one such prefix must not expose other functions or the node's own routes. */
import * as Target from "../../../contract/protocol/Target.ts"
import * as DomainPattern from "../../../platform/domains/DomainPattern.ts"
import type { Route } from "../../../platform/domains/DomainRecord.ts"
import * as RequestPath from "./RequestPath.ts"

export interface Match extends Target.Target {
  /** True if a domain matched, rather than `/function/NAME`. */
  readonly isDomain?: true
  /** True for `/async-function/NAME`, which enqueues a job. Never set for a domain match. */
  readonly isAsync?: true
  /** The whole path and query, if normalizing may have changed them. */
  readonly normalized?: string
}

/** `not-found` means that the URL is reserved for functions, but no function serves it. */
export type Resolution = Match | "not-found"

/** Function names by path prefix. */
type Prefixes = Map<string, string>

/** Normalizes a `Host` header by removing the port and any trailing dot. */
export const hostName = (header: string): string => {
  const colon = header.indexOf(":")
  const name = (colon === -1 ? header : header.slice(0, colon)).toLowerCase()
  return name.endsWith(".") ? name.slice(0, -1) : name
}

/** Whether a `Host` header has the form of a domain, as opposed to an IP address or a single-label name. */
export const mayBeDomain = (header: string): boolean => /\.\d*[^\d.][^.]*$/.test(hostName(header))

const matchPath = (prefixes: Prefixes, url: string): Resolution | undefined => {
  let name = prefixes.get("")
  let base = ""
  if (name === undefined || prefixes.size > 1) {
    let prefix = ""
    for (const segment of (url.split("?", 1)[0] ?? "").split("/", DomainPattern.maxSegments + 1).slice(1)) {
      const owner = prefixes.get(prefix += `/${segment}`)
      if (owner !== undefined) [name, base] = [owner, prefix]
    }
  }
  if (name === undefined) return undefined
  const rest = url.slice(base.length)
  if (base !== "" && RequestPath.mayEscape(rest)) return "not-found"
  return { name, ref: undefined, url: rest.startsWith("/") ? rest : `/${rest}`, base, isDomain: true }
}

const matchFunction = (url: string): Resolution => {
  const target = Target.parse(url)
  if (target === undefined) return "not-found"
  const rest = RequestPath.normalize(target.url)
  return rest === target.url ? target : { ...target, url: rest, normalized: target.base + rest }
}

const matchAsync = (url: string): Resolution | undefined => {
  if (!url.startsWith(Target.asyncPrefix)) return undefined
  const match = matchFunction(Target.prefix + url.slice(Target.asyncPrefix.length))
  return match === "not-found" ? match : { ...match, isAsync: true }
}

export class RouteTable {
  /** Keyed by host. Wildcards keep their `*.`. */
  readonly #hosts = new Map<string, Prefixes>()
  /** Domains by the name of their catalog record. */
  readonly #domains = new Map<string, string>()

  /** Applies a change from the catalog. An undefined route removes the domain. */
  update(record: string, route: Route | undefined): void {
    const domain = route?.domain ?? this.#domains.get(record)
    if (domain === undefined) return
    const { host, prefix } = DomainPattern.split(domain)
    const prefixes = this.#hosts.get(host) ?? new Map<string, string>()
    if (route === undefined) {
      this.#domains.delete(record)
      prefixes.delete(prefix)
      if (prefixes.size === 0) this.#hosts.delete(host)
    } else {
      this.#domains.set(record, domain)
      this.#hosts.set(host, prefixes.set(prefix, route.function))
    }
  }

  /** Whether any domain uses this host. */
  hasHost(host: string): boolean {
    return this.resolveDomain(host, "/") !== undefined
  }

  /** Matches domains only. Returns undefined if no domain uses the host. */
  resolveDomain(host: string, url: string): Resolution | undefined {
    if (this.#hosts.size === 0 || !url.startsWith("/")) return undefined
    const normalized = RequestPath.normalize(url)
    const match = this.#matchHost(hostName(host), normalized)
    return normalized === url || typeof match !== "object" ? match : { ...match, normalized }
  }

  #matchHost(name: string, url: string): Resolution | undefined {
    const exact = this.#hosts.get(name)
    const match = exact && matchPath(exact, url)
    if (match !== undefined) return match
    const dot = name.indexOf(".")
    const wildcard = dot > 0 ? this.#hosts.get(`*${name.slice(dot)}`) : undefined
    return wildcard === undefined ? exact && "not-found" : matchPath(wildcard, url) ?? "not-found"
  }

  /** Matches domains, then `/function/NAME`. Returns undefined if the request is for the node itself. */
  resolve(host: string, url: string): Resolution | undefined {
    return this.resolveDomain(host, url) ??
      (url.startsWith(Target.prefix) ? matchFunction(url) : matchAsync(url))
  }
}
