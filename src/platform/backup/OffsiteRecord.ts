/** The catalog's records of off-site backups: the operator's plan, and the latest attempt. PURE.
 *
 * The latest write wins. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import * as Timetable from "../../library/cluster/Timetable.ts"
import { isActive } from "../../library/swim/Member.ts"
import * as OffsiteSchemas from "../api/OffsiteSchemas.ts"
import * as Kind from "../catalog/Kind.ts"

export const name = Manifest.FunctionName.make("cluster")

const Plan = Schema.Struct({
  ...OffsiteSchemas.Plan.fields,
  node: Schema.optionalKey(Schema.String),
  /** Changes whenever an operator names another destination. */
  destinationId: Schema.optionalKey(Schema.String),
  /** The root of a directory's file system at that time. */
  mountPoint: Schema.optionalKey(Schema.String),
  /** The encrypted `OffsiteSchemas.Secrets`. */
  sealed: Schema.String
})
export type Plan = typeof Plan.Type

const Settings = Schema.Struct({
  /** Is part of the name of each object, so that the cluster deletes only its own. */
  clusterId: Schema.String,
  /** Increases whenever an operator asks for a backup. */
  requests: Schema.Int,
  plan: Schema.NullOr(Plan),
  /** The settings of the plan that was disabled. The next plan for that destination starts from them. */
  former: Schema.optionalKey(Schema.Struct({ ...OffsiteSchemas.Retention.fields, url: Schema.String }))
})
export type Settings = typeof Settings.Type

/** The volumes, the digests of the code and the namespaces that a stored backup lacks. */
const Lacking = Schema.Struct({
  volumes: Schema.Array(Manifest.FunctionName),
  blobs: Schema.Array(Schema.String),
  namespaces: Schema.optionalKey(Schema.Array(Schema.String))
})
export type Lacking = typeof Lacking.Type

const Attempt = Schema.Struct({
  node: Schema.String,
  bootId: Schema.Finite,
  requests: Schema.Int,
  startedAt: Schema.Finite,
  endedAt: Schema.optionalKey(Schema.Finite),
  error: Schema.optionalKey(Schema.String),
  warnings: Schema.Array(Schema.String),
  lastGood: Schema.optionalKey(Schema.Struct({ name: Schema.String, at: Schema.Finite, bytes: Schema.Finite })),
  /** The newest backup, whether or not it is complete. */
  lastStored: Schema.optionalKey(Schema.Struct({
    name: Schema.String,
    destinationId: Schema.optional(Schema.String),
    url: Schema.optionalKey(Schema.String),
    /** The root of a directory's file system. */
    mountPoint: Schema.optionalKey(Schema.String),
    /** See `Mount`. */
    mountRoot: Schema.optionalKey(Schema.String)
  })),
  /** Whether the attempt's backup is in the `Lineage`. See `Values.isUntraced`. */
  isTraced: Schema.optionalKey(Schema.Literal(true)),
  /** See `Summary`. */
  round: Schema.optionalKey(Schema.String),
  /** Set if the attempt stored a backup. It is repeated only once some of this data is back. */
  lacking: Schema.optionalKey(Lacking),
  /** How many attempts in a row have failed during their upload. */
  failedUploads: Schema.optionalKey(Schema.Int)
})
export type Attempt = typeof Attempt.Type

export const settings = Kind.make({ name: "offsite", schema: Settings })
export const attempt = Kind.make({ name: "offsiterun", schema: Attempt })
/** The last backup of another history whose data the cluster has taken over. */
export const restored = Kind.make({ name: "offsiterestore", schema: OffsiteSchemas.Restored })

const retryMs = 15 * 60_000

/** Returns the first scheduled time after `time`. */
export const nextAfter = ({ schedule: cron }: Pick<Plan, "schedule">, time: number): number =>
  Result.match(Timetable.parse({ cron }), {
    onSuccess: (_) => Timetable.next(_, time),
    onFailure: () => time + retryMs
  })

/** Whether the process that made an attempt is still a member. */
export const isAlive = (last: Pick<Attempt, "bootId" | "node">, { members }: Pick<ClusterView, "members">): boolean =>
  members.some(({ bootId, id, status }) => id === last.node && bootId === last.bootId && isActive(status))

export const isRunning = (last: Attempt | undefined, view: Pick<ClusterView, "members">): boolean =>
  last !== undefined && last.endedAt === undefined && isAlive(last, view)

/** The last recorded state of a destination. */
export interface Known {
  /** The backup that should be there. */
  readonly expected: string | undefined
  readonly mountPoint: string | undefined
  readonly mountRoot: string | undefined
}

export const knownOf = (plan: Plan, last: Attempt | undefined): Known => {
  const latest: Attempt["lastStored"] = last?.lastStored ?? last?.lastGood
  const stored = latest?.destinationId === plan.destinationId ? latest : undefined
  return { expected: stored?.name, mountPoint: stored?.mountPoint ?? plan.mountPoint, mountRoot: stored?.mountRoot }
}

interface Situation {
  readonly last: Attempt | undefined
  readonly requests: number
  readonly now: number
}

/** Returns the last attempt, unless an operator has asked for another or a wrong clock dated it in the future. */
const standing = ({ last, now, requests }: Situation): Attempt | undefined =>
  last?.requests === requests && last.startedAt <= now + retryMs ? last : undefined

/** Returns when the next attempt is due. One that failed or was cut off is repeated before its schedule, with a backoff
 * if it cost an upload. */
export const dueAt = (plan: Plan, situation: Situation): number => {
  const last = standing(situation)
  if (last === undefined) return situation.now
  const { endedAt, error, failedUploads = 1, lacking, startedAt } = last
  const scheduled = nextAfter(plan, startedAt)
  if (endedAt === undefined) return Math.min(scheduled, startedAt + retryMs)
  const isSettled = error === undefined ||
    (lacking !== undefined && lacking.volumes.length + lacking.blobs.length + (lacking.namespaces?.length ?? 0) === 0)
  return isSettled ? scheduled : Math.min(scheduled, endedAt + retryMs * 2 ** (failedUploads - 1))
}

/** Returns the attempt that one starting now would repeat, or undefined if it would begin a round. */
export const retried = (plan: Plan, situation: Situation): Attempt | undefined => {
  const last = standing(situation)
  return last !== undefined && situation.now < nextAfter(plan, last.startedAt) ? last : undefined
}
