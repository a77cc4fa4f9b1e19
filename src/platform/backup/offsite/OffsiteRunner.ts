/** Takes the scheduled off-site backups. The master takes those for a bucket, and a directory's node takes its own.
 *
 * A node claims an attempt in the catalog first. Two masters can still both take one, which gives two good backups. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as AdminError from "../../api/AdminError.ts"
import * as OffsiteSchemas from "../../api/OffsiteSchemas.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { Sealing } from "../../secrets/Sealing.ts"
import * as VolumePeers from "../../volumes/VolumePeers.ts"
import * as BackupRoutes from "../BackupRoutes.ts"
import * as OffsiteRecord from "../OffsiteRecord.ts"
import * as OffsiteRoutes from "../OffsiteRoutes.ts"
import { OffsiteError } from "./Destination.ts"
import * as Upload from "./Upload.ts"

const checkMs = 15_000
const snapshotsMs = 2 * 3_600_000
const probeTimeout = "15 seconds"
const SecretsJson = Schema.fromJsonString(OffsiteSchemas.Secrets)

export const failures = Metric.counter("shoal_offsite_backup_failures_total", {
  description: "Off-site backups that failed or were incomplete on this node",
  incremental: true
})

/** See `OffsiteRoutes.Prepare`. */
export const prepare = Effect.fnUntraced(function*(location: OffsiteSchemas.Location, secrets: OffsiteSchemas.Secrets) {
  const text = Result.getOrThrow(Schema.encodeResult(SecretsJson)(secrets))
  const sealed = yield* (yield* Sealing).seal(Redacted.make(text))
  const { self } = yield* (yield* ClusterManager).view
  yield* Effect.flatMap(Upload.open(location, { ...secrets, retries: 1 }), Upload.probe).pipe(
    Effect.timeoutOrElse({ duration: probeTimeout, orElse: () => new OffsiteError({ message: "it did not respond" }) }),
    Effect.mapError(({ message }) =>
      AdminError.badRequest(`${self} cannot store backups in ${location.url}: ${message}`)
    )
  )
  return sealed
})

type Outcome = Pick<OffsiteRecord.Attempt, "error" | "lastGood" | "warnings">

const takeBackup = Effect.fnUntraced(function*(plan: OffsiteRecord.Plan, clusterId: string, at: number) {
  // An empty backup could be mistaken for the newest one of a cluster that is waiting to be restored.
  if ((yield* (yield* Catalog).count) + (yield* VolumePeers.all).length === 0) {
    return { warnings: ["the cluster has nothing to back up yet"] } satisfies Outcome
  }
  const { credentials, passphrase } = yield* Effect.mapError(
    Schema.decodeEffect(SecretsJson)(Redacted.value(yield* (yield* Sealing).open(plan.sealed))),
    () => new OffsiteError({ message: "the stored credentials are malformed; run `shoal offsite enable` again" })
  )
  const destination = yield* Upload.open(plan, { credentials })
  // One volume that is down must not leave everything else without a backup.
  const backup = yield* Effect.mapError(
    BackupRoutes.prepare({ allowMissing: true, withinMs: snapshotsMs, passphrase }),
    (failure) => new OffsiteError({ message: AdminError.from(failure).detail })
  )
  const { bytes, name, ...stored } = yield* Upload.store(destination, backup, { ...plan, at, clusterId, passphrase })
  const warnings = [...stored.warnings, ...backup.warnings].slice(0, 10)
  if (backup.problems.length > 0) {
    return { warnings, error: `${name} is incomplete: ${backup.problems.join("; ")}` } satisfies Outcome
  }
  yield* BackupRoutes.recordSuccess
  return { warnings, lastGood: { name, at, bytes } } satisfies Outcome
})

const attempt = Effect.fnUntraced(function*(
  { clusterId, plan, requests }: OffsiteRecord.Settings & { readonly plan: OffsiteRecord.Plan },
  last: OffsiteRecord.Attempt | undefined
) {
  const [{ update }, { members, self: node }] = [yield* Catalog, yield* (yield* ClusterManager).view]
  const [startedAt, bootId] = [yield* Clock.currentTimeMillis, members.find(({ id }) => id === node)?.bootId ?? 0]
  const claim = { node, bootId, requests, startedAt, warnings: [] }
  yield* update(
    OffsiteRecord.attempt,
    OffsiteRecord.name,
    (current) =>
      current?.startedAt === last?.startedAt
        ? Result.succeed({ ...current && Struct.pick(current, ["error", "lastGood"]), ...claim })
        : Result.fail("taken" as const)
  )
  const { error, ...outcome }: Outcome = yield* Effect.catchCause(takeBackup(plan, clusterId, startedAt), (cause) => {
    const failure = Cause.squash(cause)
    return Effect.succeed({ warnings: [], error: SystemError.messageOf(failure) })
  })
  yield* error === undefined
    ? Effect.annotateLogs(Effect.logInfo("an off-site backup has ended"), {
      ...outcome.lastGood,
      warnings: outcome.warnings.join("; ")
    })
    : Effect.annotateLogs(Effect.logError("an off-site backup failed"), { cause: error })
  if (error !== undefined) yield* Metric.update(failures, 1)
  const ended = {
    ...claim,
    ...outcome,
    endedAt: yield* Clock.currentTimeMillis,
    ...error && { error: error.slice(0, 2000) }
  }
  yield* update(
    OffsiteRecord.attempt,
    OffsiteRecord.name,
    (current) => Result.succeed({ ...current?.lastGood && { lastGood: current.lastGood }, ...ended })
  ).pipe(
    Effect.retry({ schedule: Schedule.spaced("5 seconds"), times: 24 })
  )
})

/** Takes a backup if one is due, and returns the time until the next check. */
const check = Effect.gen(function*() {
  const [{ last, settings }, view] = [yield* OffsiteRoutes.read, yield* (yield* ClusterManager).view]
  const plan = settings?.plan
  if (settings === undefined || !plan) return Infinity
  const [{ requests }, now] = [settings, yield* Clock.currentTimeMillis]
  const runner = plan.node === undefined ? ClusterView.master(view)?.id : VolumePeers.ownerOf(view, { node: plan.node })
  // This node's own attempt is over, even if its end could not be recorded.
  if (runner !== view.self || (last?.node !== view.self && OffsiteRecord.isRunning(last, view))) return checkMs
  const waitMs = OffsiteRecord.dueAt(plan, { last, requests, now }) - now
  if (waitMs > 0) return Math.min(waitMs, checkMs)
  yield* Effect.catch(attempt({ ...settings, plan }, last), (error) =>
    error === "taken"
      ? Effect.void
      : Effect.annotateLogs(Effect.logError("an off-site backup failed"), { cause: error.message }))
  return checkMs
})

/** `changed` opens whenever the plan changes. */
export const run = (changed: Latch.Latch) =>
  Effect.forever(
    changed.close.pipe(Effect.andThen(check), Effect.flatMap((ms) => Effect.timeoutOption(changed.await, ms)))
  )
