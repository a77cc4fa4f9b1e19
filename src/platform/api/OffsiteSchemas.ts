/** Request and response bodies of the routes for off-site backups. Times are in ISO 8601 format. PURE. */
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { Schedule } from "../../contract/options/Schedules.ts"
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
  region: Schema.optionalKey(matching(/^[\w-]+$/, "a region such as eu-central-1")),
  /** Whether the bucket's name goes in the path or in the host name. Default: `path`. */
  addressing: Schema.optionalKey(Schema.Literals(["path", "virtual"]))
})
export type Location = typeof Location.Type

const Credential = Schema.String.check(Schema.isPattern(/^[!-~]{1,4096}$/))

export const Credentials = Schema.Struct({
  accessKeyId: Credential,
  secretAccessKey: Credential,
  sessionToken: Schema.optionalKey(Credential)
})
export type Credentials = typeof Credentials.Type

export const maxKeep = 1000

export const Plan = Schema.Struct({
  ...Location.fields,
  /** A cron expression, in UTC. */
  schedule: Schedule.fields.cron,
  /** The number of complete backups to keep. */
  keep: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: maxKeep }, { message: `expected 1 to ${maxKeep}` }))
})
export type Plan = typeof Plan.Type

export const Secrets = Schema.Struct({ passphrase: PassphraseKey, credentials: Schema.optionalKey(Credentials) })
export type Secrets = typeof Secrets.Type

/** The settings to change. */
export const Enable = Schema.Struct({
  ...Location.fields,
  url: Schema.optionalKey(Location.fields.url),
  schedule: Schema.optionalKey(Plan.fields.schedule),
  keep: Schema.optionalKey(Plan.fields.keep),
  passphrase: Schema.optionalKey(PassphraseKey),
  credentials: Secrets.fields.credentials,
  /** Makes every backup with this cluster's ID in the destination its own, so that it can be deleted and restored. */
  adopt: Schema.optionalKey(Schema.Boolean),
  /** Lets `adopt` proceed although those backups may have newer data than the cluster. */
  discardNewer: Schema.optionalKey(Schema.Boolean)
})
export type Enable = typeof Enable.Type

/** Names a backup that has been restored. */
export const Restored = Schema.Struct({ name: Schema.String.check(Schema.isMaxLength(100)) })

export const Retention = Schema.Struct({ schedule: Plan.fields.schedule, keep: Plan.fields.keep })
export type Retention = typeof Retention.Type

export const defaults: Retention = { schedule: "0 3 * * *", keep: 14 }

const normalize = (url: string): string => url.split("/").filter((part) => part !== "" && part !== ".").join("/")

export const isSameUrl = (a: string, b: string): boolean => normalize(a) === normalize(b)

/** Applies a change to the current plan. An omitted setting keeps its value, but the endpoint, region and
 * addressing belong to one bucket. Returns undefined if there is no destination. */
export const applyChange = (
  current: Plan | null,
  { adopt: _adopt, credentials: _credentials, discardNewer: _discardNewer, passphrase: _passphrase, ...change }: Enable,
  former?: Retention & { readonly url: string }
): Plan | undefined => {
  const url = change.url ?? current?.url
  if (url === undefined) return undefined
  const { keep, schedule } = current ?? (former !== undefined && isSameUrl(former.url, url) ? former : defaults)
  const isSameBucket = current !== null && url.startsWith("s3://") && url.split("/")[2] === current.url.split("/")[2] &&
    current.url.startsWith("s3://")
  const location = isSameBucket && Struct.pick(current, Struct.keys(Location.fields))
  return { ...location, schedule, keep, ...change, url }
}

/** Whether a change names a bucket on Amazon S3, whatever the current plan's endpoint. New credentials alone are a
 * rotation, and a new region alone is a correction. */
export const movesToAmazon = (current: Plan, accessKeyId: string | undefined, change: Enable): boolean =>
  current.endpoint !== undefined && change.url !== undefined && change.endpoint === undefined &&
  change.region !== undefined && change.region !== current.region &&
  change.credentials !== undefined && change.credentials.accessKeyId !== accessKeyId

/** Data that a backup lacks. */
export const Gap = Schema.Struct({
  kind: Schema.Literals(["function", "volume", "namespace"]),
  name: Schema.String,
  /** A `stale` volume is an intact earlier snapshot. A `partial` copy lacks some paths, or versions that are not live.
   * An `unusable` one lacks the whole volume or namespace, or the live version. */
  state: Schema.Literals(["stale", "partial", "unusable"]),
  problem: Schema.String
})
export type Gap = typeof Gap.Type

export const Listed = Schema.Struct({
  name: Schema.String,
  clusterId: Schema.String,
  takenAt: Schema.String,
  /** An `unverified` backup is being uploaded, or its upload was cut off. */
  state: Schema.Literals(["verified", "incomplete", "unverified"]),
  /** Null if they are unknown, because the backup has another passphrase or no summary. */
  gaps: Schema.NullOr(Schema.Array(Gap)),
  /** The gaps in the key-value store, which are not among `gaps`. */
  namespaceGaps: Schema.optionalKey(Schema.Array(Gap)),
  /** Set if the backup has this cluster's ID, but the cluster did not take it. */
  isForeign: Schema.optionalKey(Schema.Literal(true))
})
export type Listed = typeof Listed.Type

/** The expected effects of a settings change and of the next backup. */
export const Preview = Schema.Struct({
  plan: Plan,
  /** The number of this cluster's backups in the destination. */
  stored: Schema.Int,
  /** The backups that are deleted once the next one is complete. */
  expired: Schema.Array(Schema.String),
  /** The header of a file that is encrypted with the current passphrase, in hex. It tells whether that has changed. */
  passphraseCheck: Schema.NullOr(Schema.String),
  warnings: Schema.Array(Schema.String)
})
export type Preview = typeof Preview.Type

export const Status = Schema.Struct({
  /** Null if off-site backups are off. `node` is the node that has the directory. */
  plan: Schema.NullOr(Schema.Struct({ ...Plan.fields, node: Schema.optionalKey(Schema.String) })),
  /** Is part of the name of each of this cluster's backups. Absent until they are first enabled. */
  clusterId: Schema.optionalKey(Schema.String),
  /** Whether a backup is running, or has been requested. */
  isBusy: Schema.Boolean,
  nextAt: Schema.NullOr(Schema.String),
  /** The latest backup that is complete and was verified. */
  lastGood: Schema.NullOr(Schema.Struct({ name: Schema.String, takenAt: Schema.String, bytes: Schema.Finite })),
  /** Where the latest backup was stored, even if backups are now off. */
  lastDestination: Schema.optionalKey(Schema.String),
  /** Why the latest attempt gave no good backup. */
  error: Schema.NullOr(Schema.String),
  warnings: Schema.Array(Schema.String)
})
export type Status = typeof Status.Type
