/** The admin routes for projects and previews, loaded on first use. */
import * as Effect from "effect/Effect"
import * as Manifest from "../../contract/Manifest.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as AdminError from "../api/AdminError.ts"
import type { RouteRequest } from "../api/AdminRouter.ts"
import * as Permissions from "../api/Permissions.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { iso } from "../api/RolloutView.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CompressedBundle from "../deploy/CompressedBundle.ts"
import * as Domains from "../domains/Domains.ts"
import * as ProjectDeploy from "../projects/ProjectDeploy.ts"
import * as ProjectDrift from "../projects/ProjectDrift.ts"
import * as ProjectRecord from "../projects/ProjectRecord.ts"
import * as ProjectRollback from "../projects/ProjectRollback.ts"
import * as Projects from "../projects/Projects.ts"
import * as FunctionRoutes from "./FunctionRoutes.ts"
import * as ProjectRemoval from "./ProjectRemoval.ts"

type Options = Pick<FunctionRoutes.Options, "deployer" | "nodeVersion">

const maxCommitLength = 80

const authorize = Effect.fnUntraced(function*(
  { grant, params: { name } }: Pick<RouteRequest<"projects.plan">, "grant" | "params">,
  { isEnvironment, kvBytes, lifetimeMs, preview }: Pick<
    ProjectSchemas.Deploy,
    "isEnvironment" | "kvBytes" | "lifetimeMs" | "preview"
  >
) {
  if (!ProjectNames.pattern.test(name)) {
    return yield* AdminError.badRequest(`a project's name must be ${ProjectNames.rule}`)
  }
  if ((kvBytes ?? lifetimeMs) !== undefined && preview === undefined) {
    return yield* AdminError.badRequest("only a preview can have a lifetime or a size limit")
  }
  if (isEnvironment === true && lifetimeMs !== undefined) {
    return yield* AdminError.badRequest("an environment cannot have a lifetime")
  }

  const owner: ProjectNames.Owner = { name, ...preview !== undefined && { preview } }
  yield* Permissions.requireProject(grant, owner)
  if (isEnvironment === true && grant?.previewsOnly === true) {
    return yield* Permissions.beyondPreviews(grant, `deploy the environment ${preview}`)
  }
  return owner
})

const toRevision = ({ at, cause, commit, isRemoval, number, state }: ProjectRecord.Step): ProjectSchemas.Revision => ({
  number,
  state,
  at: iso(at),
  ...commit !== undefined && { commit },
  ...cause === "manual" && { isManual: true },
  ...isRemoval && { isRemoval }
})

const listRevisions = (record: ProjectRecord.ProjectRecord): Pick<ProjectSchemas.Listed, "revisions" | "undone"> => {
  const lineage = ProjectRecord.lineage(record)
  return {
    revisions: lineage.concat(ProjectRecord.unfinished(record) ?? []).map(toRevision),
    undone: ProjectRecord.origins(record).filter((step) => !lineage.includes(step)).map(toRevision)
  }
}

/** A history that has yet to reach this node must not hide the other projects. */
const findDiffering = (record: ProjectRecord.ProjectRecord, live: ProjectDrift.Live) =>
  Effect.catch(
    ProjectDrift.find(record, live),
    ({ detail }) =>
      Effect.logDebug("cannot compare a project with its revision").pipe(
        Effect.annotateLogs({ project: ProjectNames.keyOf(record.owner), cause: detail }),
        Effect.as([])
      )
  )

/** Describes the wanted projects and previews, including the removed projects that have a history. */
const describeAll = Effect.fnUntraced(function*(isWanted: (owner: ProjectNames.Owner) => boolean) {
  yield* (yield* Catalog).refresh
  const members = (yield* Projects.liveVersions).flatMap((manifest) =>
    manifest.options?.project ? [{ manifest, owner: manifest.options.project }] : []
  )
  const domains = new Map((yield* Domains.list).map((each) => [each.domain, each.function]))
  const byKey = Map.groupBy(members, ({ owner }) => ProjectNames.keyOf(owner))

  // A backup has the functions, but not the records.
  const all = [
    ...members.map(({ owner }) => ProjectRecord.empty(owner)),
    ...(yield* Projects.records).filter(({ isRemoving }) => !isRemoving)
  ]
  const records = new Map(all.map((record) => [`${record.owner.name} ${record.owner.preview ?? ""}`, record]))
  const wanted = [...records].sort(([a], [b]) => a < b ? -1 : 1).filter(([, { owner }]) => isWanted(owner))
  return yield* Effect.forEach(wanted, ([, record]) => {
    const own = byKey.get(ProjectNames.keyOf(record.owner))?.map(({ manifest }) => manifest) ?? []
    const functions = own.map(({ name }) => name)
    return Effect.map(findDiffering(record, { members: own, domains }), (differing) => {
      const listed: ProjectSchemas.Listed = {
        ...Projects.summarize(record),
        ...record.isEnvironment && { isEnvironment: true },
        functions,
        ...differing.length > 0 && { differing },
        ...listRevisions(record)
      }
      return { listed, isRemoved: functions.length === 0 && ProjectRecord.removedAt(record) !== undefined }
    })
  })
})

export const list = ({ grant }: RouteRequest<"projects.list">) =>
  Effect.map(
    describeAll((owner) => Grant.coversProject(grant, owner)),
    (all) => all.flatMap(({ isRemoved, listed }) => isRemoved ? [] : [listed])
  )

export const show = Effect.fnUntraced(function*(request: RouteRequest<"projects.show">) {
  const { name } = yield* authorize(request, {})
  const [found] = yield* describeAll((owner) => ProjectNames.isSame(owner, { name }))
  return found?.listed ?? (yield* AdminError.of("no-version", `the project ${name} has no history`))
})

export const plan = (request: RouteRequest<"projects.plan">, { deployer, nodeVersion }: Options) =>
  authorize(request, request.payload).pipe(
    Effect.flatMap((owner) => ProjectDeploy.plan(owner, { ...request.payload, grant: request.grant, deployer })),
    Effect.map((outcome) => ({ ...outcome, ...nodeVersion !== undefined && { nodeVersion } }))
  )

export const sendBundle = Effect.fnUntraced(
  function*({ params: { digest }, payload }: RouteRequest<"projects.sendBundle">) {
    yield* (yield* Catalog).backup.receive(digest, yield* CompressedBundle.decompress(payload))
    return { digest }
  }
)

export const deploy = (request: RouteRequest<"projects.deploy">, { deployer, nodeVersion }: Options) =>
  authorize(request, request.payload).pipe(
    Effect.flatMap((owner) => {
      const { grant, payload, query, starter } = request
      const commit = query.get("commit")?.replace(/\p{Cc}/gu, " ").slice(0, maxCommitLength).toWellFormed()
      return ProjectDeploy.deploy(owner, { ...payload, grant, deployer, commit }, starter)
    }),
    Effect.catchTag("NotStarted", (error) => FunctionRoutes.rejectFailedStart(error, Manifest.live, nodeVersion))
  )

export const rollback = (request: RouteRequest<"projects.rollback">) =>
  authorize(request, request.payload).pipe(
    Effect.flatMap((owner) => ProjectRollback.rollback(owner, { ...request, ...request.payload })),
    Effect.catchTag("NotStarted", (error) => FunctionRoutes.rejectFailedStart(error, Manifest.live))
  )

export const remove = (request: RouteRequest<"projects.remove">) =>
  Effect.flatMap(
    authorize(request, request.payload),
    (owner) => ProjectRemoval.remove(owner, request.payload, request.grant)
  )
