/** Takes the scheduled off-site backups. The master takes those for a bucket, and a directory's node takes its own.
 *
 * A node claims an attempt in the catalog first. Two masters can still both take one, which gives two good backups. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import { randomBytes } from "node:crypto"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as AdminError from "../../api/AdminError.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import * as Values from "../../stored/Values.ts"
import * as VolumePeers from "../../volumes/VolumePeers.ts"
import * as ClusterBackup from "../ClusterBackup.ts"
import * as KvBackup from "../KvBackup.ts"
import * as Lineage from "../Lineage.ts"
import * as OffsiteRecord from "../OffsiteRecord.ts"
import * as OffsiteState from "../OffsiteState.ts"
import * as BackupPlan from "./BackupPlan.ts"
import { backupsIn, type Destination, OffsiteError } from "./Destination.ts"
import * as Identity from "./Identity.ts"
import * as OffsiteSetup from "./OffsiteSetup.ts"
import * as Pruning from "./Pruning.ts"
import * as RetentionFile from "./RetentionFile.ts"
import * as Upload from "./Upload.ts"

const checkMs = 15_000
const snapshotsMs = 2 * 3_600_000
/** How many volumes, blobs and namespaces a retry checks. The next scheduled backup covers the rest. */
const maxLacking = 100

export const failures = Metric.counter("shoal_offsite_backup_failures_total", {
  description: "Off-site backups that failed or were incomplete on this node",
  incremental: true
})

type Outcome = Pick<
  OffsiteRecord.Attempt,
  "error" | "failedUploads" | "lacking" | "lastGood" | "lastStored" | "warnings"
>

interface Round extends OffsiteRecord.Known {
  readonly clusterId: string
  readonly at: number
  readonly round: string
  readonly wasOverdue: boolean
  /** The number of uploads that have failed in a row. */
  readonly failedUploads: number
}

/** This process's ID in the `Lineage`. It is never saved, so that a copy of the node's disk gets another. */
let writer: string | undefined

/** Names the next backup, and records that it is this cluster's before any of it is stored. */
const reserveName = Effect.fnUntraced(function*({ at: now, clusterId }: Round, names: ReadonlyArray<string>) {
  yield* (yield* Catalog).refresh
  const before = yield* OffsiteState.lineage
  const fresh = randomBytes(4).toString("hex")
  const origin = Lineage.next(before, Pruning.storedBy(clusterId, names), { now, writer, fresh })
  const lineage = Lineage.add(before, [origin])
  yield* OffsiteState.extendLineage(lineage)
  writer = origin.writer
  return { ...origin, lineage }
})

/** Fails if nothing was uploaded. Otherwise, `stored` is the upload's result. */
const upload = Effect.fnUntraced(function*(destination: Destination, options: Upload.Options) {
  // One volume that is down must not leave everything else without a backup.
  const backup = yield* Effect.mapError(
    ClusterBackup.prepare({
      allowMissing: true,
      withinMs: snapshotsMs,
      passphrase: options.passphrase
    }),
    (failure) => new OffsiteError({ message: AdminError.from(failure).detail })
  )
  return { backup, stored: yield* Effect.exit(Upload.store(destination, backup.body, options)) }
})

const isFull = (stored: Exit.Exit<unknown, unknown>): boolean => {
  const error = Exit.isFailure(stored) ? Cause.squash(stored.cause) : undefined
  return Schema.is(OffsiteError)(error) && error.isFull === true
}

/** Returns warnings. While another history uses the destination, its record stays as it is. */
const recordRetention = (
  destination: Destination,
  options: Pruning.Rules & OffsiteRecord.Plan,
  names: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<string>> =>
  backupsIn(names).some((backup) => BackupPlan.isForeign(options, backup))
    ? Effect.succeed([])
    : Effect.match(RetentionFile.write(destination, { clusterId: options.clusterId, names }, options), {
      onSuccess: () => [],
      onFailure: ({ message }) => [`cannot record --keep in the destination: ${message}`]
    })

const takeBackup = Effect.fnUntraced(
  function*(plan: OffsiteRecord.Plan, round: Round) {
    // An empty backup could be mistaken for the newest one of a cluster that is waiting to be restored.
    if ((yield* (yield* Catalog).count) + (yield* VolumePeers.all).length === 0 && !(yield* KvBackup.hasData)) {
      return { warnings: ["the cluster has nothing to back up yet"] } satisfies Outcome
    }
    const { credentials, passphrase } = yield* OffsiteSetup.unseal(plan)
    const destination = yield* Upload.open(plan, { credentials })
    const mount = yield* Identity.checkMount(destination, round)
    const names = yield* destination.list
    const losses = Identity.checkBackups(names, { ...plan, ...round })
    for (const cause of losses) {
      yield* Effect.annotateLogs(Effect.logWarning("the destination of off-site backups has changed"), { cause })
    }
    yield* (yield* Catalog).refresh
    const { holds } = yield* Effect.tap(OffsiteSetup.nextHolds(plan), OffsiteSetup.saveHolds)
    const options = {
      ...plan,
      ...Struct.pick(round, ["clusterId", "round", "wasOverdue"]),
      ...yield* reserveName(round, names),
      holds,
      passphrase
    }
    const unrecorded = yield* recordRetention(destination, options, names)
    const first = yield* upload(destination, options)
    const { backup, stored } = isFull(first.stored) && (yield* Pruning.makeRoom(destination, options))
      ? yield* upload(destination, { ...options, ...yield* reserveName(round, names) })
      : first
    if (Exit.isFailure(stored)) {
      return { ...failed(stored.cause), failedUploads: round.failedUploads + 1 } satisfies Outcome
    }
    const { bytes, name } = stored.value
    const { blobs, namespaces, volumes } = backup.lacking
    const isComplete = backup.problems.length === 0
    if (isComplete) yield* ClusterBackup.recordSuccess
    const error = isComplete ? undefined : `${name} is incomplete: ${backup.problems.join("; ")}`
    return {
      warnings: [...losses, ...stored.value.warnings, ...unrecorded, ...backup.warnings].slice(0, 10),
      lastStored: { name, destinationId: plan.destinationId, url: plan.url, ...mount },
      ...isComplete && { lastGood: { name, at: round.at, bytes } },
      ...error &&
        {
          error,
          lacking: {
            volumes: volumes.slice(0, maxLacking),
            blobs: blobs.slice(0, maxLacking),
            ...namespaces.length > 0 && { namespaces: namespaces.slice(0, maxLacking) }
          }
        }
    } satisfies Outcome
  },
  Effect.scoped
)

const failed = (cause: Cause.Cause<unknown>): Outcome => ({
  warnings: [],
  error: SystemError.messageOf(Cause.squash(cause))
})

/** Whether a scheduled time passed between the last stored backup and the start of this process. */
const wasOverdue = (plan: OffsiteRecord.Plan, last: OffsiteRecord.Attempt | undefined): boolean =>
  backupsIn([last?.lastStored?.name ?? ""]).some(({ at }) => OffsiteRecord.nextAfter(plan, at) < performance.timeOrigin)

const attempt = Effect.fnUntraced(function*(
  { clusterId, plan, requests }: OffsiteRecord.Settings & { readonly plan: OffsiteRecord.Plan },
  last: OffsiteRecord.Attempt | undefined
) {
  const { update } = yield* Catalog
  const { members, self: node } = yield* (yield* ClusterManager).view
  const startedAt = yield* Clock.currentTimeMillis
  const bootId = members.find(({ id }) => id === node)?.bootId ?? 0
  const retried = OffsiteRecord.retried(plan, { last, requests, now: startedAt })
  if (retried?.lacking !== undefined && !(yield* ClusterBackup.hasRecovered(retried.lacking))) {
    const endedAt = yield* Clock.currentTimeMillis
    return yield* Effect.asVoid(
      update(OffsiteRecord.attempt, OffsiteRecord.name, (current) =>
        current?.startedAt === retried.startedAt
          ? Result.succeed({ ...current, endedAt })
          : Result.fail("taken" as const))
    )
  }
  const round = retried?.round ?? (yield* OffsiteState.randomId)
  // The claim replaces the only record of an untraced backup.
  if (last !== undefined && Values.isUntraced(last)) yield* OffsiteState.extendLineage(yield* OffsiteState.lineage)
  const claim = { node, bootId, requests, startedAt, round, isTraced: true as const, warnings: last?.warnings ?? [] }
  yield* update(
    OffsiteRecord.attempt,
    OffsiteRecord.name,
    (current) =>
      current?.startedAt === last?.startedAt
        ? Result.succeed({ ...current && Struct.pick(current, ["error", "lastGood", "lastStored"]), ...claim })
        : Result.fail("taken" as const)
  )
  const { error, ...outcome }: Outcome = yield* Effect.catchCause(
    takeBackup(plan, {
      clusterId,
      round,
      at: startedAt,
      wasOverdue: wasOverdue(plan, last),
      ...OffsiteRecord.knownOf(plan, last),
      failedUploads: retried?.failedUploads ?? 0
    }),
    (cause) => Effect.succeed(failed(cause))
  )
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
    (current) => Result.succeed({ ...current && Struct.pick(current, ["lastGood", "lastStored"]), ...ended })
  ).pipe(
    Effect.retry({ schedule: Schedule.spaced("5 seconds"), times: 24 })
  )
})

/** Takes a backup if one is due, and returns the time until the next check. */
const check = Effect.gen(function*() {
  const { last, settings } = yield* OffsiteState.read
  const view = yield* (yield* ClusterManager).view
  const plan = settings?.plan
  if (settings === undefined || !plan) return Infinity
  const { requests } = settings
  const now = yield* Clock.currentTimeMillis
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
