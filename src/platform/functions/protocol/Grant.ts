/** A token's permissions. When an admin request is authenticated with a scoped token, the gateway attaches that token's
 * grant to the request. A request without a grant was authenticated some other way, and has full access. PURE. */

/** Each scope includes the ones before it. */
export const scopes = ["read", "deploy", "admin"] as const
export type Scope = typeof scopes[number]

export type Grant = {
  readonly id: string
  readonly name: string
  readonly scope: Scope
  /** The only functions that the token may see and change. If `functions`, `secrets` or `domains` is omitted, the token
   * is unrestricted for that kind of resource. */
  readonly functions?: ReadonlyArray<string>
  /** The only secrets that the token may use and change. */
  readonly secrets?: ReadonlyArray<string>
  /** The domains that the token may add, in addition to the domains that are already assigned to its functions. */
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
