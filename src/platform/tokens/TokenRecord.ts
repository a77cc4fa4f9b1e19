/** The catalog record of an access token. It stores the token's hash, never the token itself. PURE.
 *
 * After it is created, a record can only be revoked or retired. A merge never undoes either change. Invariants: R4 (an
 * acknowledged write survives a crash of all nodes). */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { scopes } from "../../contract/protocol/Grant.ts"
import * as Kind from "../catalog/Kind.ts"

const Limit = Schema.optionalKey(Schema.Array(Schema.String))

export const Grant = Schema.Struct({
  id: Schema.String,
  name: Schema.String,
  scope: Schema.Literals(scopes),
  functions: Limit,
  secrets: Limit,
  domains: Limit,
  namespaces: Limit,
  project: Schema.optionalKey(Schema.String),
  previewsOnly: Schema.optionalKey(Schema.Boolean),
  expiresAt: Schema.optionalKey(Schema.Finite)
})

export const TokenRecord = Schema.Struct({
  hash: Manifest.Digest,
  grant: Grant,
  createdAt: Schema.Finite,
  revokedAt: Schema.optionalKey(Schema.Finite),
  /** Set some time after the token expires. Only retired records may be evicted from the catalog. Evicting a record
   * sooner could let a stale copy undo a revocation, which is harmless once the token has expired. */
  retired: Schema.optionalKey(Schema.Literal(true))
})
export type TokenRecord = typeof TokenRecord.Type

/** The form in which gateways receive a token. */
export type Credential = Pick<TokenRecord, "hash" | "grant" | "revokedAt">

export const merge = (a: TokenRecord, b: TokenRecord): TokenRecord => {
  const revokedAt = Math.min(a.revokedAt ?? Infinity, b.revokedAt ?? Infinity)
  return {
    hash: a.hash,
    grant: a.grant,
    createdAt: a.createdAt,
    ...(revokedAt === Infinity ? {} : { revokedAt }),
    ...(a.retired ?? b.retired ? { retired: true } : {})
  }
}

export const kind: Kind.Kind<TokenRecord> = Kind.make({
  name: "token",
  schema: TokenRecord,
  merge,
  isOver: ({ retired }) => retired === true,
  toGateway: (record): Credential | undefined => record.retired === true ? undefined : record
})
