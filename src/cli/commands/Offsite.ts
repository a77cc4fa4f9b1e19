/** `shoal offsite`: configures the backups that the cluster takes by itself, and shows their state. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"
import { Plan, Status } from "../../platform/api/OffsiteSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as OldNodes from "../client/OldNodes.ts"
import * as PlainHttp from "../client/PlainHttp.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as BackupLocation from "../input/BackupLocation.ts"
import * as BackupSecrets from "../input/BackupSecrets.ts"
import { decodeFlag } from "../options/DeployOption.ts"
import * as Progress from "../output/Progress.ts"
import * as Inspect from "./Inspect.ts"
import { formatAge } from "./Volume.ts"

const connect = (flags: Inspect.Flags) =>
  Effect.tap(AdminClient.server(flags), (server) => OldNodes.reject(server, "shoal offsite", FeatureLevel.v4))

const readStatus = (server: URL) => AdminClient.call(server, "GET /system/offsite", { reads: Status })

const show = Effect.fnUntraced(function*(flags: Inspect.Flags, found: Status) {
  const [{ error, isBusy, lastGood, nextAt, plan, warnings }, now] = [found, yield* Clock.currentTimeMillis]
  if (plan === null) {
    return yield* Inspect.report(flags, found, "off-site backups are off; see `shoal offsite enable --help`")
  }
  const good = lastGood && `${formatAge(lastGood.takenAt, now)}, ${BackupFile.size(lastGood.bytes)}, ${lastGood.name}`
  const lines = [
    `destination  ${plan.url}${plan.node === undefined ? "" : ` on ${plan.node}`}`,
    `schedule     ${plan.schedule} (UTC), keeping ${plan.keep}`,
    `last good    ${good ?? "none"}`,
    `next         ${isBusy ? "now" : `${nextAt?.slice(0, 19).replace("T", " ")} UTC`}`,
    ...error === null ? [] : [`error        ${error}`],
    ...warnings.map((warning) => `warning      ${warning}`)
  ]
  yield* Inspect.report(flags, found, lines.join("\n"))
})

/** Waits for the backup that has been requested. It goes on if this command is interrupted. */
const follow = Effect.fnUntraced(function*(flags: Inspect.Flags, server: URL) {
  const polling = readStatus(server).pipe(
    Effect.retry({ while: ({ retryable }) => retryable === true, times: 10, schedule: Schedule.spaced("1 second") }),
    Effect.repeat({ while: ({ isBusy }) => isBusy, schedule: Schedule.spaced("500 millis") })
  )
  const found = yield* Progress.unless(flags.json, "taking, uploading and verifying a backup", polling)
  if (found.error === null) return yield* show(flags, found)
  return yield* new CommandError({
    reason: "backup-failed",
    message: `the backup failed: ${found.error}`,
    remedy: "No good backup was deleted. The cluster keeps trying; to try now, run `shoal offsite run`.",
    answer: found
  })
})

export const enable = Effect.fn("Offsite.enable")(function*(
  flags:
    & Inspect.Flags
    & BackupLocation.Flags
    & { readonly destination: string }
    & Readonly<Record<"keep" | "passphraseFile" | "schedule", string | undefined>>
) {
  const { destination, passphraseFile } = flags
  if (passphraseFile === undefined) {
    return yield* new UsageError({ message: "--passphrase-file is required, because the backups are encrypted" })
  }
  const { credentials, location } = yield* BackupLocation.resolve(destination, flags)
  const keep = yield* decodeFlag("keep", Plan.fields.keep, Number(flags.keep ?? 14))
  const schedule = yield* decodeFlag("schedule", Plan.fields.schedule, flags.schedule ?? "0 3 * * *")
  const server = yield* connect(flags)
  if (credentials !== undefined) yield* PlainHttp.warn(server, "the bucket's secret key")
  if (credentials?.sessionToken !== undefined) {
    yield* DeployReport.warn("AWS_SESSION_TOKEN is set, so backups will fail once these temporary credentials expire")
  }
  const passphrase = yield* BackupSecrets.deriveKey(server, passphraseFile)
  const payload = { ...location, schedule, keep, passphrase, ...credentials && { credentials } }
  yield* AdminClient.perform(server, "PUT /system/offsite", { payload, timeout: "1 minute" })
  yield* follow(flags, server)
})

export const status = Effect.fn("Offsite.status")(function*(flags: Inspect.Flags) {
  yield* show(flags, yield* readStatus(yield* connect(flags)))
})

export const run = Effect.fn("Offsite.run")(function*(flags: Inspect.Flags) {
  const server = yield* connect(flags)
  yield* Effect.andThen(AdminClient.perform(server, "POST /system/offsite/run", {}), follow(flags, server))
})

export const disable = Effect.fn("Offsite.disable")(function*(flags: Inspect.Flags) {
  const { json } = yield* AdminClient.send(yield* connect(flags), "DELETE /system/offsite", {})
  yield* Inspect.report(flags, json, "off-site backups are off; the stored ones remain")
})
