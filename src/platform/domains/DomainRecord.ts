/** Stores the ownership of one domain as a catalog value. PURE.
 *
 * Every write is a compare-and-swap on the master, so a domain normally has one claim. It can have several only if
 * both sides of a partition assigned it. The earliest claim then wins, and the others are kept so that the conflict
 * can be reported. Invariants: R4 (an acknowledged write survives a crash of all nodes). */
import * as Order from "effect/Order"
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"

const maxClaims = 4

const Claim = Schema.Struct({
  function: Schema.String,
  /** A Unix time in milliseconds. */
  since: Schema.Int,
  /** Set if the function's files list the domain, so that it goes when it leaves them. It needs feature level 10. */
  isDeclared: Schema.optionalKey(Schema.Literal(true))
})
type Claim = typeof Claim.Type

const DomainRecord = Schema.Struct({
  domain: Schema.String,
  /** Increases whenever claims are revoked, so that a merge cannot bring them back. */
  generation: Schema.Int,
  /** The owner's claim comes first. Empty once the domain has been removed. */
  claims: Schema.Array(Claim).check(Schema.isMaxLength(maxClaims))
})
export type DomainRecord = typeof DomainRecord.Type

/** The form in which gateways receive a domain. */
export interface Route {
  readonly domain: string
  readonly function: string
}

/** Replaces all claims on a domain. Omitting `claim` removes the domain. */
export const assign = (domain: string, current: DomainRecord | undefined, claim?: Claim): DomainRecord => ({
  domain,
  generation: current === undefined ? 0 : current.generation + Math.sign(current.claims.length),
  claims: claim === undefined ? [] : [claim]
})

export const merge = (a: DomainRecord, b: DomainRecord): DomainRecord => {
  if (a.generation !== b.generation) return a.generation > b.generation ? a : b
  const claims = [...a.claims, ...b.claims]
    .sort((x, y) => x.since - y.since || Order.String(x.function, y.function))
    .filter((claim, at, all) => all.findIndex((other) => other.function === claim.function) === at)
  return { ...a, claims: claims.slice(0, maxClaims) }
}

export const kind = Kind.make({
  name: "domain",
  schema: DomainRecord,
  merge,
  isOver: ({ claims }) => claims.length === 0,
  toGateway: ({ claims: [owner], domain }): Route | undefined => owner && { domain, function: owner.function }
})
