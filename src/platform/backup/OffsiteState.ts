/** Reads and changes the state of off-site backups in the catalog. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Struct from "effect/Struct"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as OffsiteSchemas from "../api/OffsiteSchemas.ts"
import { iso } from "../api/RolloutView.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Values from "../stored/Values.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as Lineage from "./Lineage.ts"
import { backupsIn } from "./offsite/Destination.ts"
import * as OffsiteRecord from "./OffsiteRecord.ts"

export const read = Effect.gen(function*() {
  const { value } = yield* Catalog
  return {
    settings: Option.getOrUndefined(yield* value(OffsiteRecord.settings, OffsiteRecord.name)),
    last: Option.getOrUndefined(yield* value(OffsiteRecord.attempt, OffsiteRecord.name))
  }
})

export const status = Effect.gen(function*() {
  const { last, settings: { clusterId, plan = null, requests = 0 } = {} } = yield* read
  const view = yield* (yield* ClusterManager).view
  const now = yield* Clock.currentTimeMillis
  const isRunning = OffsiteRecord.isRunning(last, view)
  const isCutOff = last !== undefined && last.endedAt === undefined && !isRunning
  const { lastGood, lastStored } = last ?? {}
  const isStranded = plan?.node !== undefined && VolumePeers.ownerOf(view, { node: plan.node }) === undefined
  const error = isCutOff ? `${last.node} stopped during the backup` : last?.error ?? null
  return {
    plan: plan && Struct.omit(plan, ["sealed", "destinationId", "mountPoint"]),
    ...clusterId !== undefined && { clusterId },
    isBusy: isRunning || (plan !== null && !isStranded && last?.requests !== requests),
    nextAt: plan && iso(OffsiteRecord.dueAt(plan, { last, requests, now })),
    lastGood: lastGood ? { name: lastGood.name, takenAt: iso(lastGood.at), bytes: lastGood.bytes } : null,
    ...lastStored?.url !== undefined && { lastDestination: lastStored.url },
    error: isStranded ? `${plan.node}, which has the directory, is not running` : error,
    warnings: last?.warnings ?? []
  } satisfies OffsiteSchemas.Status
})

export const randomId = Effect.map(Random.nextIntBetween(0, 2 ** 48 - 1), (_) => _.toString(16).padStart(12, "0"))

/** Replaces the plan, and requests a backup. */
export const change = Effect.fnUntraced(function*(
  toPlan: (current: OffsiteRecord.Plan | null) => OffsiteRecord.Plan | null
) {
  const fresh = yield* randomId
  const { refresh, update } = yield* Catalog
  yield* update(OffsiteRecord.settings, OffsiteRecord.name, (current) => {
    const plan = toPlan(current?.plan ?? null)
    const former = plan === null ? current?.plan ?? current?.former : undefined
    return Result.succeed({
      clusterId: current?.clusterId ?? fresh,
      requests: (current?.requests ?? 0) + 1,
      plan,
      ...former && { former: Struct.pick(former, ["keep", "schedule", "url"]) }
    })
  })
  return yield* Effect.andThen(refresh, status)
})

export const off = (): AdminError.Failure =>
  AdminError.badRequest("off-site backups are off; see `shoal offsite enable --help`")

/** Returns the cluster's lineage, which includes the backups of an untraced attempt. */
export const lineage = Effect.gen(function*() {
  const { last } = yield* read
  const recorded = Option.getOrElse(
    yield* (yield* Catalog).value(Lineage.kind, OffsiteRecord.name),
    () => Lineage.empty
  )
  if (last === undefined || !Values.isUntraced(last)) return recorded
  const stored = backupsIn([last.lastStored?.name ?? "", last.lastGood?.name ?? ""])
  return Lineage.merge(recorded, { writers: {}, inheritedUntil: Math.max(last.startedAt, stored[0]?.at ?? 0) })
})

export const extendLineage = (added: Lineage.Lineage) =>
  Catalog.use(({ update }) =>
    update(Lineage.kind, OffsiteRecord.name, (current = Lineage.empty) => Result.succeed(Lineage.merge(current, added)))
  )
