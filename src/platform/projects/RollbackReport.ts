/** Describes a rollback before it runs, including the effects that its list of changes does not show. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/text/Phrase.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Changes from "../catalog/Changes.ts"
import * as EnvVariables from "../catalog/EnvVariables.ts"
import * as Values from "../stored/Values.ts"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as ProjectGuard from "./ProjectGuard.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import type { Plan } from "./RollbackPlan.ts"

type Record = ProjectRecord.ProjectRecord

const maxNames = 10

const about = (names: ReadonlyArray<string>, text: string): ReadonlyArray<string> =>
  names.length === 0 ? [] : [`${abridge(names, maxNames)}: ${text}`]

const describeChange = ({ differences = [], name, status }: ProjectSchemas.Change): string => {
  if (status === "new") return `${name} (brings it back)`
  return `${name} (${status === "removed" ? "removes it" : differences.join(", ")})`
}

/** Says in one line what the rollback is about to undo. */
export const announce = (record: Record, { changes, target }: Plan): string => {
  const step = record.revisions.find(({ pages }) => pages.length > 0 && pages[0] === target.scope?.pages[0])
  const subject = step?.isRemoval ? "the project's removal" : step?.commit
  const label = subject === undefined ? "" : ` (${subject})`
  const goal = step?.state === "complete"
    ? `undoing revision ${step.number}${label}`
    : `returning to revision ${target.revision}`
  return `${goal}: ${changes.length === 0 ? "no function changes" : abridge(changes.map(describeChange), 2 * maxNames)}`
}

const warnOfVariables = ({ after, before }: Plan): ReadonlyArray<string> =>
  Description.versionsIn(after).flatMap((next) => {
    const live = before.functions.get(next.name)?.manifest
    const present = { ...live?.env, ...live?.options?.secrets, ...next.env, ...next.options?.secrets }
    const changed = live === undefined ? [] : EnvVariables.differences(live, next)
    const undone = changed.filter((name) => Object.hasOwn(present, name))
    return undone.length === 0 ? [] : [
      `${next.name}: the rollback also undoes \`shoal env\` for ${abridge(undone, maxNames)}. ` +
      "--keep-env prevents that"
    ]
  })

/** Lists the functions whose version the rollback replaces although no deploy of the project made it. */
const findHotfixes = Effect.fnUntraced(function*(record: Record, { after, before, target }: Plan) {
  if (ProjectRecord.unfinished(record) !== undefined) return []
  const deployed = target.scope?.result ?? (yield* ProjectHistory.head(record))
  return Description.namesIn(before, after).filter((name) => {
    const live = before.functions.get(name)
    return [after, deployed].every(({ functions }) => !KeptVariables.isSameApart(live, functions.get(name)))
  })
})

const warnOfHistory = (record: Record, { changes, target: { revision, scope } }: Plan): ReadonlyArray<string> => {
  if (scope !== undefined) {
    const wasIdle = changes.length === 0 && ProjectRecord.unfinished(record)?.state === "deploying"
    return wasIdle
      ? ["the latest deploy was interrupted, and changed nothing. Roll back again to undo the one before"]
      : []
  }
  const hasGaps = record.head === undefined || ProjectRecord.stepsAfter(record, revision).some(Values.isBareStep)
  return hasGaps
    ? [`an earlier release of Shoal recorded revision ${revision}, so later changes to single functions may stay live`]
    : []
}

export const warningsOf = Effect.fnUntraced(function*(record: Record, plan: Plan) {
  const { after, before, changes, spared, target: { revision } } = plan
  const switched = new Set(changes.filter(({ former, version }) => former !== version).map(({ name }) => name))
  const canaries = (yield* (yield* Catalog).list).filter((found) =>
    after.functions.has(found.name) && !switched.has(found.name) && Changes.findRival(found) === "canary"
  )
  const moved = Description.movedDomains(before, after)
    .filter((domain) => before.domains.has(domain) && after.domains.has(domain))
    .map((domain) => `${domain} (${after.domains.get(domain)})`)
  const unserved = [...before.domains.keys()].filter((domain) => !after.domains.has(domain))

  return [
    ...warnOfVariables(plan),
    ...(yield* ProjectGuard.ofRollback(record, before, after)).slice(0, maxNames).map(({ message }) => message),
    ...about(moved, "served by another function after the rollback"),
    ...about(yield* findHotfixes(record, plan), "the rollback also undoes a change outside the project's deploys"),
    ...about(
      spared,
      `left alone, because the deploy did not change it. To match revision ${revision}, pass --to ${revision}`
    ),
    ...about(canaries.map(({ name }) => name), "a canary was deployed, and keeps running. Check `shoal rollout NAME`"),
    ...about(unserved, "no longer served after the rollback"),
    ...warnOfHistory(record, plan)
  ]
})
