/** Handles `--domain` and the `domains` field of `function.json`. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as DomainPattern from "../../domains/DomainPattern.ts"
import { UsageError } from "../Failure.ts"
import * as DeployOption from "./DeployOption.ts"

const Domains = Schema.Array(Schema.String.check(
  Schema.makeFilter((text: string) => Result.getOrUndefined(Result.flip(DomainPattern.parse(text))))
))

export const option = DeployOption.make({ fields: { domains: Domains }, resolve: () => Effect.succeed({}) })

/** Returns the domains in `function.json`. Unlike options, domains belong to the function rather than to a version, so
 * they are sent separately. */
export const domainsIn = ({ domains }: Readonly<Record<string, unknown>>): ReadonlyArray<string> =>
  Schema.is(Domains)(domains) ? domains : []

export const parseDomains = (texts: ReadonlyArray<string> = []): Effect.Effect<ReadonlyArray<string>, UsageError> =>
  Effect.mapError(
    Effect.fromResult(Result.all(texts.map(DomainPattern.parse))),
    (problem) => new UsageError({ message: `--domain: ${problem}` })
  )

/** Returns a domain's URL on the same port as `server`. */
export const urlOf = ({ port, protocol }: URL, domain: string): string => {
  const { host, prefix } = DomainPattern.split(domain)
  return `${protocol}//${host}${port === "" ? "" : `:${port}`}${prefix}/`
}
