/** The rules that `AdminApi` declares for an endpoint and the router enforces. They are not part of the OpenAPI
 * document. */
import * as Context from "effect/Context"
import type { Scope } from "../../contract/protocol/Grant.ts"

/** How to check a token that is limited to certain functions or secrets. With `inHandler`, the handler must call
 * `Permissions.require` for each resource that the request names, and omit the others from lists. */
export type Limit =
  | "always"
  | "inHandler"
  | "clusterWide"
  | "functionInPath"
  | "functionInQuery"
  | "namespaceInQuery"
  | "projectInPath"
  | "secretInPath"

export interface Policy {
  /** The tokens that may use the endpoint. By default, it requires the `admin` scope. */
  readonly access?: readonly [Scope, Limit]
  /** Whether a POST is safe to repeat. Every other method is idempotent. */
  readonly idempotent?: true
  /** A valid body to show in validation errors. */
  readonly example?: string
  /** Replaces validation errors, which could quote a secret from the body. */
  readonly redactedError?: string
  /** Whether an empty body means `{}`. */
  readonly optionalBody?: true
  /** A body size limit below the gateway's. */
  readonly maxBodyBytes?: number
}

export const Policy = Context.Reference<Policy>("shoal/admin/Policy", { defaultValue: () => ({}) })
