/** Matches host names against certificate names. PURE. */
import * as Result from "effect/Result"
import * as DomainPattern from "../domains/DomainPattern.ts"

export const isWildcard = (host: string): boolean => host.startsWith("*.")

/** Finds the entry for a host, or else for the wildcard that covers it. As in TLS, a wildcard matches one label. */
export const lookup = <A>(entries: ReadonlyMap<string, A>, host: string): A | undefined =>
  entries.get(host) ?? entries.get(host.replace(/^[^.]+\./, "*."))

/** Returns the canonical host of a domain, without its path prefix. */
export const parse = (text: string): Result.Result<string, string> =>
  Result.map(DomainPattern.parse(text), (domain) => DomainPattern.split(domain).host)

/** Whether a name only resolves on the machine that uses it. */
export const isLocal = (host: string): boolean => host.endsWith(".localhost")
