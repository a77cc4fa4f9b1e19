/** Resolves the address of a bucket or a directory with backups, and picks the backup to restore from it. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import { Credentials, Location } from "../../platform/api/OffsiteSchemas.ts"
import * as Destination from "../../platform/backup/offsite/Destination.ts"
import * as Upload from "../../platform/backup/offsite/Upload.ts"
import { CommandError, UsageError } from "../Failure.ts"
import { decodeFlag } from "../options/DeployOption.ts"
import { Session } from "../Session.ts"

export interface Flags {
  readonly endpoint?: string | undefined
  readonly region?: string | undefined
}

/** Credentials come only from the environment, never from a file or a metadata service. */
export const resolve = Effect.fnUntraced(function*(given: string, flags: Flags) {
  const { env } = yield* Session
  const url = yield* Effect.mapError(
    Schema.decodeEffect(Location.fields.url)(given),
    ({ message }) => new UsageError({ message: `${given}: ${message.split("\n", 1)[0]}` })
  )
  if (!url.startsWith("s3://")) return { location: { url } }
  const variable = (name: string): string | undefined => env[`AWS_${name}`]?.trim() || undefined
  const [endpoint, region] = [flags.endpoint ?? variable("ENDPOINT_URL"), flags.region ?? variable("REGION")]
  const sessionToken = variable("SESSION_TOKEN")
  const location: Location = {
    url,
    ...endpoint !== undefined && { endpoint: yield* decodeFlag("endpoint", Location.fields.endpoint.schema, endpoint) },
    ...region !== undefined && { region: yield* decodeFlag("region", Location.fields.region.schema, region) }
  }
  const credentials = yield* Effect.mapError(
    Schema.decodeUnknownEffect(Credentials)({
      accessKeyId: variable("ACCESS_KEY_ID"),
      secretAccessKey: variable("SECRET_ACCESS_KEY"),
      ...sessionToken && { sessionToken }
    }),
    () => new UsageError({ message: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the bucket's credentials" })
  )
  return { location, credentials }
})

export interface Picked {
  readonly path: string
  readonly bytes: Stream.Stream<Uint8Array, Destination.OffsiteError>
  /** The backup to try if this one is damaged. */
  readonly earlier?: string | undefined
}

/** Picks the backup that `given` names, or else the newest complete one in it. */
export const pick = Effect.fnUntraced(function*(given: string, flags: Flags) {
  const named = given.startsWith("s3://") ? /(?<=\/)[^/]+\.backup$/.exec(given)?.[0] : undefined
  const { credentials, location } = yield* resolve(given.slice(0, given.length - (named?.length ?? 0)), flags)
  const { list, read } = yield* Upload.open(location, { credentials, retries: 4 })
  if (named !== undefined) return { path: given, bytes: read(named) } satisfies Picked
  const pathOf = ({ name }: Destination.Stored): string => `${given.replace(/\/$/, "")}/${name}`
  const all = Destination.backupsIn(yield* list).filter(({ mark }) => mark !== undefined)
  const [best = all[0], earlier] = all.filter(({ mark }) => mark === "verified")
  if (best === undefined) return yield* new CommandError({ reason: "not-a-backup", message: `${given} has no backups` })
  const { printError } = yield* Session
  if (all[0] !== undefined && all[0] !== best) {
    yield* printError(`shoal: warning: skipping the newer ${pathOf(all[0])}, which is incomplete\n`)
  }
  const foreign = all.find(({ clusterId }) => clusterId !== best.clusterId)
  if (foreign !== undefined) {
    yield* printError(`shoal: warning: another cluster has older backups there, such as ${pathOf(foreign)}\n`)
  }
  return { path: pathOf(best), bytes: read(best.name), earlier: earlier && pathOf(earlier) } satisfies Picked
}, Effect.catchTag("OffsiteError", ({ message }) => new CommandError({ message })))
