/** The catalog's records of off-site backups: the operator's plan, and the latest attempt. PURE.
 *
 * The latest write wins. Older nodes replicate these values without reading them. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Timetable from "../../library/cluster/Timetable.ts"
import { isActive } from "../../library/swim/Member.ts"
import * as OffsiteSchemas from "../api/OffsiteSchemas.ts"
import * as Kind from "../catalog/Kind.ts"
import * as Manifest from "../functions/Manifest.ts"

export const name = Manifest.FunctionName.make("cluster")

const Plan = Schema.Struct({
  ...OffsiteSchemas.Plan.fields,
  node: Schema.optionalKey(Schema.String),
  /** The encrypted `OffsiteSchemas.Secrets`. */
  sealed: Schema.String
})
export type Plan = typeof Plan.Type

const Settings = Schema.Struct({
  /** Is part of the name of each object, so that the cluster deletes only its own. */
  clusterId: Schema.String,
  /** Increases whenever an operator asks for a backup. */
  requests: Schema.Int,
  plan: Schema.NullOr(Plan)
})
export type Settings = typeof Settings.Type

const Attempt = Schema.Struct({
  node: Schema.String,
  bootId: Schema.Finite,
  requests: Schema.Int,
  startedAt: Schema.Finite,
  endedAt: Schema.optionalKey(Schema.Finite),
  error: Schema.optionalKey(Schema.String),
  warnings: Schema.Array(Schema.String),
  lastGood: Schema.optionalKey(Schema.Struct({ name: Schema.String, at: Schema.Finite, bytes: Schema.Finite }))
})
export type Attempt = typeof Attempt.Type

export const settings = Kind.make({ name: "offsite", schema: Settings })
export const attempt = Kind.make({ name: "offsiterun", schema: Attempt })

const retryMs = 15 * 60_000

/** Returns the first scheduled time after `time`. */
export const nextAfter = ({ schedule: cron }: Pick<Plan, "schedule">, time: number): number =>
  Result.match(Timetable.parse({ cron }), {
    onSuccess: (_) => Timetable.next(_, time),
    onFailure: () => time + retryMs
  })

export const isRunning = (last: Attempt | undefined, { members }: Pick<ClusterView, "members">): boolean =>
  last !== undefined && last.endedAt === undefined &&
  members.some(({ bootId, id, status }) => id === last.node && bootId === last.bootId && isActive(status))

/** Returns when the attempt after `last` is due. One that failed or was cut off is repeated before its schedule. */
export const dueAt = (plan: Plan, { last, now, requests }: {
  readonly last: Attempt | undefined
  readonly requests: number
  readonly now: number
}): number => {
  // A start that is far in the future was recorded by a wrong clock.
  if (last === undefined || last.requests !== requests || last.startedAt > now + retryMs) return now
  const scheduled = nextAfter(plan, last.startedAt)
  if (last.endedAt === undefined) return Math.min(scheduled, last.startedAt + retryMs)
  return last.error === undefined ? scheduled : Math.min(scheduled, last.endedAt + retryMs)
}
