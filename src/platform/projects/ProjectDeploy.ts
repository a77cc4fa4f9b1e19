/** Deploys a project or a preview. Each run plans from the catalog as it is, so repeating one finishes it. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import type * as StartupCheck from "../../contract/StartupCheck.ts"
import * as Background from "../../library/actor/Background.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as FunctionRemoval from "../deploy/FunctionRemoval.ts"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as PreviewLimit from "./PreviewLimit.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectPages from "./ProjectPages.ts"
import * as ProjectPlan from "./ProjectPlan.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"
import * as ProjectSwitch from "./ProjectSwitch.ts"

type Record = ProjectRecord.ProjectRecord

/** Nodes delete code that no version uses after ten minutes, and release commands may take longer. */
const renewInterval = "2 minutes"

export const plan = Effect.fnUntraced(function*(owner: ProjectNames.Owner, request: ProjectPlan.Request) {
  const record = yield* Projects.peek(owner)
  const { changes, leftBehind, warnings } = yield* ProjectPlan.make(record, request)
  return { ...Projects.summarize(record), functions: changes, leftBehind, warnings } satisfies ProjectSchemas.Outcome
})

const stage = Effect.fnUntraced(
  function*({ manifest, validated }: ProjectPlan.Update, starter: StartupCheck.Starter | undefined) {
    const bundle = yield* (yield* Catalog).backup.read(manifest.bundle)
    if (Option.isNone(bundle)) {
      return yield* AdminError.unavailable(
        `no reachable node has the new code of ${manifest.name}; deploy again to upload it`
      )
    }

    const steps = yield* Effect.mapError(validated.stage(bundle.value), ProjectPlan.blame(manifest.name))
    return {
      manifest: steps.manifest,
      migrate: steps.migrate,
      release: steps.release(starter),
      start: steps.start(starter),
      publish: Effect.map(steps.publish(undefined), ({ warnings }) => warnings)
    }
  }
)

/** A preview is recorded before it owns anything, so that it expires even if its deploy fails. */
const renewPreview = (
  { isRemoving, lifetime, ...record }: Record,
  request: ProjectPlan.Request,
  now: number
): Record => {
  const { isEnvironment, lifetimeMs: ms = isRemoving ? null : lifetime?.ms ?? null } = request
  if (isEnvironment) return { ...record, isEnvironment }
  return ms === null ? record : { ...record, lifetime: { ms, endsAt: now + ms } }
}

const openCopy = Effect.fnUntraced(function*(found: Record, request: ProjectPlan.Request, { head }: ProjectPlan.Plan) {
  const { isRemoved: _, ...record } = found
  const renewed = yield* Projects.replace(found, renewPreview(record, request, yield* Clock.currentTimeMillis))
  const limited = yield* PreviewLimit.apply(renewed, Description.versionsIn(head), request.kvBytes)
  return yield* Projects.replace(renewed, limited)
})

/** The step opens first, so that a rollback after an interruption does not undo the deploy before this one. */
const open = Effect.fnUntraced(function*(found: Record, request: ProjectPlan.Request, plan: ProjectPlan.Plan) {
  if (!ProjectRecord.hasHistory(found)) return found
  const { isRemoved: _, ...record } = found
  const at = yield* Clock.currentTimeMillis

  // If the single deploys since the last revision are all that this commit changes, they get its label.
  const label = { at, ...request.commit && { commit: request.commit } }
  const current = yield* ProjectHistory.catchUp(
    record,
    plan.log.length === 0 ? { ...label, withVariables: false } : { at, withVariables: true }
  )
  const isSame = plan.updates.length + plan.removals.length === 0 && ProjectRecord.unfinished(current) === undefined
  if (isSame) return yield* Projects.replace(found, current)

  const { changedEnv: __, ...settled } = current
  const next = ProjectRecord.begin(plan.log.length === 0 ? current : settled, { ...label, cause: "deploy" })
  return yield* Projects.replace(found, next)
})

export const deploy = Effect.fn("ProjectDeploy.deploy")(function*(
  owner: ProjectNames.Owner,
  request: ProjectPlan.Request,
  starter: StartupCheck.Starter | undefined
) {
  const catalog = yield* Catalog
  const locked = yield* Projects.lock(owner)
  const planned = yield* ProjectPlan.make(locked, request)
  const { changes, head, leftBehind, log, removals, unchanged, updates, warnings } = planned
  const found = owner.preview === undefined ? locked : yield* openCopy(locked, request, planned)
  const opened = yield* open(found, request, planned)
  // Publishing reports any code that is lost.
  const renew = Effect.forEach(updates, ({ manifest }) => Effect.ignore(catalog.bundlePath(manifest.bundle)))
  yield* Background.fork("project code renewal", Effect.forever(Effect.delay(renew, renewInterval)))

  const formers = new Map(changes.map(({ former, name }) => [name, former ?? undefined]))
  const moves = yield* Effect.forEach(updates, (update) => stage(update, starter), {
    concurrency: ProjectSwitch.concurrency
  }).pipe(
    Effect.map((staged) => staged.map((each) => ({ ...each, former: formers.get(each.manifest.name) }))),
    Effect.tap(ProjectSwitch.start),
    Effect.tapError((error) => {
      const isInterrupted = error._tag === "NotStarted" && error.reason === "closed"
      return isInterrupted ? Effect.void : Projects.replace(opened, found)
    })
  )

  const logged = yield* Projects.replace(opened, yield* ProjectHistory.append(opened, log))
  const notes = [...warnings, ...yield* ProjectSwitch.publish(moves)]
  yield* Effect.forEach(unchanged, ({ validated }) => validated.domains.commit, { discard: true })
  // No gateway may still run a version that calls a function which is about to go.
  notes.push(...yield* ProjectSwitch.confirm(moves.map(({ manifest }) => manifest.name)))
  yield* ProjectSwitch.remove(owner, removals)
  notes.push(...yield* ProjectSwitch.confirm(removals), ...yield* FunctionRemoval.warnOfJobs(removals))

  const deployed = Description.withVersions(head, moves.map(({ manifest }) => manifest))
  const result = log.length === 0 ? KeptVariables.disregard(deployed, yield* ProjectHistory.head(logged)) : deployed
  const done = yield* Projects.replace(logged, yield* ProjectHistory.finish(logged, result))
  yield* ProjectPages.sweep(done)
  yield* Effect.annotateLogs(Effect.logInfo("a project was deployed"), {
    project: ProjectNames.keyOf(owner),
    changes: log.length
  })
  return {
    ...Projects.summarize(done),
    functions: changes,
    leftBehind,
    warnings: notes
  } satisfies ProjectSchemas.Outcome
}, Effect.scoped)
