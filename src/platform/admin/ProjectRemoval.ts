/** Removes a project's functions, or a preview with its jobs and data. The record changes last, so that an interrupted
 * removal can be repeated. A project's removal is a step in its history, which a rollback undoes. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Manifest } from "../../contract/Manifest.ts"
import type { Grant } from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import * as ProgressStream from "../api/ProgressStream.ts"
import * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import * as Unreached from "../jobs/Unreached.ts"
import { Kv } from "../kv/Kv.ts"
import * as NamespaceLimits from "../kv/NamespaceLimits.ts"
import { Placer } from "../placement/Placer.ts"
import * as Shutdown from "../placement/Shutdown.ts"
import * as Description from "../projects/Description.ts"
import * as ProjectHistory from "../projects/ProjectHistory.ts"
import * as ProjectPages from "../projects/ProjectPages.ts"
import * as ProjectRecord from "../projects/ProjectRecord.ts"
import * as Projects from "../projects/Projects.ts"
import * as ProjectSwitch from "../projects/ProjectSwitch.ts"
import * as RemovedJobs from "../projects/RemovedJobs.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as WorkflowGuard from "../workflows/WorkflowGuard.ts"
import * as KvDataRoutes from "./KvDataRoutes.ts"
import * as VolumeRoutes from "./VolumeRoutes.ts"

const repeatMs = 60_000
/** The number of removed projects that keep their history. */
const maxRestorable = 200

const removeNamespace = Effect.fnUntraced(function*(namespace: string) {
  let { next } = yield* KvDataRoutes.removePage(namespace, undefined)
  while (next !== null) next = (yield* KvDataRoutes.removePage(namespace, next)).next
})

/** An empty namespace may still have a limit. */
const listNamespaces = Kv.use((kv) => Effect.all([kv.namespaces, NamespaceLimits.list(kv)])).pipe(
  Effect.map(([stored, limits]) => [...new Set([...stored.map(({ namespace }) => namespace), ...limits.keys()])]),
  Effect.mapError(({ message }) => AdminError.unavailable(message))
)

/** An instance may write while it stops, which would bring deleted data back. Returns the nodes that may still run one. */
const awaitWriters = Effect.fnUntraced(function*(versions: ReadonlyArray<Manifest>, isOwn: (name: string) => boolean) {
  const placer = yield* Placer
  yield* ProgressStream.step("waiting for the instances to stop")
  const heard = yield* Shutdown.wait(placer, versions, isOwn)
  if (heard === undefined) {
    return yield* AdminError.unavailable("the preview's instances are still stopping, so its data was kept; try again")
  }

  const { members } = yield* (yield* ClusterManager).view
  return members.filter(({ id, meta, status }) => status !== "left" && Boolean(meta?.data) && !heard.includes(id)).map((
    { id }
  ) => id)
})

/** Has the master remove the preview again soon. */
const toRepeat = (owner: ProjectNames.Owner, now: number): ProjectRecord.ProjectRecord => ({
  ...ProjectRecord.empty(owner),
  isRemoving: true,
  lifetime: { ms: ProjectSchemas.maxLifetimeMs, endsAt: now + repeatMs }
})

/** Logs what undoes a project's removal, before any function goes. */
const open = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord) {
  if (record.owner.preview !== undefined) return record

  const at = yield* Clock.currentTimeMillis
  const current = yield* ProjectHistory.catchUp(record, { at, withVariables: true })
  const log = Description.logOf(yield* Projects.observe(record.owner), Description.empty)
  return yield* ProjectHistory.append(ProjectRecord.begin(current, { at, cause: "deploy", isRemoval: true }), log)
})

/** Frees a record's history, and then replaces the record. */
const forget = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord, last: ProjectRecord.ProjectRecord) {
  const emptied = yield* Projects.replace(record, { ...record, revisions: [], head: [] })
  yield* ProjectPages.sweep(emptied)
  yield* Projects.replace(emptied, last)
})

/** `absent` lists the nodes that missed the removal. */
const closePreview = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord, absent: ReadonlyArray<string>) {
  const { owner } = record
  const now = yield* Clock.currentTimeMillis
  yield* forget(record, absent.length === 0 ? Projects.removed(owner) : toRepeat(owner, now))

  const warning = `${
    abridge(absent, 5)
  } may still run the preview, so the master repeats the removal until every node responds`
  return { warnings: absent.length === 0 ? [] : [warning] }
})

const closeProject = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord) {
  const restorable = (yield* Projects.records).filter((each) => ProjectRecord.removedAt(each) !== undefined)
  if (restorable.length >= maxRestorable) {
    yield* forget(record, Projects.removed(record.owner))
    return {
      warnings: [`the removal cannot be undone, because ${maxRestorable} removed projects have a history already`]
    }
  }

  yield* ProjectPages.sweep(yield* Projects.replace(record, yield* ProjectHistory.finish(record, Description.empty)))
  return { warnings: [], formerRevision: ProjectRecord.current(record) }
})

const removeLocked = Effect.fnUntraced(function*(found: ProjectRecord.ProjectRecord, cancelsJobs: boolean) {
  const { owner } = found
  const members = yield* Projects.membersOf(owner)
  const functions: ReadonlyArray<string> = members.map(({ name }) => name)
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
  const isGone = found.isRemoved || ProjectRecord.removedAt(found) !== undefined
  if (isGone && functions.length === 0) {
    return cancelsJobs ? { ...nothing, ...yield* RemovedJobs.settle(owner, functions, true) } : nothing
  }

  // A restored preview has no record yet.
  const { isRemoved: _, ...present } = found
  const record = yield* Projects.replace(found, yield* open(present))
  yield* ProjectSwitch.remove(owner, functions)
  const warnings = [...yield* ProjectSwitch.confirm(functions)]

  // No name belongs to production in this way, so its data stays.
  const deployed = new Set<string>((yield* Projects.liveVersions).map(({ name }) => name))
  const isOwn = (name: string): boolean =>
    ProjectNames.isSame(ProjectNames.previewOf(name), owner) && !deployed.has(name)
  const absent = owner.preview === undefined ? [] : yield* awaitWriters(members, isOwn)

  const jobs = yield* RemovedJobs.settle(owner, functions, cancelsJobs)
  warnings.push(...jobs.warnings)

  const stored = owner.preview === undefined
    ? []
    : yield* listNamespaces
  const namespaces: Array<string> = []
  for (const namespace of stored.filter(isOwn)) {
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

  const closed = owner.preview === undefined ? yield* closeProject(record) : yield* closePreview(record, absent)
  yield* Effect.annotateLogs(Effect.logInfo("a project or a preview was removed"), identity)
  return {
    ...nothing,
    removed: true,
    namespaces,
    volumes,
    cancelledJobs: jobs.cancelledJobs,
    ...closed,
    warnings: [...warnings, ...closed.warnings]
  }
})

export const remove = Effect.fnUntraced(
  function*(
    owner: ProjectNames.Owner,
    { cancelJobs = false, startEmpty }: typeof ProjectSchemas.Remove.Type,
    grant: Grant | undefined
  ) {
    const record = yield* Projects.lock(owner)
    if (record.isEnvironment && grant?.previewsOnly === true) {
      return yield* Permissions.beyondPreviews(grant, `remove the environment ${owner.preview}`)
    }
    // The executions of a copy are deleted with the rest of its data.
    if (owner.preview === undefined && startEmpty !== true) {
      yield* WorkflowGuard.checkRemovals((yield* Projects.membersOf(owner)).map(({ name }) => name))
    }

    const removed = yield* removeLocked(record, cancelJobs)
    if (cancelJobs) {
      yield* Unreached.ruleOut(yield* JobStore, `${ProjectNames.describe(owner)} is not deployed here, but its jobs`)
    }
    return removed
  },
  Effect.scoped
)

/** Removes a preview or a removed project's history, unless a deploy has renewed it. Fails with the reason. */
export const expire = (owner: ProjectNames.Owner) =>
  Effect.gen(function*() {
    const record = yield* Projects.lock(owner)
    const endsAt = ProjectRecord.expiresAt(record)
    if (endsAt === undefined || endsAt > (yield* Clock.currentTimeMillis)) return

    if (owner.preview === undefined) yield* forget(record, Projects.removed(owner))
    else yield* removeLocked(record, true)
  }).pipe(Effect.scoped, Effect.mapError((failure) => AdminError.from(failure).detail))
