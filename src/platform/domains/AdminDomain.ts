/** The host at which this node's public listeners serve the admin API instead of functions. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as DomainPattern from "./DomainPattern.ts"

export class AdminDomain extends Context.Service<AdminDomain, string | undefined>()("shoal/domains/AdminDomain") {}

/** Returns a warning for each of a function's domains that is on the admin domain's host. */
export const warnings = (
  name: string,
  domains: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<string>, never, AdminDomain> =>
  Effect.map(
    AdminDomain,
    (host) =>
      domains.filter((domain) => DomainPattern.split(domain).host === host).map((domain) =>
        `visitors cannot reach ${name} at ${domain}, because the public listeners serve the admin API on that host`
      )
  )
