/** A token's permissions. When an admin request is authenticated with a scoped token, the gateway attaches that token's
 * grant to the request. A request without a grant was authenticated some other way, and has full access. PURE. */
import type { Owner } from "./ProjectNames.ts"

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
  /** The only key-value namespaces that the token may bind. If it is omitted, a limited token may bind none. */
  readonly namespaces?: ReadonlyArray<string>
  /** The project that the token may deploy. `ProjectGrant` adds its functions and namespaces for each request. */
  readonly project?: string
  /** Limits the token to the project's previews. */
  readonly previewsOnly?: boolean
  /** The project's environments, which `previewsOnly` excludes. `Environments` adds them for each request. */
  readonly environments?: ReadonlyArray<string>
  /** Unix time in milliseconds. Absent if the token never expires. */
  readonly expiresAt?: number
}

export type Resource = "functions" | "secrets" | "domains" | "namespaces"

export const hasScope = (grant: Grant | undefined, scope: Scope): boolean =>
  grant === undefined || scopes.indexOf(grant.scope) >= scopes.indexOf(scope)

/** Whether the token's code must be kept away from some functions, secrets or namespaces. */
export const isLimited = (grant: Grant | undefined): grant is Grant =>
  (grant?.functions ?? grant?.secrets ?? grant?.namespaces) !== undefined

/** A function's name grants no namespace, not even a private one, because data outlives the function that had the name. */
export const covers = (grant: Grant | undefined, resource: Resource, name: string): boolean =>
  grant?.[resource]?.includes(name) ?? (resource !== "namespaces" || !isLimited(grant))

/** Enqueueing a job or calling a version requires the same access as deploying the function, because a handler trusts its
 * jobs, and an old version may lack a fix. */
export const mayCall = (grant: Grant | undefined, name: string): boolean =>
  hasScope(grant, "deploy") && covers(grant, "functions", name)

/** A token that lists functions reaches a project only if it names that too. */
export const coversProject = (grant: Grant | undefined, { name, preview }: Owner): boolean => {
  if (grant?.functions === undefined) return true
  const isPreview = preview !== undefined && grant.environments?.includes(preview) !== true
  return grant.project === name && (isPreview || grant.previewsOnly !== true)
}

export const isExpired = ({ expiresAt = Infinity }: Grant, now: number): boolean => expiresAt <= now
