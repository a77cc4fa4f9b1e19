/** Returns a project to an earlier revision by applying its undo log. It runs no release command, and deletes no data. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as AdminError from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as FunctionRemoval from "../deploy/FunctionRemoval.ts"
import * as GroupDeploy from "../deploy/GroupDeploy.ts"
import * as KvDeploy from "../deploy/KvDeploy.ts"
import * as VolumeDeploy from "../deploy/VolumeDeploy.ts"
import * as Domains from "../domains/Domains.ts"
import type * as Manifest from "../functions/Manifest.ts"
import type * as Grant from "../functions/protocol/Grant.ts"
import type * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import type * as StartupCheck from "../functions/StartupCheck.ts"
import { Placer } from "../placement/Placer.ts"
import * as StoppedFunctions from "../placement/StoppedFunctions.ts"
import * as ProjectAccess from "./ProjectAccess.ts"
import * as ProjectDrift from "./ProjectDrift.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectPlan from "./ProjectPlan.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"
import * as ProjectSwitch from "./ProjectSwitch.ts"

export interface Request {
  /** Default: the one before the latest. */
  readonly revision: number | undefined
  readonly grant: Grant.Grant | undefined
  readonly starter: StartupCheck.Starter | undefined
}

const targetOf = (
  record: ProjectRecord.ProjectRecord,
  wanted: number | undefined
): Effect.Effect<number, AdminError.AdminError> => {
  const { base, owner: { name }, revisions } = record
  const reject = (problem: string) => Effect.fail(AdminError.of("no-version", `the project ${name} ${problem}`))
  if (record.isRemoved) return reject("has no history; `shoal projects` lists the projects")

  const known = [base, ...ProjectRecord.withLatest(record).revisions.map(({ number }) => number)]
  if (wanted !== undefined) {
    return known.includes(wanted)
      ? Effect.succeed(wanted)
      : reject(`has no revision ${wanted}: choose one of ${known.join(", ")}`)
  }
  if (revisions.length === 0) return reject("has no earlier revision: deploy an earlier commit instead")

  const target = revisions.at(-2)?.number ?? base
  return target === 0 && ProjectRecord.unfinished(record) === undefined
    ? reject("is at its first revision: to undo that too, and remove the functions that it added, pass --to 0")
    : Effect.succeed(target)
}

const earliest = <A>(items: ReadonlyArray<A>, keyOf: (item: A) => string): ReadonlyArray<A> =>
  [...Map.groupBy(items, keyOf).values()].flatMap((group) => group.slice(0, 1))

const prepare = Effect.fnUntraced(
  function*(manifest: Manifest.Manifest, stopped: string | undefined, { grant, starter }: Request) {
    const catalog = yield* Catalog
    const placer = yield* Placer
    yield* Permissions.require(grant, "functions", [manifest.name])
    yield* KvDeploy.authorize(grant, manifest)
    yield* GroupDeploy.checkStored(grant, manifest)
    yield* VolumeDeploy.checkRollback(placer, manifest)

    const former = (yield* Projects.findLive(manifest.name))?.version
    const stop = former === undefined && stopped !== undefined
      ? StoppedFunctions.set(manifest.name, stopped)
      : Effect.void
    const move: ProjectSwitch.Move = {
      manifest,
      former,
      release: Effect.void,
      // The version has run before, so a lack of room for the check must not block the way back.
      start: starter === undefined
        ? Effect.void
        : Effect.catchIf(
          placer.spread(starter, { goesLive: true })(manifest),
          ({ reason }) => reason === "capacity",
          () => Effect.void
        ),
      publish: Effect.provideService(stop, Catalog, catalog).pipe(
        Effect.andThen(catalog.point({ manifest })),
        Effect.as([])
      )
    }
    return move
  }
)

/** Gives each domain back, unless a function outside `names` has taken it since. Returns warnings. */
const restoreDomains = Effect.fnUntraced(
  function*(entries: ReadonlyArray<ProjectRecord.Undo>, names: ReadonlyArray<string>) {
    const warnings: Array<string> = []
    for (const { domain, owner } of earliest(entries.flatMap(({ domains }) => domains), ({ domain }) => domain)) {
      if (owner === null) yield* Domains.remove((each) => each.domain === domain && names.includes(each.function))
      else if (names.includes(owner)) {
        yield* Effect.catchTag(
          Domains.add({ function: owner, domains: [domain], donors: names }),
          "DomainTaken",
          () =>
            Effect.sync(() =>
              warnings.push(`${domain} did not return to ${owner}, because another function has it now`)
            )
        )
      }
    }
    return warnings
  }
)

export const rollback = Effect.fn("ProjectRollback.rollback")(function*(owner: ProjectNames.Owner, request: Request) {
  const catalog = yield* Catalog
  const found = yield* Projects.lock(owner)
  const target = yield* targetOf(found, request.revision)
  const entries = yield* ProjectHistory.read(found, found.revisions.filter(({ number }) => number > target))
  const grant = yield* ProjectAccess.withHistory(request.grant, found)
  const drifted = yield* ProjectDrift.list(found)

  const names: Array<string> = (yield* Projects.membersOf(owner)).map(({ name }) => name)
  const changes: Array<ProjectSchemas.Change> = []
  const moves: Array<ProjectSwitch.Move> = []
  const warnings: Array<string> = []
  for (const { before, name, stopped } of earliest(entries, ({ name }) => name)) {
    const live = yield* Projects.findLive(name)
    const wanted = typeof before === "string" ? undefined : before
    if (before === "erased") {
      warnings.push(`${name} was not rolled back, because its earlier version has been erased or removed`)
    } else if (live?.version === wanted?.version) names.push(name)
    else if (!names.includes(name) && Option.isSome(yield* catalog.describe(name))) {
      warnings.push(`${name} was not rolled back, because it no longer belongs to the project`)
    } else {
      names.push(name)
      changes.push(ProjectPlan.toChange(name, { before: live, after: wanted }))
      if (wanted !== undefined) {
        const last = live ?? entries.findLast((entry) => entry.name === name)?.before
        if (typeof last === "object") warnings.push(...ProjectDrift.warnOfVariables(last, wanted))
        moves.push(yield* Effect.mapError(prepare(wanted, stopped, { ...request, grant }), ProjectPlan.blame(name)))
      }
    }
  }

  yield* ProjectSwitch.start(moves)
  const opened = yield* Projects.replace(found, ProjectRecord.beginRollback(found, target))
  yield* ProjectSwitch.publish(moves)
  warnings.push(
    ...yield* restoreDomains(entries, names),
    ...yield* ProjectSwitch.confirm(moves.map(({ manifest }) => manifest.name))
  )

  const removals = changes.filter(({ status }) => status === "removed").map(({ name }) => name)
  yield* ProjectSwitch.remove(owner, removals)
  warnings.push(...yield* ProjectSwitch.confirm(removals), ...yield* FunctionRemoval.warnOfJobs(removals))

  // This is the last write, because repeating the command after it goes further back. The next deploy frees the pages.
  const done = yield* Projects.replace(opened, ProjectRecord.withLatest(opened))
  warnings.push(...yield* ProjectDrift.warn(done, entries, drifted))
  yield* Effect.annotateLogs(Effect.logInfo("a project was rolled back"), { project: owner.name, revision: target })
  return { ...Projects.summarize(done), functions: changes, warnings } satisfies ProjectSchemas.Outcome
}, Effect.scoped)
