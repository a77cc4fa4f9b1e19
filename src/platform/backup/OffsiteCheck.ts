/** The check of off-site backups for `shoal doctor`. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as OffsiteRecord from "./OffsiteRecord.ts"
import * as OffsiteState from "./OffsiteState.ts"

/** Reports the age of the last good backup. It fails if the last attempt did, or if two scheduled times have passed. */
export const examine = Effect.gen(function*() {
  const { error, plan, warnings } = yield* OffsiteState.status
  const { last } = yield* OffsiteState.read
  const now = yield* Clock.currentTimeMillis
  if (plan === null) return []
  const age = last?.lastGood &&
    Duration.format(Duration.minutes(Math.max(1, Math.round((now - last.lastGood.at) / 60_000))))
  const good = age === undefined ? `there is no good backup in ${plan.url}` : `the last good backup is ${age} old`
  const isOverdue = last !== undefined &&
    OffsiteRecord.nextAfter(plan, OffsiteRecord.nextAfter(plan, last.startedAt)) < now
  const problem = error !== null
    ? `the last attempt failed: ${error}`
    : isOverdue
    ? "scheduled ones are overdue"
    : undefined
  const remedy = `${plan.node === undefined ? "Fix the cause" : `Check ${plan.node}`}, and run \`shoal offsite run\`.`
  const message = [good, ...problem === undefined ? warnings : [problem]].join("; ")
  return problem === undefined && warnings.length === 0
    ? [{ check: "backups", summary: message }]
    : [{ check: "backups", subject: "off-site", message, remedy, isWarning: problem === undefined }]
})
