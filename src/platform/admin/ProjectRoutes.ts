/** The admin routes for projects and previews, loaded on first use. */
import * as Effect from "effect/Effect"
import * as AdminError from "../api/AdminError.ts"
import type { RouteRequest } from "../api/AdminRouter.ts"
import * as Permissions from "../api/Permissions.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { iso } from "../api/RolloutView.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CompressedBundle from "../deploy/CompressedBundle.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as Grant from "../functions/protocol/Grant.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import * as ProjectDeploy from "../projects/ProjectDeploy.ts"
import * as ProjectRecord from "../projects/ProjectRecord.ts"
import * as ProjectRollback from "../projects/ProjectRollback.ts"
import * as Projects from "../projects/Projects.ts"
import * as FunctionRoutes from "./FunctionRoutes.ts"
import * as ProjectRemoval from "./ProjectRemoval.ts"

type Options = Pick<FunctionRoutes.Options, "deployer" | "nodeVersion">

const authorize = Effect.fnUntraced(function*(
  { grant, params: { name } }: Pick<RouteRequest<"projects.plan">, "grant" | "params">,
  { lifetimeMs, preview }: Pick<ProjectSchemas.Deploy, "lifetimeMs" | "preview">
) {
  if (!ProjectNames.pattern.test(name)) {
    return yield* AdminError.badRequest(`a project's name must be ${ProjectNames.rule}`)
  }
  if (lifetimeMs !== undefined && preview === undefined) {
    return yield* AdminError.badRequest("only a preview can have a lifetime")
  }

  const owner: ProjectNames.Owner = { name, ...preview !== undefined && { preview } }
  yield* Permissions.requireProject(grant, owner)
  return owner
})

export const list = Effect.fnUntraced(function*({ grant }: RouteRequest<"projects.list">) {
  yield* (yield* Catalog).refresh
  const members = (yield* Projects.liveVersions).flatMap(({ name, options }) =>
    options?.project ? [{ name, owner: options.project }] : []
  )
  const byKey = Map.groupBy(members, ({ owner }) => ProjectNames.keyOf(owner))

  // A backup has the functions, but not the records.
  const all = [...members.map(({ owner }) => ProjectRecord.empty(owner)), ...yield* Projects.records]
  const records = new Map(all.map((record) => [`${record.owner.name} ${record.owner.preview ?? ""}`, record]))
  return [...records].sort(([a], [b]) => a < b ? -1 : 1).filter(([, { owner }]) => Grant.coversProject(grant, owner))
    .map(([, record]): ProjectSchemas.Listed => ({
      ...Projects.summarize(record),
      functions: byKey.get(ProjectNames.keyOf(record.owner))?.map(({ name }) => name) ?? [],
      revisions: record.revisions.map(({ at, number, state }) => ({ number, state, at: iso(at) }))
    }))
})

export const plan = (request: RouteRequest<"projects.plan">, { deployer }: Options) =>
  Effect.flatMap(
    authorize(request, request.payload),
    (owner) => ProjectDeploy.plan(owner, { ...request.payload, grant: request.grant, deployer })
  )

export const sendBundle = Effect.fnUntraced(
  function*({ params: { digest }, payload }: RouteRequest<"projects.sendBundle">) {
    yield* (yield* Catalog).backup.receive(digest, yield* CompressedBundle.decompress(payload))
    return { digest }
  }
)

export const deploy = (request: RouteRequest<"projects.deploy">, { deployer, nodeVersion }: Options) =>
  authorize(request, request.payload).pipe(
    Effect.flatMap((owner) =>
      ProjectDeploy.deploy(owner, { ...request.payload, grant: request.grant, deployer }, request.starter)
    ),
    Effect.catchTag("NotStarted", (error) => FunctionRoutes.rejectFailedStart(error, Manifest.live, nodeVersion))
  )

export const rollback = (request: RouteRequest<"projects.rollback">) =>
  authorize(request, {}).pipe(
    Effect.flatMap((owner) => ProjectRollback.rollback(owner, { ...request, revision: request.payload.revision })),
    Effect.catchTag("NotStarted", (error) => FunctionRoutes.rejectFailedStart(error, Manifest.live))
  )

export const remove = (request: RouteRequest<"projects.remove">) =>
  Effect.flatMap(
    authorize(request, request.payload),
    (owner) => ProjectRemoval.remove(owner, request.payload.cancelJobs === true)
  )
