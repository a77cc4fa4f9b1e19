/** Request and response bodies of the routes for off-site backups. Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import { Schedule } from "../functions/options/Schedules.ts"
import { PassphraseKey } from "../secrets/SecretSchemas.ts"

const matching = (pattern: RegExp, expected: string) =>
  Schema.String.check(Schema.isPattern(pattern, { message: `expected ${expected}` }), Schema.isMaxLength(500))

export const Location = Schema.Struct({
  url: matching(
    /^(?:\/[^\0]*|s3:\/\/[\w.-]{1,255}(?:\/(?!\.\.?(?:\/|$))[\w.=-]+)*\/?)$/,
    "an absolute path, or s3://BUCKET/PREFIX with letters, digits, dots, hyphens and underscores"
  ),
  /** The address of an S3-compatible service. Default: Amazon S3. */
  endpoint: Schema.optionalKey(
    matching(/^https?:\/\/[\w.:[\]-]+(?:\/[\w./-]*)?$/, "a URL such as https://s3.example.com")
  ),
  region: Schema.optionalKey(matching(/^[\w-]+$/, "a region such as eu-central-1"))
})
export type Location = typeof Location.Type

const Credential = Schema.String.check(Schema.isPattern(/^[!-~]{1,4096}$/))

export const Credentials = Schema.Struct({
  accessKeyId: Credential,
  secretAccessKey: Credential,
  sessionToken: Schema.optionalKey(Credential)
})
export type Credentials = typeof Credentials.Type

export const Plan = Schema.Struct({
  ...Location.fields,
  /** A cron expression, in UTC. */
  schedule: Schedule.fields.cron,
  /** The number of complete backups to keep. */
  keep: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 1000 }, { message: "expected 1 to 1000" }))
})

export const Secrets = Schema.Struct({ passphrase: PassphraseKey, credentials: Schema.optionalKey(Credentials) })
export type Secrets = typeof Secrets.Type

export const Enable = Schema.Struct({ ...Plan.fields, ...Secrets.fields })

export const Status = Schema.Struct({
  /** Null if off-site backups are off. `node` is the node that has the directory. */
  plan: Schema.NullOr(Schema.Struct({ ...Plan.fields, node: Schema.optionalKey(Schema.String) })),
  /** Whether a backup is running, or has been requested. */
  isBusy: Schema.Boolean,
  nextAt: Schema.NullOr(Schema.String),
  /** The latest backup that is complete and was verified. */
  lastGood: Schema.NullOr(Schema.Struct({ name: Schema.String, takenAt: Schema.String, bytes: Schema.Finite })),
  /** Why the latest attempt gave no good backup. */
  error: Schema.NullOr(Schema.String),
  warnings: Schema.Array(Schema.String)
})
export type Status = typeof Status.Type
