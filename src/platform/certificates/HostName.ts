/** Matches host names against certificate names. PURE. */
import * as Result from "effect/Result"
import * as DomainPattern from "../domains/DomainPattern.ts"

export const isWildcard = (host: string): boolean => host.startsWith("*.")

/** Finds the entry for a host, falling back to a matching wildcard entry. As in TLS, a wildcard matches one label. */
export const lookup = <A>(entries: ReadonlyMap<string, A>, host: string): A | undefined =>
  entries.get(host) ?? entries.get(host.replace(/^[^.]+\./, "*."))

/** Returns the canonical host of a domain, without its path prefix. */
export const parse = (text: string): Result.Result<string, string> =>
  Result.map(DomainPattern.parse(text), (domain) => DomainPattern.split(domain).host)

/** Whether a name is under `.localhost`, which always resolves to the local machine. */
export const isLocal = (host: string): boolean => host.endsWith(".localhost")
