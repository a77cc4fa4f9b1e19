/** The formats that the admin API uses for access tokens. PURE. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { ProjectName } from "../../contract/options/Options.ts"
import * as Secrets from "../../contract/options/Secrets.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { Grant, TokenRecord } from "./TokenRecord.ts"
import * as TokenText from "./TokenText.ts"

/** The maximum number of names in each list. Name lengths are also limited, so a token's record always fits in a
 * catalog value. */
const maxNames = 64
export const maxLifetimeDays = 3650
export const maxRestoreBatch = 100

const names = <S extends Schema.Top>(name: S) =>
  Schema.optionalKey(Schema.Array(name).check(Schema.isMaxLength(maxNames)))

const matching = (isValid: (text: string) => boolean, rule: string) =>
  Schema.String.check(Schema.makeFilter((text: string) => isValid(text) ? undefined : `expected ${rule}`))

export const Create = Schema.Struct({
  name: matching(TokenText.isName, TokenText.nameRule),
  scope: Grant.fields.scope,
  /** Limits a `deploy` token to these functions. `secrets` and `domains` then default to none. */
  functions: names(Manifest.FunctionName),
  secrets: names(matching(Secrets.isName, Secrets.nameRule)),
  domains: names(Schema.String.check(Schema.isMaxLength(300))),
  /** The key-value namespaces that the token may bind. With `functions` or `secrets`, the default is none. */
  namespaces: names(matching(KvNames.isStore, "a shared namespace's name, or FUNCTION/BINDING")),
  /** Limits a `deploy` token to a project and its previews, in addition to any `functions`. */
  project: Schema.optionalKey(ProjectName),
  previewsOnly: Schema.optionalKey(Schema.Boolean),
  /** The token's lifetime in milliseconds. If omitted, the token never expires. */
  expiresInMs: Schema.optionalKey(
    Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxLifetimeDays * 86_400_000 }))
  )
})
export type Create = typeof Create.Type

export const Listed = Schema.Struct({
  ...Grant.fields,
  status: Schema.Literals(["active", "expired", "revoked"]),
  createdAt: Schema.Finite
})
export type Listed = typeof Listed.Type

/** The nodes that did not confirm a change in time. They apply it once they are reachable. */
const pending = Schema.Array(Schema.String)

/** The only response that contains the token itself. */
export const Created = Schema.Struct({ ...Listed.fields, token: Schema.String, pending })
export type Created = typeof Created.Type

export const Revoked = Schema.Struct({ revoked: Schema.Array(Listed), pending })
export type Revoked = typeof Revoked.Type

/** `token` is null if the request did not use an access token, in which case the caller has full access. */
export const Identity = Schema.Struct({ token: Schema.NullOr(Grant) })
export type Identity = typeof Identity.Type

export const Restore = Schema.Struct({
  tokens: Schema.Array(TokenRecord).check(Schema.isMaxLength(maxRestoreBatch)),
  dryRun: Schema.optionalKey(Schema.Boolean)
})
export type Restore = typeof Restore.Type

/** `revoked` means that the token is revoked in the backup or in the cluster. `kept` means that the token was already
 * active in the cluster. */
export const Restored = Schema.Struct({
  id: Schema.String,
  name: Schema.String,
  outcome: Schema.Literals(["restored", "kept", "revoked", "expired"])
})
export type Restored = typeof Restored.Type
