/** Handles `--domain` and the `domains` field of `function.json`. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as DomainPattern from "../../platform/domains/DomainPattern.ts"
import { UsageError } from "../Failure.ts"

/** Returns the domains in `function.json`. Unlike options, domains belong to the function rather than to a version, so
 * they are sent separately. */
export const domainsIn = ({ domains = [] }: FunctionJson.Decoded): ReadonlyArray<string> => domains

export const parseDomains = (texts: ReadonlyArray<string> = []): Effect.Effect<ReadonlyArray<string>, UsageError> =>
  Effect.mapError(
    Effect.fromResult(Result.all(texts.map(DomainPattern.parse))),
    (problem) => new UsageError({ message: `--domain: ${problem}` })
  )

/** Skips invalid domains, which `parseDomains` reports. */
export const canonicalize = (texts: ReadonlyArray<string>): ReadonlyArray<string> =>
  texts.flatMap((text) => Result.getOrUndefined(DomainPattern.parse(text)) ?? [])

/** Returns a domain's URL on the same port as `server`. */
export const urlOf = ({ port, protocol }: URL, domain: string): string => {
  const { host, prefix } = DomainPattern.split(domain)
  return `${protocol}//${host}${port === "" ? "" : `:${port}`}${prefix}/`
}
