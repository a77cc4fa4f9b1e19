/** A token's permissions. The gateway attaches a grant to each admin request that presents such a token. A
 * request without a grant was authenticated some other way, and has full access. PURE. */
import * as Schema from "effect/Schema"

/** Each scope includes the ones before it. */
export const scopes = ["read", "deploy", "admin"] as const
export type Scope = typeof scopes[number]

const Limit = Schema.optionalKey(Schema.Array(Schema.String))

export const Grant = Schema.Struct({
  id: Schema.String,
  name: Schema.String,
  scope: Schema.Literals(scopes),
  /** The only functions that the token may see and change. Omitting any of these lists allows everything. */
  functions: Limit,
  /** The only secrets that the token may use and change. */
  secrets: Limit,
  /** The domains that the token may add, besides those that its functions already have. */
  domains: Limit,
  /** Unix time in milliseconds. Absent if the token never expires. */
  expiresAt: Schema.optionalKey(Schema.Finite)
})
export type Grant = typeof Grant.Type

export type Resource = "functions" | "secrets" | "domains"

export const hasScope = (grant: Grant | undefined, scope: Scope): boolean =>
  grant === undefined || scopes.indexOf(grant.scope) >= scopes.indexOf(scope)

export const covers = (grant: Grant | undefined, resource: Resource, name: string): boolean =>
  grant?.[resource]?.includes(name) ?? true

export const isExpired = ({ expiresAt = Infinity }: Grant, now: number): boolean => expiresAt <= now
