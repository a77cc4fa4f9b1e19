/** Removes a project's functions, or a preview with its jobs and data. The record goes last, so that an interrupted
 * removal can be repeated. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import * as FunctionRemoval from "../deploy/FunctionRemoval.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import { Kv } from "../kv/Kv.ts"
import * as ProjectHistory from "../projects/ProjectHistory.ts"
import type * as ProjectRecord from "../projects/ProjectRecord.ts"
import * as Projects from "../projects/Projects.ts"
import * as ProjectSwitch from "../projects/ProjectSwitch.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as KvDataRoutes from "./KvDataRoutes.ts"
import * as VolumeRoutes from "./VolumeRoutes.ts"

const removeNamespace = Effect.fnUntraced(function*(namespace: string) {
  let { next } = yield* KvDataRoutes.removePage(namespace, undefined)
  while (next !== null) next = (yield* KvDataRoutes.removePage(namespace, next)).next
})

const removeLocked = Effect.fnUntraced(function*(found: ProjectRecord.ProjectRecord, cancelsJobs: boolean) {
  const { owner } = found
  const functions: ReadonlyArray<string> = (yield* Projects.membersOf(owner)).map(({ name }) => name)
  const identity = { project: owner.name, ...owner.preview !== undefined && { preview: owner.preview } }
  const nothing: ProjectSchemas.Removed = {
    ...identity,
    removed: false,
    functions,
    namespaces: [],
    volumes: [],
    cancelledJobs: 0,
    warnings: []
  }
  if (found.isRemoved && functions.length === 0) return nothing

  // A restored preview has no record yet.
  const { isRemoved: _, ...present } = found
  const record = yield* Projects.replace(found, present)
  yield* ProjectSwitch.remove(owner, functions)
  const warnings = [...yield* ProjectSwitch.confirm(functions)]

  // No name belongs to production in this way, so its data stays.
  const deployed = new Set<string>((yield* Projects.liveVersions).map(({ name }) => name))
  const isOwn = (name: string): boolean =>
    ProjectNames.isSame(ProjectNames.previewOf(name), owner) && !deployed.has(name)
  const queues = (yield* (yield* JobStore).counts("cluster")).map(({ queue }) => queue)
    .filter((queue) => isOwn(queue) || (cancelsJobs && functions.includes(queue)))
  const cancelledJobs = (yield* Effect.forEach(queues, FunctionRemoval.cancelJobs)).reduce(
    (sum, count) => sum + count,
    0
  )
  warnings.push(...yield* FunctionRemoval.warnOfJobs(functions))

  const stored = owner.preview === undefined
    ? []
    : yield* Effect.mapError((yield* Kv).namespaces, ({ message }) => AdminError.unavailable(message))
  const namespaces: Array<string> = []
  for (const { namespace } of stored.filter((each) => isOwn(each.namespace))) {
    yield* removeNamespace(namespace).pipe(
      Effect.map(() => namespaces.push(namespace)),
      Effect.catchIf(
        ({ reason }) => reason === "in-use",
        () => Effect.sync(() => warnings.push(`the namespace ${namespace} was kept, because another function binds it`))
      )
    )
  }

  const volumes = (yield* VolumePeers.all).map(([name]) => name).filter(isOwn)
  for (const name of volumes) yield* VolumeRoutes.remove({ params: { name } })

  const emptied = yield* Projects.replace(record, { ...record, revisions: [] })
  yield* ProjectHistory.sweep(emptied)
  yield* Projects.replace(emptied, Projects.removed(owner))
  yield* Effect.annotateLogs(Effect.logInfo("a project or a preview was removed"), identity)
  return { ...nothing, removed: true, namespaces, volumes, cancelledJobs, warnings }
})

export const remove = (owner: ProjectNames.Owner, cancelsJobs: boolean) =>
  Effect.scoped(Effect.flatMap(Projects.lock(owner), (record) => removeLocked(record, cancelsJobs)))

/** Removes a preview, unless a deploy has renewed it. Fails with the reason. */
export const expire = (owner: ProjectNames.Owner) =>
  Effect.gen(function*() {
    const record = yield* Projects.lock(owner)
    if ((record.lifetime?.endsAt ?? Infinity) <= (yield* Clock.currentTimeMillis)) yield* removeLocked(record, true)
  }).pipe(Effect.scoped, Effect.mapError((failure) => AdminError.from(failure).detail))
