/** A token's permissions. The gateway attaches a grant to each admin request that presents such a token. A
 * request without a grant was authenticated some other way, and has full access. PURE. */

/** Each scope includes the ones before it. */
export const scopes = ["read", "deploy", "admin"] as const
export type Scope = typeof scopes[number]

export type Grant = {
  readonly id: string
  readonly name: string
  readonly scope: Scope
  /** The only functions that the token may see and change. Omitting any of these lists allows everything. */
  readonly functions?: ReadonlyArray<string>
  /** The only secrets that the token may use and change. */
  readonly secrets?: ReadonlyArray<string>
  /** The domains that the token may add, besides those that its functions already have. */
  readonly domains?: ReadonlyArray<string>
  /** Unix time in milliseconds. Absent if the token never expires. */
  readonly expiresAt?: number
}

export type Resource = "functions" | "secrets" | "domains"

export const hasScope = (grant: Grant | undefined, scope: Scope): boolean =>
  grant === undefined || scopes.indexOf(grant.scope) >= scopes.indexOf(scope)

export const covers = (grant: Grant | undefined, resource: Resource, name: string): boolean =>
  grant?.[resource]?.includes(name) ?? true

export const isExpired = ({ expiresAt = Infinity }: Grant, now: number): boolean => expiresAt <= now
